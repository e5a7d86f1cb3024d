package front

import (
	"context"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func injectPanic() { panic("BUG: injected") }

// A panickingHandler panics on every path but /ok.
type panickingHandler struct{ released atomic.Bool }

func (*panickingHandler) ServeRTSP(context.Context, *proxy.RTSPConn) { injectPanic() }

func (*panickingHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/ok":
		return
	case "/abort":
		panic(http.ErrAbortHandler)
	case "/hijack":
		http.NewResponseController(w).Hijack() //nolint:errcheck // the test checks the connection
	}
	injectPanic()
}

func (h *panickingHandler) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	if p.Path != "/wait" {
		injectPanic()
	}
	return &proxy.FastResponse{Wait: func(context.Context) { injectPanic() }, Done: func(int64) {
		h.released.Store(true)
	}}
}

// A panickingGate panics in its first Accept.
type panickingGate struct {
	proxy.Admitter
	called atomic.Bool
}

func (g *panickingGate) Accept(addr netip.Addr) (func(), error) {
	if !g.called.Swap(true) {
		injectPanic()
	}
	return g.Admitter.Accept(addr)
}

// A panic is logged once, is counted, and ends only its own connection.
func TestPanicEndsOneConnection(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	h := &panickingHandler{}
	f := func(name string, scope proxy.PanicScope, provoke func(*testing.T, *testFront), configure ...func(*Config)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				panics, logged := proxytest.WatchPanics(t, scope), 0
				count := zap.Hooks(func(zapcore.Entry) error { logged++; return nil })
				setLog := func(c *Config) { c.Log = panics.Log.WithOptions(count) }
				d := startFrontOnPipes(t, fakeHandler{}, append(configure, withHandler(h), enableTLS, setLog)...)
				provoke(t, d)
				panics.Expect("injectPanic")
				if synctest.Wait(); logged != 1 || d.connections() != 0 || len(d.viewers) != 0 {
					t.Errorf("%d log entries, %d connections, %d viewers", logged, d.connections(), len(d.viewers))
				}
				if res, _ := d.sendHTTP(t, httpRequest("GET /ok")).readHTTP(); res.StatusCode != 200 {
					t.Errorf("the next request got %d", res.StatusCode)
				}
				d.sendRTSP(t, options).readRTSP()
			})
		})
	}
	fastPath := func(path string) func(*testing.T, *testFront) {
		return func(t *testing.T, d *testFront) {
			c := d.sendHTTP(t, httpRequest("GET /ok"))
			c.readHTTP()
			synctest.Wait()
			c.send(httpRequest("GET " + path))
			c.readUntilClosed()
		}
	}
	f("RTSP", proxy.ScopeRTSP, func(t *testing.T, d *testFront) { d.sendRTSP(t, describe).readUntilClosed() })
	f("tunnel", proxy.ScopeRTSP, func(t *testing.T, d *testFront) { openTunnel(t, d).readUntilClosed() })
	f("HTTP", proxy.ScopeHTTP, func(t *testing.T, d *testFront) { d.sendHTTP(t, get).readUntilClosed() })
	f("hijacked", proxy.ScopeHTTP, func(t *testing.T, d *testFront) {
		d.sendHTTP(t, httpRequest("GET /hijack")).readUntilClosed()
	})
	f("HTTP/2", proxy.ScopeHTTP, func(t *testing.T, d *testFront) {
		browser := d.http2Client(t, clientTLS)
		if _, err := browser.Get("https://edge/cam"); err == nil {
			t.Error("the stream was not reset")
		}
		synctest.Wait()
		browser.CloseIdleConnections()
		advanceClock(testIdleTimeout)
	})
	f("fast path", proxy.ScopeHTTP, fastPath("/cam"))
	f("fast path, waiting", proxy.ScopeHTTP, func(t *testing.T, d *testFront) {
		if fastPath("/wait")(t, d); !h.released.Load() {
			t.Error("Done was not called")
		}
	})
	setGate := func(c *Config) { c.Gate = &panickingGate{Admitter: proxy.Open} }
	f("accept", proxy.ScopeRTSP, func(t *testing.T, d *testFront) { d.client(t, d.dialRTSP).readUntilClosed() },
		setGate)
	f("PROXY protocol", proxy.ScopeHTTP, func(t *testing.T, d *testFront) { d.sendHTTP(t, get).readUntilClosed() },
		setGate, func(c *Config) { c.ProxyProtocol = prefixes(t, "192.0.2.7") })
}

func TestErrAbortHandlerIsNotLogged(t *testing.T) {
	core, logged := observer.New(zap.WarnLevel)
	d := startFront(t, fakeHandler{}, withHandler(&panickingHandler{}), func(c *Config) { c.Log = zap.New(core) })
	if d.sendHTTP(t, httpRequest("GET /abort")).readUntilClosed(); logged.Len() > 0 {
		t.Errorf("logged %v", logged.All())
	}
}
