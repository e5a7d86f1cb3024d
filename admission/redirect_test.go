package admission

import (
	"net/netip"
	"net/url"
	"testing"
	"time"

	"weir/admission/internal/shed"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// newcomer returns the first request of viewer n, as the front passes it on.
func newcomer(protocol string, n int) *proxy.Viewer {
	v := proxytest.NewViewer(protocol, livePlaylist, n)
	v.Target, v.CanRedirect = livePlaylist, true
	if protocol == "rtsp" {
		v.Method, v.Target = "DESCRIBE", "rtsp://all"+livePlaylist
	}
	return v
}

// target returns the edge that err redirects to, or nil.
func (c *rosterCluster) target(err error) *rosterEdge {
	u, _ := url.Parse(proxy.Refused(err).Location)
	return c.named(u.Host)
}

// arrive takes viewer n through the first edge, with a round trip before each further request.
func (c *rosterCluster) arrive(protocol string, n int) error {
	const roundTrip = 300 * time.Millisecond
	v, at := newcomer(protocol, n), c.edges[0]
	first := func() error {
		if protocol == "rtsp" {
			return at.Check(c.t.Context(), v)
		}
		return at.serve(v)
	}
	err := first()
	if next := c.target(err); next != nil {
		<-time.After(roundTrip)
		at, v.CanRedirect = next, false
		err = first()
	}
	if err == nil {
		<-time.After(roundTrip)
		_, err = at.Admit(c.t.Context(), v)
	}
	return err
}

func TestCrowdIsSpread(t *testing.T) {
	f := func(protocol string, viewers int, within time.Duration) {
		withRosters(t, 3, true, []string{"-admission.per-edge=400"}, func(t *testing.T, c *rosterCluster) {
			for n := range viewers {
				time.AfterFunc(within*time.Duration(n)/time.Duration(viewers), func() {
					if err := c.arrive(protocol, n); err != nil {
						t.Errorf("%s viewer %d of %d within %v: %v", protocol, n, viewers, within, err)
					}
				})
			}
			advance(within + 2*time.Second)
			wantViewers(t, c.edges, viewers)
		})
	}
	for _, protocol := range []string{"http", "rtsp"} {
		f(protocol, 1000, 5*time.Second)
		f(protocol, 1200, 5*time.Second)
		f(protocol, 1200, 0)
	}
}

func TestWhenViewersAreRedirected(t *testing.T) {
	f := func(name string, want proxy.Reason, prepare func(first, other *rosterEdge), flags ...string) {
		for _, protocol := range []string{"http", "rtsp"} {
			withRosters(t, 2, true, flags, func(t *testing.T, c *rosterCluster) {
				first := c.edges[0]
				proxytest.Must(t, first.serve(newcomer("http", 1)))
				prepare(first, c.edges[1])
				advance(8 * time.Second)
				if got := proxytest.ReasonOf(first.serve(newcomer(protocol, 2))); got != want {
					t.Errorf("%s, %s: %q, want %q", name, protocol, got, want)
				}
				proxytest.Must(t, first.serve(newcomer("http", 1)))
			})
		}
	}
	const one = "-admission.per-edge=1"
	nothing := func(_, _ *rosterEdge) {}
	f("room", "", nothing)
	f("full", proxy.Redirected, nothing, one)
	f("local limit", proxy.Redirected, nothing, "-admission.max-viewers=1", "-admission.cluster=off")
	f("cluster's limit", proxy.Full, nothing, one, "-admission.max-viewers=1")
	f("draining", proxy.Redirected, func(a, _ *rosterEdge) { a.draining.Store(true) })
	f("stopping", proxy.Redirected, func(a, _ *rosterEdge) { a.roster.Leave() })
	f("overloaded", proxy.Redirected, func(a, _ *rosterEdge) { a.isOverloaded.Store(true) })
	f("all draining", "", func(a, b *rosterEdge) { a.draining.Store(true); b.draining.Store(true) })
	f("silent peer", proxy.Full, func(_, b *rosterEdge) { b.isSilent.Store(true) }, one)
	f("overloaded peer", proxy.Full, func(_, b *rosterEdge) { b.isOverloaded.Store(true) }, one)
	f("plays elsewhere", proxy.Full, func(a, b *rosterEdge) {
		proxytest.Must(t, b.serve(newcomer("http", 3)))
		advance(time.Second)
		proxytest.Must(t, a.serve(newcomer("http", 3)))
	}, one)
}

func (e *rosterEdge) measure(time.Time) (u shed.Utilization) {
	if e.isOverloaded.Load() {
		u.Memory = 100
	}
	return u
}

func TestRedirectIsRepeatedToSameEdge(t *testing.T) {
	withRosters(t, 5, true, nil, func(t *testing.T, c *rosterCluster) {
		first := c.edges[0]
		first.draining.Store(true)
		at := c.target(first.serve(newcomer("http", 1)))
		first.draining.Store(false)
		for range 60 {
			proxytest.Must(t, at.serve(newcomer("http", 1)))
			advance(time.Second)
			if c.target(first.serve(newcomer("http", 1))) != at {
				t.Fatal("the viewer was moved")
			}
		}
		at.stop()
		advance(time.Second)
		proxytest.Must(t, first.serve(newcomer("http", 1)))
	})
}

func TestPublishersAreExemptFromEdgeLimit(t *testing.T) {
	g := newTestGate(t, "-admission.per-edge=1")
	for n, want := range []proxy.Reason{"", "", "", proxy.Full} {
		v := proxytest.NewViewer("rtmp", "/a", n)
		v.Publish = n%2 == 0
		if _, err := g.admit(v); proxytest.ReasonOf(err) != want {
			t.Errorf("client %d: %v, want %q", n, err, want)
		}
	}
}

func TestRedirectTablesAreBounded(t *testing.T) {
	withRosters(t, 2, true, nil, func(t *testing.T, c *rosterCluster) {
		c.edges[0].draining.Store(true)
		for n := range maxRemembered + 10 {
			web, rtsp := newcomer("http", 0), newcomer("rtsp", 0)
			web.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)}), 1)
			rtsp.Addr = web.Addr
			c.edges[0].serve(web) //nolint:errcheck // a redirect
			proxytest.Must(t, c.edges[1].Check(t.Context(), rtsp))
		}
		if a, b := c.edges[0].redirects.recent.Len(), c.edges[1].slots.described.Len(); a != maxRemembered || b != a {
			t.Errorf("%d HTTP viewers and %d RTSP clients are remembered", a, b)
		}
	})
}

func TestPasswordForOriginStaysAtDrainingEdge(t *testing.T) {
	withRosters(t, 2, true, nil, func(t *testing.T, c *rosterCluster) {
		c.edges[0].draining.Store(true)
		v := newcomer("http", 1)
		v.Authorization = proxytest.BasicAuth("ann", "secret")
		proxytest.Must(t, c.edges[0].serve(v))
	})
}
