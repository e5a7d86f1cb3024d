package searchtest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/server/cluster"
)

// gossipDelay is how long an announcement, or its end, takes to reach the other edges.
const gossipDelay = 300 * time.Millisecond

type announcement struct {
	proxy.Holder
	key        string
	from, till time.Time // as other edges see it; till is zero while it lasts
}

type gossip struct {
	mu  sync.Mutex
	all []*announcement
}

// A gossipView is the proxy.Directory of one edge.
type gossipView struct {
	proxy.Directory
	*gossip
	self string
}

func (v gossipView) Self() string { return v.self }

func (v gossipView) Announce(key string, rank uint64) func() {
	v.mu.Lock()
	defer v.mu.Unlock()
	a := &announcement{Holder: proxy.Holder{Edge: v.self, Rank: rank}, key: key, from: time.Now().Add(gossipDelay)}
	v.all = append(v.all, a)
	return func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		a.till = time.Now().Add(gossipDelay)
	}
}

func (v gossipView) Holders(key string) (all []proxy.Holder) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	for _, a := range v.all {
		isVisible := !now.Before(a.from) && (a.till.IsZero() || now.Before(a.till))
		if a.key == key && a.Edge != v.self && isVisible {
			all = append(all, a.Holder)
		}
	}
	return all
}

// A route is the way from an edge to the origins. While it is cut, it drops all packets.
type route struct {
	isCut       atomic.Bool
	blocksDials atomic.Bool // it drops only the packets of new connections
	only        string      // if not empty, only the packets for this port are dropped
}

// await blocks while the packets for addr are dropped.
func (r *route) await(ctx context.Context, addr string) error {
	for (r.isCut.Load() || r.blocksDials.Load()) && strings.HasSuffix(addr, r.only) {
		if !proxy.Sleep(ctx, time.Second) { // as TCP retransmits
			return ctx.Err()
		}
	}
	return nil
}

type routedConn struct {
	net.Conn
	route *route
	addr  string
}

// Write loses what is sent while the route is cut.
func (c routedConn) Write(b []byte) (int, error) {
	if c.route.isCut.Load() && strings.HasSuffix(c.addr, c.route.only) {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// A routedCluster is three edges in front of origins that serve any file.
type routedCluster struct {
	t         *testing.T
	origins   []*server
	edges     []*edge
	routes    []*route
	delay     atomic.Int64 // of the origins' responses
	status    atomic.Int32
	files     atomic.Int32 // that viewers have requested
	peerHops  hopCounts
	wasCutOff [3]atomic.Bool
}

// withRoutedCluster runs f on simulated time. The edges that are listed in older run a release without the judge.
func withRoutedCluster(t *testing.T, origins int, older []int, f func(*routedCluster)) {
	withRoutedClusterAt(t, origins, "", older, f)
}

// withRoutedClusterAt is withRoutedCluster with options for the first origin.
func withRoutedClusterAt(t *testing.T, origins int, options string, older []int, f func(*routedCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c, announcements := &routedCluster{t: t, origins: newServers(origins)}, &gossip{}
		c.status.Store(http.StatusOK)
		for _, o := range c.origins {
			o.handler = func(w http.ResponseWriter, _ *http.Request) {
				proxy.Sleep(t.Context(), time.Duration(c.delay.Load()))
				w.Header().Set("Cache-Control", "max-age=600")
				w.WriteHeader(int(c.status.Load()))
				fmt.Fprint(w, "media")
			}
		}
		peers := cluster.Simulation{Edges: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}}
		listeners := map[string]*proxytest.PipeListener{}
		peers.Dial = func(_ context.Context, _, addr string) (net.Conn, error) { return listeners[addr].Dial() }
		for i, name := range peers.Edges {
			e, r := newEdge(t, c.origins, map[*server]string{c.origins[0]: options}), &route{}
			e.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if err := r.await(ctx, addr); err != nil {
					return nil, err
				}
				conn, err := e.dial(ctx, network, addr)
				if err != nil {
					return nil, err
				}
				return routedConn{conn, r, addr}, nil
			}
			if !slices.Contains(older, i) {
				e.ShareChecks(gossipView{gossip: announcements, self: "edge " + name}, nil)
			}
			peers.Self = name
			listeners[name+":80"] = e.join(peers)
			c.edges, c.routes = append(c.edges, e), append(c.routes, r)
		}
		for _, e := range c.edges {
			e.start()
			e.handlers[filled] = hopCounter{e.handlers[filled], &c.peerHops}
		}
		proxytest.Go(t, c.watchAlerts)
		if options == "" { // a max would refuse some
			c.fetch(time.Second, 0, 1, 2)
		}
		f(c)
	})
}

