package rtspclient

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

const oneVideo = "v=0\r\no=- 1 1 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\n" +
	"m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=control:trackID=0\r\n"

// A scriptedServer is an RTSP server whose responses a test controls, to simulate faults.
type scriptedServer struct {
	addr string
	sdp  string
	// respond may change a response, return nil to send none, or write to the connection itself. It runs on the
	// connection's goroutine.
	respond func(c net.Conn, req *wire.Request, res *wire.Response) *wire.Response

	mu   sync.Mutex
	reqs []*wire.Request
	ress []*wire.Response // responses from the client
}

type respondFunc = func(net.Conn, *wire.Request, *wire.Response) *wire.Response

func newScriptedServer(t *testing.T, response respondFunc) *scriptedServer {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return serveScripted(t, ln, response)
}

// newScriptedTLSServer returns a scriptedServer that uses TLS, and a client configuration that trusts it.
func newScriptedTLSServer(t *testing.T, response respondFunc) (*scriptedServer, *tls.Config) {
	t.Helper()
	pair := httptest.NewTLSServer(nil) // only for its certificate
	defer pair.Close()
	ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: pair.TLS.Certificates})
	if err != nil {
		t.Fatal(err)
	}
	return serveScripted(t, ln, response), pair.Client().Transport.(*http.Transport).TLSClientConfig
}

func serveScripted(t *testing.T, ln net.Listener, response respondFunc) *scriptedServer {
	t.Helper()
	f := &scriptedServer{addr: ln.Addr().String(), sdp: oneVideo, respond: response}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { f.serve(ctx, c) })
		}
	})
	t.Cleanup(func() {
		cancel()
		ln.Close()
		wg.Wait()
	})
	return f
}

func (f *scriptedServer) serve(ctx context.Context, c net.Conn) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	r := wire.NewReader(bufio.NewReader(c))
	for {
		msg, err := r.Next()
		if err != nil {
			return
		}
		f.record(msg)
		req, ok := msg.(*wire.Request)
		if !ok {
			continue
		}
		res := f.defaultResponse(req)
		if f.respond != nil {
			res = f.respond(c, req, res)
		}
		if res == nil {
			continue
		}
		if _, err := c.Write(res.Append(nil)); err != nil {
			return
		}
	}
}

func (f *scriptedServer) record(msg any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch m := msg.(type) {
	case *wire.Request:
		f.reqs = append(f.reqs, m)
	case *wire.Response:
		f.ress = append(f.ress, m)
	}
}

func (f *scriptedServer) defaultResponse(req *wire.Request) *wire.Response {
	res := &wire.Response{Code: 200, Phrase: "OK"}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	switch req.Method {
	case "DESCRIBE":
		res.Body = []byte(f.sdp)
	case "SETUP":
		res.Header.Add("Transport", req.Header.Get("Transport"))
		res.Header.Add("Session", "abc;timeout=1")
	}
	return res
}

// requests returns the received requests with the given method.
func (f *scriptedServer) requests(method string) []*wire.Request {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.reqs), func(r *wire.Request) bool { return r.Method != method })
}

func (f *scriptedServer) responses() []*wire.Response {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.ress)
}

// afterPlay returns a respondFunc that writes b after the response to PLAY.
func afterPlay(b []byte) respondFunc {
	return func(c net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
		if req.Method != "PLAY" {
			return res
		}
		// A write error shows as missing bytes in the test.
		_, _ = c.Write(append(res.Append(nil), b...))
		return nil
	}
}

// packet returns an RTP packet with an H.264 non-IDR slice.
func packet(seq uint16) []byte {
	return []byte{0x80, 96, byte(seq >> 8), byte(seq), 0, 0, 0, 0, 0, 0, 0, 7, 0x41, 1, 2, 3}
}

// frames returns interleaved frames on channel 0 with the given sequence numbers.
func frames(seqs ...uint16) (b []byte) {
	for _, s := range seqs {
		b = append(b, frame(0, packet(s))...)
	}
	return b
}

func frame(channel byte, pkt []byte) []byte {
	return append([]byte{'$', channel, byte(len(pkt) >> 8), byte(len(pkt))}, pkt...)
}

// mustOpen opens a Client that is closed with the test. The timeout defaults to that of tests.
func mustOpen(t *testing.T, o Options) *Client {
	t.Helper()
	o.Timeout = cmp.Or(o.Timeout, proxytest.Timeout)
	v, err := Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { v.Close() })
	return v
}

// startRun runs v until stop is called or the test ends. stop returns the result of Run.
func startRun(t *testing.T, v *Client) (stop func() error) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- v.Run(ctx) }()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-done
	})
	t.Cleanup(func() { stop() })
	return stop
}

func contains(err error, s string) bool { return err != nil && strings.Contains(err.Error(), s) }
