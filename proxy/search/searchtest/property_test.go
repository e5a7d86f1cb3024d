package searchtest

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/cluster"
	"weir/proxy/internal/simulated"
	"weir/proxy/proxytest"
	"weir/proxy/search"
)

var (
	seeds    = flag.Uint64("seeds", 20, "number of seeds in TestEdgeDoesNoHarm")
	isTraced = flag.Bool("trace-origins", false, "log the requests of TestEdgeDoesNoHarm")
)

// What an edge may cost the origins beyond a direct connection. A failure is a direct response that does not say
// whether another origin would serve the viewer: 404, an object store's 403, 429 or 5xx.
const (
	extraPerStream = 18 // requests at each edge, and three more for each origin
	extraPerViewer = 12 // requests in 30 s: six for the playlists, and six for the segments
	// A failure may cost a request at each origin, and a probe at up to search.ExtraAttempts of the others.
	// Segments are fetched in vain by prefetch, and by the fills that find them to be private.
	extraSegmentsPerStream = 6
	extraSegmentsPerViewer = 2
	checksPerViewer        = 4 // in 30 s: with and without credentials, for each of two sessions
)

// verdictTTL is how long an edge may admit a credential after an origin has accepted it.
const verdictTTL = 30 * time.Second

// Each seed draws two worlds. In a fleet, a viewer of any mode is served if any origin can. In a trial, one audience
// plays HLS directly and through an edge, and the direct run says what is right. Repeat one with
// -run NoHarm/^SEED$ -seeds 2000 -trace-origins.
func TestEdgeDoesNoHarm(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			t.Run("fleet", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { newFleet(t, rand.New(rand.NewPCG(seed, 0))).run() })
			})
			t.Run("trial", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { newTrial(t, rand.New(rand.NewPCG(seed, 1))).run() })
			})
		})
	}
}

// A trial compares two runs of one audience.
type trial struct {
	t        *testing.T
	policy   policy
	accounts []account
	mode     mode
	edges    int
	unkeyed  bool     // the operator's rule switches the check of a parameter off
	declared []string // values of the option credential
}

func newTrial(t *testing.T, r *rand.Rand) *trial {
	x := &trial{t: t, policy: drawPolicy(r), accounts: drawAccounts(r), mode: pick(r, filled, filled, filled, proxied)}
	x.edges = map[mode]int{filled: pick(r, 1, 1, 3), proxied: 1}[x.mode]
	x.unkeyed = x.policy.Check == byToken && r.IntN(4) == 0
	if !x.unkeyed && x.mode == filled && r.IntN(2) == 0 {
		x.declared = strings.Fields(credentialOf(x.policy.Check) + " " + sessionCredentials[x.policy.Sessions])
	}
	return x
}

func credentialOf(c check) string {
	switch c {
	case byToken, byKey:
		return string(c[1:])
	case byCookie:
		return "cookie:id"
	case noCheck, byAddress:
		return "unused"
	}
	return "header:" + string(c)
}

func (x *trial) failf(format string, args ...any) {
	x.t.Helper()
	x.t.Fatalf("%s\n%d edges, %s, unkeyed: %v, credentials: %v\norigins: %+v\nviewers: %+v",
		fmt.Sprintf(format, args...), x.edges, x.mode, x.unkeyed, x.declared, x.policy, x.accounts)
}

func (x *trial) newSite() *site {
	return &site{policy: x.policy, accounts: x.accounts, began: time.Now()}
}

func (x *trial) run() {
	alone := x.newSite()
	direct := alone.runAudience(alone.direct)
	behind := x.newSite()
	if *isTraced {
		behind.log = x.t
	}
	edges := x.startEdges(behind)
	plays := behind.runAudience(func(req *http.Request, from netip.Addr) *http.Response {
		w, v := httptest.NewRecorder(), &proxy.Viewer{Addr: netip.AddrPortFrom(from, 1), Protocol: "http"}
		edges[int(from.As4()[3])%len(edges)].serve(x.mode, w, req, v)
		return w.Result()
	})
	for i, p := range plays {
		x.checkService(p, direct[i])
		for _, got := range p.fetches {
			x.checkProtection(p, got)
		}
	}
	x.checkCost(behind, alone, plays, direct)
	x.checkShield(behind, plays)
}

