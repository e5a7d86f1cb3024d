package front

import (
	"context"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

type fakePriority struct {
	equalPriority
	hasViewer, isBusy atomic.Bool
	checks            atomic.Int32
}

func (p *fakePriority) install(c *Config)          { p.Admitter, c.Priority = c.Gate, p }
func (p *fakePriority) HasViewer(netip.Addr) bool  { return p.hasViewer.Load() }
func (p *fakePriority) NoteHealthCheck(netip.Addr) { p.checks.Add(1) }

func (p *fakePriority) AwaitHandshake(context.Context, netip.Addr) error {
	if p.isBusy.Load() {
		return &proxy.Refusal{Reason: proxy.Overloaded}
	}
	return nil
}

// refuseByPath refuses with the reason that the path names.
func refuseByPath(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/" {
		(&proxy.Refusal{Reason: proxy.Reason(r.URL.Path[1:])}).WriteHTTP(w)
	}
}

// isClosedAfter sends requests on c, and reports whether the last response ends the connection.
func (c *client) isClosedAfter(paths ...string) (isClosed bool) {
	for _, path := range paths {
		c.send(httpRequest("GET " + path))
		res, _ := c.readHTTP()
		isClosed = res.Close
	}
	return isClosed
}

func TestRefusedConnectionsHaveABudget(t *testing.T) {
	var priority fakePriority
	d := startFront(t, fakeHandler{http: refuseByPath}, priority.install)
	f := func(what string, want bool, paths ...string) *client {
		t.Helper()
		c := d.client(t, d.dialHTTP)
		if c.isClosedAfter(paths...) != want {
			t.Fatalf("%s: closed is %v", what, !want)
		}
		return c
	}
	var kept []*client
	for range maxRefusedConns {
		kept = append(kept, f("within the budget", false, "/full", "/overloaded"))
	}
	f("beyond it", true, "/full").readUntilClosed()
	f("after the player's page", true, "/", "/overloaded").readUntilClosed()
	f("a login", false, "/unauthorized")
	priority.hasViewer.Store(true)
	f("a viewer's second stream", false, "/", "/full")
	f("a viewer's neighbor behind a NAT", true, "/full")

	kept[0].isClosedAfter("/")
	f("in place of an admitted one", false, "/full")
	kept[1].Close()
	proxytest.WaitFor(t, "the connection is released", func() bool { return d.http.refusedOpen.Load() < maxRefusedConns })
	f("in place of a closed one", false, "/full")
}

func TestTrustedProxyKeepsRefusedConnections(t *testing.T) {
	d := startFront(t, fakeHandler{http: refuseByPath}, func(c *Config) {
		c.TrustedProxies = Prefixes{netip.MustParsePrefix("127.0.0.0/8")}
	})
	for n := range maxRefusedConns + 1 {
		if d.client(t, d.dialHTTP).isClosedAfter("/full") {
			t.Fatalf("connection %d is closed", n)
		}
	}
}

func TestHandshakesHaveABudget(t *testing.T) {
	var priority fakePriority
	priority.isBusy.Store(true)
	enableTLS, _ := tlsFixture(t)
	d := startFront(t, fakeHandler{}, enableTLS, priority.install)
	d.https.unqueued.SetBurst(0) // as a crowd does
	d.client(t, d.dialHTTPS).readUntilClosed()
	encoder := d.client(t, d.dialRTSP)
	encoder.send("OPTIONS rtsp://edge/live RTSP/1.0\r\nCSeq: 1\r\n\r\n")
	if _, err := encoder.Read(make([]byte, 1)); err != nil {
		t.Errorf("a connection to a port without a crowd: %v", err)
	}
	d.rtsp.unqueued.SetBurst(0)
	d.client(t, d.dialRTSP).readUntilClosed()
	if https, rtsp := d.https.refused.Load(), d.rtsp.refused.Load(); https != 1 || rtsp != 1 {
		t.Errorf("counted %d and %d refusals", https, rtsp)
	}
	res, _ := d.sendHTTP(t, httpRequest("GET "+readyPath)).readHTTP()
	if res.StatusCode != http.StatusOK || priority.checks.Load() != 1 {
		t.Errorf("a health check without a handshake: %s, noted %d times", res.Status, priority.checks.Load())
	}
}
