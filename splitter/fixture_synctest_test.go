package splitter_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/splitter"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/live/livetest"
)

// A pipeEdge is a splitter whose origins and viewers use in-memory connections, so that it can run under synctest.
type pipeEdge struct {
	*edge
	client *http.Client
}

func startPipeEdge(t *testing.T, o splitter.Options, up proxy.Upstream) pipeEdge {
	o.UDP = ""
	e := newUnstartedEdge(t, o, proxy.Env{Next: &fileMode{}, Upstream: up, Gate: proxy.Open, Peers: proxy.Alone})
	proxytest.Background(t, e.Run)
	l := servePipes(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v := &proxy.Viewer{Addr: netip.MustParseAddrPort(r.RemoteAddr), UserAgent: r.UserAgent()}
		e.ServeHTTP(w, r.WithContext(proxy.WithViewer(r.Context(), v)))
	}))
	transport := &http.Transport{DialContext: l.DialContext, DisableKeepAlives: true}
	return pipeEdge{e, &http.Client{Transport: transport}}
}

// servePipes serves HTTP on in-memory connections until the test ends.
func servePipes(t *testing.T, h http.Handler) *proxytest.PipeListener {
	l, server := proxytest.NewPipeListener(), &http.Server{Handler: h}
	go server.Serve(l) //nolint:errcheck // it returns after Close
	t.Cleanup(func() { server.Close() })
	return l
}

// get requests a path. The body stays open until the test ends.
func (e pipeEdge) get(t *testing.T, path string) *http.Response {
	t.Helper()
	res, err := e.client.Get("http://edge" + path)
	proxytest.Must(t, err)
	t.Cleanup(func() { res.Body.Close() })
	if res.StatusCode != http.StatusOK {
		t.Fatalf("GET %s: %s", path, res.Status)
	}
	return res
}

// watch starts an RTSP viewer of a path.
func (e pipeEdge) watch(t *testing.T, path string) *edgetest.Watcher {
	t.Helper()
	w, err := edgetest.Open(rtspclient.Options{URL: "rtsp://edge" + path, Conn: e.dialRTSP(t, path)})
	proxytest.Must(t, err)
	t.Cleanup(w.Leave)
	return w
}

// dialRTSP returns an RTSP connection for a path.
func (e pipeEdge) dialRTSP(t *testing.T, path string) net.Conn {
	return e.startRTSP(t, path, &wire.Request{Method: "OPTIONS"})
}

// record returns the connection of an RTSP publisher. The caller sends the packets, and closes it.
func (e pipeEdge) record(t *testing.T, path, description string) net.Conn {
	conn, _ := e.recordSession(t, path, description)
	return conn
}

// recordSession is record for a publisher that can send TEARDOWN.
func (e pipeEdge) recordSession(t *testing.T, path, description string) (_ net.Conn, teardown func()) {
	c := e.startRTSP(t, path, &wire.Request{Method: "ANNOUNCE", Body: []byte(description)})
	p := proxytest.NewPlayer(t, c, "rtsp://edge"+path)
	edgetest.Announce(p, description)
	for _, track := range proxytest.ParseSDP(t, description).Media {
		p.SaveSession(p.Request(200, "SETUP", "/"+track.Control, "Transport", "RTP/AVP/TCP;mode=record"))
	}
	p.Request(200, "RECORD", "")
	proxytest.Must(t, p.Conn.SetDeadline(time.Time{}))
	go io.Copy(io.Discard, p.Conn) //nolint:errcheck // it ends with the connection
	return p.Conn, func() {
		fmt.Fprintf(p.Conn, "TEARDOWN rtsp://edge%s RTSP/1.0\r\nCSeq: 9\r\nSession: %s\r\n\r\n", path, p.Session)
	}
}

// startRTSP returns a connection on which the caller sends the given request first.
func (e pipeEdge) startRTSP(t *testing.T, path string, first *wire.Request) net.Conn {
	client, server := net.Pipe()
	first.URL = "rtsp://edge" + path
	v := &proxy.Viewer{Path: path, Publish: first.Method == "ANNOUNCE"}
	proxytest.Go(t, func(ctx context.Context) {
		e.ServeRTSP(ctx, proxy.NewRTSPConn(tcpAddrConn{server}, first, v, nil, nil))
	})
	return client
}

// A tcpAddrConn is a pipe with a TCP remote address.
type tcpAddrConn struct{ net.Conn }

func (tcpAddrConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

// A pipeCamera is an upstream that plays the 8-second test clip to each connection in real time, over pipes. It sends
// no RTCP.
type pipeCamera struct {
	proxytest.Upstream
	desc    *sdp.Session
	start   []uint32 // RTP timestamp of the clip's start, by track
	packets []timedPacket
	open    atomic.Int64 // number of open connections

	mu   sync.Mutex
	conn net.Conn // the newest one
}

type timedPacket struct {
	at    time.Duration
	frame []byte // interleaved
}

func newPipeCamera(t *testing.T) *pipeCamera {
	c := &pipeCamera{}
	proxytest.Must(t, mpegts.NewDemuxer(c).Demux(livetest.Clip(t)))
	slices.SortStableFunc(c.packets, func(a, b timedPacket) int { return cmp.Compare(a.at, b.at) })
	c.serve(t, &scriptedOrigin{sdp: string(c.desc.ForViewers()), play: c.play})
	return c
}

// serve makes origin respond to each connection.
func (c *pipeCamera) serve(t *testing.T, origin *scriptedOrigin) {
	t.Cleanup(origin.wg.Wait)
	c.DialFunc = func(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		client, server := net.Pipe()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.conn = server
		c.open.Add(1)
		origin.wg.Go(func() { origin.serve(server); c.open.Add(-1) })
		u := &url.URL{Scheme: "rtsp", Host: "camera", Path: w.Path}
		return &proxy.Link{Conn: client, URL: u, Origin: "camera", Fail: func(error) {}}, nil
	}
}

// Begin implements mpegts.Sink.
func (c *pipeCamera) Begin(s *sdp.Session, at []uint32) { c.desc, c.start = s, at }

// Packet implements mpegts.Sink.
func (c *pipeCamera) Packet(track int, pkt []byte) {
	ticks := time.Duration(int32(rtp.Timestamp(pkt) - c.start[track]))
	frame := append([]byte{'$', byte(2 * track), byte(len(pkt) >> 8), byte(len(pkt))}, pkt...)
	c.packets = append(c.packets, timedPacket{
		ticks * time.Second / time.Duration(c.desc.Media[track].ClockRate), frame,
	})
}

func (c *pipeCamera) play(conn net.Conn) {
	start := time.Now().Add(-c.packets[0].at)
	for _, p := range c.packets {
		time.Sleep(time.Until(start.Add(p.at)))
		if _, err := conn.Write(p.frame); err != nil {
			return
		}
	}
}

// restart closes the current connection. The next one plays the clip from its start.
func (c *pipeCamera) restart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conn.Close()
}
