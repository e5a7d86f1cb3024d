package front

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// BenchmarkHandOff measures the front's overhead from the first byte of a request to the handler, without sockets.
func BenchmarkHandOff(b *testing.B) {
	d := newTestFront(b, fakeHandler{rtsp: func(context.Context, *proxy.RTSPConn) {}, http: serveOK}, func(c *Config) {
		c.Gate, c.Log = proxy.Open, zap.NewNop()
	})
	defer d.rtsp.Close()
	defer d.http.Close()
	rtsp := func(request string) func(*testing.B) {
		return func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				sock := &cannedConn{r: strings.NewReader(request)}
				d.serveRTSP(b.Context(), func() {}, &conn{Conn: sock, l: d.rtsp, release: func() {}}, nil)
			}
		}
	}
	b.Run("rtsp", rtsp(describe))
	b.Run("rtsp/after=OPTIONS", rtsp(options+describe))
	b.Run("http", func(b *testing.B) {
		b.ReportAllocs()
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/live/cam/segment.ts?token=x", nil)
		u := *r.URL
		for b.Loop() {
			r.URL = &url.URL{Path: u.Path, RawQuery: u.RawQuery}
			d.serveHTTP(w, r)
		}
	})
	b.Run("http/parallel", func(b *testing.B) {
		b.ReportAllocs()
		b.RunParallel(func(pb *testing.PB) {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/live/cam/segment.ts?token=x", nil)
			u := *r.URL
			for pb.Next() {
				r.URL = &url.URL{Path: u.Path, RawQuery: u.RawQuery}
				d.serveHTTP(w, r)
			}
		})
	})
}

// BenchmarkHit measures a 2 KB hit on a keep-alive connection, including the client's write and read.
func BenchmarkHit(b *testing.B) {
	f := func(name string, h proxy.Handler) {
		b.Run(name, func(b *testing.B) {
			d := startFront(b, fakeHandler{}, withHandler(h), func(c *Config) {
				c.Gate, c.Log = proxy.Open, zap.NewNop()
			})
			request := httpRequest("GET /live/cam/segment.ts?token=x", "User-Agent: Mozilla/5.0 (X11; Linux x86_64)",
				"Accept: */*", "Accept-Encoding: gzip", "Connection: keep-alive")
			b.ReportAllocs()
			b.RunParallel(func(pb *testing.PB) {
				c := d.client(b, d.dialHTTP)
				c.SetDeadline(time.Time{}) //nolint:errcheck // the read reports it
				for response := make([]byte, len(fixedHeader)+len(fixedBody)); pb.Next(); {
					c.send(request)
					if _, err := io.ReadFull(c, response); err != nil {
						b.Error(err)
						return
					}
				}
			})
		})
	}
	f("way=net-http", staticHandler{})
	f("way=quick", staticHitter{})
}

// BenchmarkParseFastRequest measures the fast path between the read and the cache lookup.
func BenchmarkParseFastRequest(b *testing.B) {
	request := []byte(httpRequest("GET /live/cam/segment.ts?token=x", "User-Agent: Mozilla/5.0 (X11; Linux x86_64)",
		"Accept: */*", "Accept-Encoding: gzip", "Connection: keep-alive"))
	f, remote := &Front{}, netip.MustParseAddrPort("192.0.2.7:50000")
	b.ReportAllocs()
	for b.Loop() {
		x := newExchange(remote, nil)
		x.parse(request)
		x.describe(&x.request, f.newViewer(x, x.method()))
		x.release()
	}
}

const fixedHeader = "HTTP/1.1 200 OK\r\nAge: 7\r\nContent-Length: 2048\r\nContent-Type: video/mp2t\r\nDate: Mon, " +
	"23 Nov 2026 00:00:00 GMT\r\n\r\n"

var fixedBody = make([]byte, 2048)

// A staticHandler always sends the same response.
type staticHandler struct{}

func (staticHandler) ServeRTSP(context.Context, *proxy.RTSPConn) {}
func (staticHandler) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	h := w.Header()
	h["Age"], h["Content-Length"], h["Content-Type"] = []string{"7"}, []string{"2048"}, []string{"video/mp2t"}
	h["Date"] = []string{"Mon, 23 Nov 2026 00:00:00 GMT"}
	w.Write(fixedBody) //nolint:errcheck
}

type staticHitter struct{ staticHandler }

func (staticHitter) Hit(*proxy.FastRequest) *proxy.FastResponse {
	return &proxy.FastResponse{Header: []byte(fixedHeader), Body: net.Buffers{fixedBody}, Done: func(int64) {}}
}

// A cannedConn reads from r and discards writes.
type cannedConn struct {
	net.Conn
	r io.Reader
}

func (c *cannedConn) Read(b []byte) (int, error)  { return c.r.Read(b) }
func (c *cannedConn) Write(b []byte) (int, error) { return len(b), nil }
func (c *cannedConn) Close() error                { return nil }
func (c *cannedConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 50000}
}
func (c *cannedConn) SetReadDeadline(time.Time) error  { return nil }
func (c *cannedConn) SetWriteDeadline(time.Time) error { return nil }