// startEdges starts the origins of s, and the edges in front of them.
func (x *trial) startEdges(s *site) (edges []*edge) {
	servers := newServers(s.Origins)
	for n, o := range servers {
		o.handler = s.handler(n)
		if s.Failure == "down" && s.isOut(n, s.FailsAt) {
			time.AfterFunc(s.FailsAt, func() { o.setDown(true) })
			time.AfterFunc(s.FailsAt+s.FailsFor, func() { o.setDown(false) })
		}
	}
	var args []string
	if s.Redirects {
		args = append(args, "-origin", "http://"+fileServerHost+"#backup")
	}
	if x.unkeyed {
		args = append(args, "-rule", "/#unkeyed=token")
	}
	if x.declared != nil {
		args = append(args, "-rule", "/live/#credential="+strings.Join(x.declared, ",credential="))
	}
	peers := simulated.Cluster{Edges: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}[:x.edges]}
	listeners := map[string]*proxytest.PipeListener{}
	peers.Dial = func(_ context.Context, _, addr string) (net.Conn, error) { return listeners[addr].Dial() }
	for _, peers.Self = range peers.Edges {
		e := newEdge(x.t, servers, nil, args...)
		e.servers[fileServerHost] = newServers(1)[0]
		e.servers[fileServerHost].handler = s.handler(-1)
		if x.edges > 1 {
			listeners[peers.Self+":80"] = e.join(peers)
		}
		edges = append(edges, e)
	}
	for _, e := range edges {
		e.start()
	}
	return edges
}

// join makes e an edge of a cluster, and returns its listener for the others.
func (e *edge) join(peers simulated.Cluster) *proxytest.PipeListener {
	e.env.Upstream = cluster.Simulate(peers, e)
	l, peer := proxytest.NewPipeListener(), proxy.Viewer{Addr: netip.MustParseAddrPort("10.0.0.9:1"), Peer: true}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		v := peer
		e.handlers[filled].ServeHTTP(w, req.WithContext(proxy.WithViewer(req.Context(), &v)))
	})}
	go s.Serve(l) //nolint:errcheck // it ends with Close
	e.t.Cleanup(func() { s.Close() })
	return l
}

// isSteady reports whether a viewer's lot at the origins is the same from some time before a fetch to its end. An edge
// needs that time to notice the end of an outage.
func (x *trial) isSteady(p *play, f, direct fetch) bool {
	const recovery = 11 * time.Second
	s := p.site
	isUnavailable := s.FailsEverywhere || s.Holders == 1
	isNearOutage := s.FailsFor > 0 && f.to >= s.FailsAt && f.from < s.FailsAt+s.FailsFor+recovery
	return s.admits(direct.req, f.to) && !(isUnavailable && isNearOutage)
}

// checkService asserts that a viewer who is served directly gets the same media through the edge.
func (x *trial) checkService(p, direct *play) {
	hasMissedURIs := false // a playlist has failed near an outage, so the viewer may lack its session or token
	for n, got := range p.fetches {
		want, isSegment := direct.fetches[n], path.Ext(got.req.URL.Path) == ".ts"
		if path.Base(got.req.URL.Path) == "index.m3u8" && want.status == http.StatusOK {
			hasMissedURIs = false
		}
		switch {
		case want.status/100 != 2:
		case got.status/100 == 2 && (!isSegment || bytes.Equal(got.body, want.body)):
		case !x.isSteady(p, got, want):
			hasMissedURIs = hasMissedURIs || !isSegment
		case hasMissedURIs && !(p.site.hasSession(got.req) && p.site.admits(got.req, got.to)):
		default:
			x.failf("at %v, %v is served directly, but gets %d for %s: %.300s", got.from, p.Addr, got.status,
				got.req.URL, got.text)
		}
	}
}