// hopCounts are the requests between edges.
type hopCounts struct{ fills, checks atomic.Int32 }

type hopCounter struct {
	proxy.Handler
	hops *hopCounts
}

func (h hopCounter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header[proxy.RelayHeader] != nil {
		h.hops.checks.Add(1)
	} else if r.Method == http.MethodGet && proxy.ViewerFrom(r.Context()).Peer {
		h.hops.fills.Add(1)
	}
	h.Handler.ServeHTTP(w, r)
}

func (c *routedCluster) watchAlerts(ctx context.Context) {
	for proxy.Sleep(ctx, 50*time.Millisecond) {
		for i, e := range c.edges {
			if len(e.Alerts()) > 0 {
				c.wasCutOff[i].Store(true)
			}
		}
	}
}

// filesPerEdge is enough for each edge to own some.
const filesPerEdge = 12

// get requests new files at the given edges at once, and returns the number of errors and the longest wait.
func (c *routedCluster) get(edges ...int) (failed int32, longest time.Duration) {
	var viewers sync.WaitGroup
	var errors atomic.Int32
	began := time.Now()
	for _, i := range edges {
		for range filesPerEdge {
			target := fmt.Sprintf("/s%d/1.ts", c.files.Add(1))
			viewers.Go(func() {
				if c.edges[i].request(filled, http.MethodGet, target, "").Code != int(c.status.Load()) {
					errors.Add(1)
				}
			})
		}
	}
	viewers.Wait()
	return errors.Load(), time.Since(began)
}

// fetch is get for requests that must succeed within a time.
func (c *routedCluster) fetch(within time.Duration, edges ...int) {
	c.t.Helper()
	if failed, took := c.get(edges...); failed > 0 || took > within {
		c.t.Errorf("at edges %v, %d requests fail, and the last ends after %v", edges, failed, took)
	}
}

func (c *routedCluster) wait(d time.Duration) { proxy.Sleep(c.t.Context(), d) }

func (c *routedCluster) wantCutOff(want ...int) {
	c.t.Helper()
	for i := range c.edges {
		if got := c.wasCutOff[i].Load(); got != slices.Contains(want, i) {
			c.t.Errorf("edge %d was cut off: %v", i, got)
		}
	}
}

func TestEdgeWithoutOriginsFetchesThroughOthers(t *testing.T) {
	for _, origins := range []int{1, 2} {
		withRoutedCluster(t, origins, nil, func(c *routedCluster) {
			c.routes[0].isCut.Store(true)
			c.fetch(5*time.Second, 1, 2)
			c.wait(time.Second)
			c.fetch(time.Second/2, 0, 1, 2)
			c.wantCutOff(0)
			c.routes[0].isCut.Store(false)
			c.wait(5 * time.Second)
			route := proxy.OriginRoute{Edge: "edge 10.0.0.1", Path: "/s/1.ts", IsHTTP: true}
			for i, e := range c.edges {
				if len(e.Alerts()) > 0 || e.StandIns(route) != nil {
					t.Errorf("after the repair, edge %d has %v and the stand-ins %v", i, e.Alerts(), e.StandIns(route))
				}
			}
			c.fetch(time.Second/2, 0, 1, 2)
		})
	}
}

func TestPendingFillOfAnEdgeWithoutOriginsStartsOver(t *testing.T) {
	withRoutedCluster(t, 1, nil, func(c *routedCluster) {
		c.routes[0].isCut.Store(true)
		for range 3 { // those that need a new connection fail with its timeout
			if _, took := c.get(0); took > 6*time.Second {
				t.Errorf("a request has waited for %v", took)
			}
		}
		c.fetch(time.Second/2, 0)
	})
}

