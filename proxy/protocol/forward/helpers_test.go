package forward_test

import (
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/protocol/forward"
	"weir/proxy/proxytest"
)

// A fixedHostTransport sends all requests to one server.
type fixedHostTransport struct {
	*http.Transport
	host string
}

func (o fixedHostTransport) Fetch(req *http.Request, _ proxy.FetchOptions) (*http.Response, error) {
	u := *req.URL
	out := new(http.Request)
	*out = *req
	out.URL = &u
	u.Scheme, u.Host = "http", o.host
	return o.Transport.RoundTrip(out)
}

// upstream starts an origin server for the duration of the test, and returns a transport to it.
func upstream(t testing.TB, h http.HandlerFunc) proxy.Fetcher {
	t.Helper()
	s := httptest.NewServer(h)
	tr := &http.Transport{DisableCompression: true, ExpectContinueTimeout: proxytest.Timeout}
	t.Cleanup(func() {
		tr.CloseIdleConnections()
		s.Close()
	})
	return fixedHostTransport{tr, hostOf(s)}
}

func hostOf(s *httptest.Server) string {
	u, err := url.Parse(s.URL)
	if err != nil {
		panic(err)
	}
	return u.Host
}

// A testProxy is a test server that runs a forward.Handler.
type testProxy struct {
	*httptest.Server
	sent chan int // receives the body bytes sent, once per request
}

// withViewer adds a proxy.Viewer to the request context, as proxy/server/front does.
func withViewer(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v := &proxy.Viewer{Addr: netip.MustParseAddrPort(r.RemoteAddr), Protocol: "http", Path: r.URL.Path}
		h.ServeHTTP(w, r.WithContext(proxy.WithViewer(r.Context(), v)))
	})
}

// newHandler returns a Handler with the given write timeout. Zero selects one that no test reaches.
func newHandler(t testing.TB, up proxy.Fetcher, timeout time.Duration) *forward.Handler {
	if timeout == 0 {
		timeout = 10 * proxytest.Timeout
	}
	return forward.New(forward.Options{Upstream: up, ID: "weir-a", Lag: timeout, Log: proxytest.Logger(t)})
}

// newTestProxy starts a proxy in front of an origin that runs h.
func newTestProxy(t testing.TB, h http.HandlerFunc) *testProxy {
	t.Helper()
	return startProxy(t, newHandler(t, upstream(t, h), 0), false)
}

func startProxy(t testing.TB, f *forward.Handler, http2 bool) *testProxy {
	t.Helper()
	sent := make(chan int, 100)
	e := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := byteCounter(0)
		defer func() { sent <- int(n) }()
		f.Serve(w, r, &n)
	}), http2)
	e.sent = sent
	return e
}

// A byteCounter is a StatsRecorder that counts the bytes sent.
type byteCounter int

func (n *byteCounter) Sent(m int) { *n += byteCounter(m) }
func (n *byteCounter) Failed()    {}

func serve(t testing.TB, h http.Handler, http2 bool) *testProxy {
	t.Helper()
	e := &testProxy{Server: httptest.NewUnstartedServer(withViewer(h))}
	e.open(t, http2)
	return e
}

// servePipes is like serve, but uses pipes, for a synctest bubble.
func servePipes(t testing.TB, h http.Handler, http2 bool) *testProxy {
	t.Helper()
	pipes := proxytest.NewPipeListener()
	e := &testProxy{Server: &httptest.Server{Listener: pipes, Config: &http.Server{Handler: withViewer(h)}}}
	e.open(t, http2)
	e.Client().Transport.(*http.Transport).DialContext = pipes.DialContext
	return e
}

func (e *testProxy) open(t testing.TB, http2 bool) {
	e.EnableHTTP2 = http2
	e.Config.ErrorLog = log.New(io.Discard, "", 0)
	if http2 {
		e.StartTLS()
	} else {
		e.Start()
	}
	t.Cleanup(e.Close)
}

// do sends one request to the proxy, without following redirects.
func (e *testProxy) do(t testing.TB, method, target string, body io.Reader, header ...string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, e.URL+target, body)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Add(header[i], header[i+1])
	}
	return e.send(t, req)
}

func (e *testProxy) send(t testing.TB, req *http.Request) *http.Response {
	t.Helper()
	res, err := e.Client().Transport.RoundTrip(req)
	if err != nil {
		t.Fatalf("%s %s: %v", req.Method, req.URL.Path, err)
	}
	t.Cleanup(func() { res.Body.Close() })
	return res
}

// raw opens a TCP connection to the proxy.
func (e *testProxy) raw(t testing.TB) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", e.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(proxytest.Timeout)); err != nil {
		t.Fatal(err)
	}
	return c.(*net.TCPConn)
}
