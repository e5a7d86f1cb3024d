package admission

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/roster"
)

// A rosterCluster simulates edges that have gossip and a roster.
type rosterCluster struct {
	t             *testing.T
	gossip        *fakeGossip
	bytes, writes atomic.Int64

	mu    sync.Mutex
	edges []*rosterEdge
}

type rosterEdge struct {
	*Gate
	name    string
	cluster *rosterCluster
	inbound chan net.Conn
	stopped <-chan struct{}
	stop    context.CancelFunc

	isSilent, isOverloaded atomic.Bool
}

// withRosters runs f on simulated time, with n edges that have met.
func withRosters(t *testing.T, n int, redirects bool, flags []string, f func(*testing.T, *rosterCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &rosterCluster{t: t, gossip: newFakeGossip(time.Second)}
		for range n {
			c.add(redirects, flags...)
		}
		advance(2 * time.Second)
		f(t, c)
	})
}

func (c *rosterCluster) add(redirects bool, flags ...string) *rosterEdge {
	ctx, stop := context.WithCancel(c.t.Context())
	e := &rosterEdge{
		name: fmt.Sprint("edge", len(c.edges)), cluster: c, inbound: make(chan net.Conn), stopped: ctx.Done(), stop: stop,
	}
	r := roster.New(roster.Config{
		Name: e.name, Network: pipeNetwork{e}, Log: zap.NewNop(), Settings: func() roster.Settings { return nil },
	})
	if redirects {
		r.SetURLs(roster.URLs{"http://" + e.name, "rtsp://" + e.name})
	}
	e.Gate = newGateWithRoster(c.t, r, flags...)
	e.peers = fakePeer{c.gossip, e.name}
	e.shedder.Measure = e.measure
	c.mu.Lock()
	defer c.mu.Unlock()
	c.edges = append(c.edges, e)
	var wg sync.WaitGroup
	wg.Go(func() { e.Run(ctx) }) //nolint:errcheck // always nil
	wg.Go(func() { r.Run(ctx) }) //nolint:errcheck // always nil
	c.t.Cleanup(wg.Wait)
	return e
}

func (c *rosterCluster) named(name string) *rosterEdge {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.edges {
		if e.name == name {
			return e
		}
	}
	return nil
}

// A pipeNetwork is the roster.Network of one edge.
type pipeNetwork struct{ edge *rosterEdge }

func (pipeNetwork) Close() error   { return nil }
func (pipeNetwork) Addr() net.Addr { return nil }

func (n pipeNetwork) Accept() (net.Conn, error) {
	select {
	case conn := <-n.edge.inbound:
		return delayingConn{conn, n.edge}, nil
	case <-n.edge.stopped:
		return nil, net.ErrClosed
	}
}

func (n pipeNetwork) Edges() (names []string) {
	n.edge.cluster.mu.Lock()
	defer n.edge.cluster.mu.Unlock()
	for _, e := range n.edge.cluster.edges {
		if e != n.edge {
			names = append(names, e.name)
		}
	}
	return names
}