func TestNoFillLoopsBetweenEdges(t *testing.T) {
	f := func(older []int, cut ...int) {
		withRoutedCluster(t, 1, older, func(c *routedCluster) {
			for _, i := range cut {
				c.routes[i].isCut.Store(true)
			}
			c.peerHops.fills.Store(0)
			c.files.Store(1000)
			var rounds sync.WaitGroup
			for range 100 { // while the edges learn of it
				rounds.Go(func() { c.get(0, 1, 2) })
				c.wait(100 * time.Millisecond)
			}
			rounds.Wait()
			fills, checks, files := c.peerHops.fills.Load(), c.peerHops.checks.Load(), c.files.Load()-1000
			if max(fills, checks) > 2*files {
				t.Errorf("older %v, cut %v: %d fills and %d checks between edges for %d files", older, cut, fills, checks,
					files)
			}
			c.fetch(time.Second/2, 0, 1, 2)
			c.wantCutOff(cut...)
		})
	}
	f(nil, 0)
	f(nil, 0, 1)
	f([]int{1}, 0)
	f([]int{2}, 0)
}

func TestPoolsAreJudgedSeparately(t *testing.T) {
	withRoutedCluster(t, 1, nil, func(c *routedCluster) {
		c.routes[0].only = ":554"
		c.routes[0].isCut.Store(true)
		c.wait(12 * time.Second)
		for isHTTP, want := range map[bool]int{false: 2, true: 0} {
			route := proxy.OriginRoute{Edge: "edge 10.0.0.1", Path: "/s", IsHTTP: isHTTP}
			if got := c.edges[1].StandIns(route); len(got) != want {
				t.Errorf("HTTP: %v: the stand-ins are %v", isHTTP, got)
			}
		}
	})
}

func TestNothingMovesIfAllEdgesFareAlike(t *testing.T) {
	cutAll := func(c *routedCluster, isCut bool) {
		for _, r := range c.routes {
			r.isCut.Store(isCut)
		}
	}
	situations := map[string]func(*routedCluster){
		"dead origins": func(c *routedCluster) {
			for _, isDown := range []bool{true, false} {
				c.origins[0].setDown(isDown)
				c.origins[1].setDown(isDown)
				c.get(0)
				c.wait(20 * time.Second)
			}
		},
		"one dead origin": func(c *routedCluster) {
			c.origins[0].setDown(true)
			c.fetch(time.Second, 0)
		},
		"slow origins": func(c *routedCluster) {
			c.delay.Store(int64(20 * time.Second))
			c.get(0)
		},
		"errors": func(c *routedCluster) {
			for _, status := range []int32{401, 403, 404, 500, 503} {
				c.status.Store(status)
				c.get(0)
				c.wait(5 * time.Second)
			}
		},
	}
	for d := 500 * time.Millisecond; d < 12*time.Second; d += 300 * time.Millisecond {
		situations[fmt.Sprint("an outage of ", d)] = func(c *routedCluster) {
			cutAll(c, true)
			time.AfterFunc(d, func() { cutAll(c, false) })
			c.get(0)
		}
	}
	for up := 100 * time.Millisecond; up < 1500*time.Millisecond; up += 200 * time.Millisecond {
		situations[fmt.Sprint("a crash loop with ", up, " of uptime")] = func(c *routedCluster) {
			for i := range 30 {
				for isDown, d := range []time.Duration{up, 2*time.Second + time.Duration(i)*70*time.Millisecond} {
					c.origins[0].setDown(isDown == 1)
					c.origins[1].setDown(isDown == 1)
					c.wait(d)
				}
			}
		}
	}
	for name, situation := range situations {
		t.Run(name, func(t *testing.T) {
			withRoutedCluster(t, 2, nil, func(c *routedCluster) {
				situation(c)
				c.wait(20 * time.Second)
				c.wantCutOff()
			})
		})
	}
}