// checkProtection asserts that a viewer gets no other's credential, and nothing that the origins protect.
func (x *trial) checkProtection(p *play, got fetch) {
	s := p.site
	for _, other := range x.accounts {
		if other.Secret != "" && other.Secret != p.Secret && strings.Contains(got.text, other.Secret) {
			x.failf("at %v, %v sees %s in %s", got.from, p.Addr, other.Secret, got.req.URL)
		}
	}
	if id := sessionID.FindStringSubmatch(got.text); id != nil && id[1] != p.Addr.String() {
		x.failf("at %v, %v gets the session %s in %s", got.from, p.Addr, id[0], got.req.URL)
	}
	if s.prefetched != "" {
		x.failf("the edge has prefetched %s", s.prefetched)
	}
	if s.misdirected != "" {
		x.failf("the file server has received %s", s.misdirected)
	}
	if got.status/100 != 2 || s.hasSession(got.req) && s.admits(got.req, max(0, got.from-verdictTTL-s.Delay)) {
		return
	}
	isShareable := !slices.Contains([]string{"private", "no-store"}, s.CacheControl)
	switch {
	case x.mode == filled && x.declared == nil && strings.Contains(s.CacheControl, "public"):
	case x.mode == filled && x.declared == nil && isShareable && (x.unkeyed || s.Check == byAddress):
	case s.FailsFor > 0 && got.to >= s.FailsAt && p.ValidUntil > 0 && got.from < s.FailsAt+s.FailsFor+10*time.Second:
		// It had been accepted, and may continue while the origins are down.
	default:
		x.failf("at %v, %v is refused directly, but gets %s: %.300s", got.from, p.Addr, got.req.URL, got.text)
	}
}

// checkCost asserts that the origins send no more than they would without the edge.
// Segments that the edge may share with viewers whom the origins refuse are not counted against it.
func (x *trial) checkCost(behind, alone *site, plays, direct []*play) {
	p, viewers, failures, shared := x.policy, len(x.accounts), 0, 0
	for i, play := range plays {
		for n, got := range play.fetches {
			want := direct[i].fetches[n]
			if want.isFailure || got.isFailure {
				failures++
			}
			if want.status/100 != 2 && got.status/100 == 2 && path.Ext(got.req.URL.Path) == ".ts" {
				shared++
			}
		}
	}
	origins := p.Origins
	if p.Redirects {
		origins++
	}
	periods := int((steps*segmentDuration + verdictTTL - 1) / verdictTTL)
	extraPerFailure := origins + min(origins-1, search.ExtraAttempts)
	extra := x.edges*(extraPerStream+3*origins) + failures*extraPerFailure + viewers*periods*extraPerViewer
	if p.Redirects { // the edge follows them
		extra += shared
	}
	behind.mu.Lock()
	defer behind.mu.Unlock()
	if behind.requests > alone.requests+extra {
		x.failf("the origins get %d requests through the edge, and %d directly; %d more are allowed", behind.requests,
			alone.requests, extra)
	}
	extra = segmentSize * (x.edges*extraSegmentsPerStream + viewers*extraSegmentsPerViewer + shared)
	if x.declared != nil && p.IgnoresRange { // for the checks
		extra += segmentSize * viewers * periods * checksPerViewer
	}
	if behind.bytes > alone.bytes+extra {
		x.failf("the origins send %d bytes of media through the edge, and %d directly; %d more are allowed",
			behind.bytes, alone.bytes, extra)
	}
}

// checkShield asserts that under the option credential, healthy origins send each segment about once.
func (x *trial) checkShield(s *site, plays []*play) {
	if x.declared == nil || s.FailsFor > 0 || s.IgnoresRange || s.CacheControl == "no-store" || s.Sessions == wowza {
		return
	}
	segments := map[string]bool{}
	for _, p := range plays {
		for _, f := range p.fetches {
			if f.status/100 == 2 && path.Ext(f.req.URL.Path) == ".ts" {
				segments[f.req.URL.Path] = true
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if sent := s.bytes / segmentSize; sent > len(segments)+len(plays)*extraSegmentsPerViewer {
		x.failf("the origins send %d segments, of which %d are different", sent, len(segments))
	}
}