func (n pipeNetwork) Dial(ctx context.Context, name string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case n.edge.cluster.named(name).inbound <- far:
		return near, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A delayingConn counts and delays what an edge sends, and drops it while the edge is silent.
type delayingConn struct {
	net.Conn
	edge *rosterEdge
}

func (c delayingConn) Write(b []byte) (int, error) {
	<-time.After(5 * time.Millisecond)
	if c.edge.isSilent.Load() {
		return len(b), nil
	}
	c.edge.cluster.bytes.Add(int64(len(b)))
	c.edge.cluster.writes.Add(1)
	return c.Conn.Write(b)
}

const livePlaylist = "/live/index.m3u8"

// get makes one HTTP request as viewer n of the user "ann".
func (e *rosterEdge) get(path string, n int) error {
	v := proxytest.NewViewer("http", path, n)
	v.Certificate = "ann"
	return e.serve(v)
}

func (e *rosterEdge) serve(v *proxy.Viewer) error {
	ticket, err := e.admit(v)
	if err == nil && v.Protocol == "http" {
		ticket.Close()
	}
	return err
}

// play has n viewers make a request per second at random edges. None may be refused or wait.
func play(t *testing.T, edges []*rosterEdge, n, seconds int) {
	t.Helper()
	for range seconds {
		for i := range n {
			began := time.Now()
			if err := edges[rand.N(len(edges))].get(livePlaylist, i); err != nil || time.Since(began) > 0 {
				t.Fatalf("viewer %d: %v after %v", i, err, time.Since(began))
			}
		}
		advance(time.Second)
	}
}

// wantViewers checks the sum of the edges' lists and figures, and each edge's count for the cluster.
func wantViewers(t *testing.T, edges []*rosterEdge, want int) {
	t.Helper()
	listed, counted := 0, 0
	for _, e := range edges {
		s := e.Status().(gateStatus)
		listed, counted = listed+e.CountViewers("/"), counted+s.Viewers
		if got := s.Viewers + s.Others.Viewers; got != want {
			t.Fatalf("%s counts %d viewers in the cluster, want %d", e.name, got, want)
		}
	}
	if listed != want || counted != want {
		t.Fatalf("%d viewers are listed and %d counted, want %d", listed, counted, want)
	}
}

func TestViewerCountsOnce(t *testing.T) {
	for _, limit := range []string{"max-viewers=30", "per-stream=30", "per-user=30"} {
		withRosters(t, 3, false, []string{"-admission." + limit}, func(t *testing.T, c *rosterCluster) {
			for range 100 {
				play(t, c.edges, 30, 1)
				wantViewers(t, c.edges, 30)
				if c.edges[rand.N(3)].get("/live/1.ts", 99) == nil {
					t.Fatalf("%s: admitted a viewer beyond the limit", limit)
				}
			}
			advance(31 * time.Second)
			wantViewers(t, c.edges, 0)
		})
	}
}

func TestGuestsReserveNoBandwidth(t *testing.T) {
	withRosters(t, 3, false, []string{"-admission.bandwidth=62Mbit/s"}, func(t *testing.T, c *rosterCluster) {
		play(t, c.edges, 30, 8)
		proxytest.Must(t, c.edges[0].get(livePlaylist, 30))
		if got := proxytest.ReasonOf(c.edges[0].get(livePlaylist, 31)); got != proxy.NoBandwidth {
			t.Errorf("beyond the limit: %q", got)
		}
	})
}

// Only one edge sees the multivariant playlist, and the next requests overtake its claim.
func TestSingleViewerLinkAcrossEdges(t *testing.T) {
	withRosters(t, 3, false, nil, func(t *testing.T, c *rosterCluster) {
		get := func(edge int, path string, n int) error {
			v := proxytest.NewViewer("http", path, n)
			v.Certificate, v.Grant = "ann", &credentials.Grant{Max: 1}
			return c.edges[edge%len(c.edges)].serve(v)
		}
		proxytest.Must(t, get(0, livePlaylist, 1))
		c.edges[0].streams.Add(livePlaylist, []byte("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=9\nhd/a.m3u8\n"))
		for i := range 60 {
			proxytest.Must(t, get(i+1, "/live/hd/a.m3u8", 1))
			if i == 30 {
				c.add(false)
			}
			advance(2 * time.Second)
			proxytest.Must(t, get(i+2, "/live/hd/7.mp4", 1))
			if got := proxytest.ReasonOf(get(i, "/live/hd/a.m3u8", 2)); got != proxy.TooMany {
				t.Fatalf("a second viewer: %q", got)
			}
			wantViewers(t, c.edges, 1)
		}
	})
}

func TestViewersOutliveTheirEdge(t *testing.T) {
	flags := []string{"-admission.max-viewers=20"}
	for _, lose := range []func(*rosterEdge){
		func(e *rosterEdge) { e.draining.Store(true) },
		func(e *rosterEdge) { e.stop() },
		func(e *rosterEdge) { e.isSilent.Store(true) },
	} {
		withRosters(t, 2, false, flags, func(t *testing.T, c *rosterCluster) {
			play(t, c.edges[:1], 20, 5)
			lose(c.edges[0])
			play(t, c.edges[1:], 20, 40)
			wantViewers(t, c.edges[1:], 20)
		})
	}
	withRosters(t, 2, false, flags, func(t *testing.T, c *rosterCluster) { // a replacement learns the orphans
		play(t, c.edges[:1], 19, 1)
		proxytest.Must(t, c.edges[0].serve(proxytest.NewViewer("rtsp", "/cam", 50)))
		advance(time.Second)
		c.edges[0].stop()
		c.add(false, "-admission.max-viewers=1")
		advance(time.Second)
		play(t, c.edges[2:], 10, 31)
		wantViewers(t, c.edges[1:], 10)
	})
}

func TestOwnLimitsSpareViewersOfOtherEdges(t *testing.T) {
	for _, limit := range []string{"-admission.per-edge=1", "-admission.rate=0.001"} {
		withRosters(t, 2, false, []string{limit}, func(t *testing.T, c *rosterCluster) {
			proxytest.Must(t, c.edges[0].get(livePlaylist, 0))
			proxytest.Must(t, c.edges[1].get(livePlaylist, 1))
			if c.edges[0].get(livePlaylist, 2) == nil {
				t.Errorf("%s: admitted a second viewer", limit)
			}
			advance(time.Second)
			play(t, c.edges, 2, 40)
		})
	}
}

func TestSecondRequestMayOvertakeClaim(t *testing.T) {
	withRosters(t, 2, false, []string{"-admission.per-edge=1"}, func(t *testing.T, c *rosterCluster) {
		proxytest.Must(t, c.edges[0].get(livePlaylist, 0))
		proxytest.Must(t, c.edges[1].get(livePlaylist, 1))
		proxytest.Must(t, c.edges[1].get("/live/1.ts", 0))
	})
}

func TestErrorAtAnotherEdgeKeepsViewer(t *testing.T) {
	withRosters(t, 3, false, []string{"-admission.max-viewers=1"}, func(t *testing.T, c *rosterCluster) {
		play(t, c.edges[:1], 1, 15)
		ticket, err := c.edges[1].admit(&proxy.Viewer{
			Addr: proxytest.Addr(0), Protocol: "http", Path: "/live/9.ts", Certificate: "ann",
		})
		proxytest.Must(t, err)
		ticket.Failed()
		ticket.Close()
		advance(time.Second)
		if c.edges[2].get(livePlaylist, 1) == nil {
			t.Error("another viewer has taken the slot")
		}
		play(t, c.edges[2:], 1, 1)
	})
}

var simulatesFullSize = flag.Bool("full", false, "simulate 100,000 viewers at 50 edges")

// Each viewer makes a request every two seconds, and is replaced after ten minutes.
func TestRosterTraffic(t *testing.T) {
	const seconds, ticks, framing = 10, 10, 22 + 2*52 // TLS, and TCP/IP with an acknowledgment
	edges, viewers := 5, 6000
	if *simulatesFullSize {
		edges, viewers = 50, 100_000
	}
	for _, roams := range []bool{false, true} {
		withRosters(t, edges, false, nil, func(t *testing.T, c *rosterCluster) {
			random, all := rand.New(rand.NewPCG(1, 2)), make([]roster.Viewer, viewers)
			for tick := range (12 + seconds) * ticks {
				if tick == 12*ticks {
					c.bytes.Store(0)
					c.writes.Store(0)
				}
				for i := tick % (2 * ticks); i < min(viewers, (tick+1)*viewers/10/ticks); i += 2 * ticks {
					if all[i].ID == 0 || random.IntN(300) == 0 {
						for _, e := range c.edges {
							e.roster.Release(all[i].ID, true)
						}
						all[i] = roster.Viewer{
							ID: roster.ID(random.Uint64()), Stream: 1 << 63, User: roster.Group(random.Uint64()),
						}
					}
					at := i / (2 * ticks) % edges
					if roams {
						at = random.IntN(edges)
					}
					c.edges[at].roster.Claim(all[i], c.edges[at].o.SessionTimeout/takeoversPerWindow)
				}
				advance(time.Second / ticks)
			}
			perEdge := int(c.bytes.Load()+framing*c.writes.Load()) / seconds / edges
			t.Logf("%d viewers at %d edges, roaming %v: %d bytes/s from each edge", viewers, edges, roams, perEdge)
			advance(time.Second)
			if got := c.edges[0].roster.Len(); got != viewers || perEdge > 6*viewers {
				t.Errorf("%d viewers are counted; want all, for at most 6 bytes/s each", got)
			}
		})
	}
}
