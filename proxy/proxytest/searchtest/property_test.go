package searchtest

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
	"weir/proxy/server/cluster"
)

var (
	seeds    = flag.Uint64("seeds", 20, "number of seeds in TestEdgeDoesNoHarm")
	isTraced = flag.Bool("trace-origins", false, "log the requests of TestEdgeDoesNoHarm")
)

// What an edge may cost the origins beyond a direct connection. A failure is a direct response that does not say
// whether another origin would serve the viewer: 404, an object store's 403, 429 or 5xx. An edge learns who may have
// segments for each of their folders, since origins may protect each differently.
const (
	extraPerFolder = 18 // requests at each edge, and three more for each origin
	extraPerViewer = 12 // requests in 30 s: six for the playlists, and six for the segments
	// A failure may cost a request at each origin, and a probe at up to search.ExtraAttempts of the others.
	// Segments are fetched in vain by prefetch, and by the fills that find them to be private.
	extraSegmentsPerFolder = 6
	extraSegmentsPerViewer = 2
	checksPerViewer        = 4 // in 30 s: with and without credentials, for each of two sessions
)

const (
	// recoveryDelay is how long an edge may take to notice the end of an outage.
	recoveryDelay = 10 * time.Second
	// maxPlaylistAge is how old a live playlist may be. That of a frozen origin may reach maxFrozenAge: three target
	// durations make a stall, and the other origins must then be seen to advance.
	maxPlaylistAge = segmentDuration
	maxFrozenAge   = 6 * segmentDuration
)

// verdictTTL is how long an edge may admit a credential after an origin has accepted it.
const verdictTTL = 30 * time.Second

// periods is the length of a run in units of verdictTTL.
const periods = int((steps*segmentDuration + verdictTTL - 1) / verdictTTL)

// Each seed draws four worlds. In a fleet, a viewer of any mode is served if any origin can. In a trial, one audience
// plays a stream directly and through an edge, and the direct run says what is right. A mishap does the same with
// origins that falter. In a packaging, one of several packagers fails. Repeat one with -run NoHarm/^SEED$ -seeds 2000
// -trace-origins.
func TestEdgeDoesNoHarm(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			t.Run("fleet", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { newFleet(t, rand.New(rand.NewPCG(seed, 0))).run() })
			})
			t.Run("on demand", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { drawOnDemand(t, seed).run() })
			})
			t.Run("trial", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { drawTrial(t, seed).run() })
			})
			t.Run("mishap", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { drawMishap(t, seed).run() })
			})
			t.Run("packaging", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { drawPackaging(t, seed).run() })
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
	origins  []*server
	files    *server // the target of redirects
}

func newTrial(t *testing.T, r *rand.Rand) *trial {
	x := &trial{t: t, policy: drawPolicy(r), mode: pick(r, filled, filled, filled, proxied)}
	x.accounts = drawAccounts(r, x.policy)
	x.edges = map[mode]int{filled: pick(r, 1, 1, 3), proxied: 1}[x.mode]
	x.unkeyed = x.policy.Check == byToken && r.IntN(4) == 0
	mayDeclare := !x.unkeyed && x.mode == filled && !x.policy.isPublic()
	if mayDeclare && r.IntN(2) == 0 {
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
	s := &site{policy: x.policy, accounts: x.accounts, began: time.Now()}
	s.failing.Store(int32(s.Origins - 1))
	return s
}

func (x *trial) run() {
	alone := x.newSite()
	direct, directVisits := alone.runAudience(alone.direct)
	behind := x.newSite()
	if *isTraced {
		behind.log = x.t
	}
	behind.edges = x.startEdges(behind)
	send := func(req *http.Request, from netip.Addr) *http.Response {
		return behind.edgeOf(from).checkAndServe(x.mode, req, from)
	}
	if behind.hasNeighbor() {
		for n := range byte(x.edges) {
			go behind.newcomer(send, n).get(neighborPath)
		}
	}
	plays, visits := behind.runAudience(send)
	for i, p := range plays {
		x.checkService(p, direct[i])
		x.checkCount(p)
		x.checkStay(p)
		for _, got := range p.fetches {
			x.checkProtection(p, got)
			x.checkPlaylist(p, got)
			x.checkSegment(p, got, plays)
		}
	}
	x.checkCost(behind, alone, plays, direct)
	x.checkShield(behind, plays)
	x.checkPlaylistShield(behind)
	time.Sleep(verdictTTL) // for prefetches and renewals to end
	x.checkDeadLinks(behind, send)
	for i, p := range visits {
		x.checkApplication(p, directVisits[i])
	}
	x.checkSentOnce(behind, slices.Concat(plays, visits))
	x.checkTrailerOutlastsOrigins(behind, send)
}

// startEdges starts the origins of s, and the edges in front of them.
func (x *trial) startEdges(s *site) (edges []*edge) {
	x.origins = newServers(s.Origins)
	for n, o := range x.origins {
		o.handler = s.handler(n)
		time.AfterFunc(s.FailsAt, func() {
			if s.Failure == "down" && s.isOut(n, s.FailsAt) {
				o.setDown(true)
				time.AfterFunc(s.FailsFor, func() { o.setDown(false) })
			}
		})
	}
	x.files = newServers(1)[0]
	x.files.handler = s.handler(-1)
	var args []string
	if s.Redirects {
		args = append(args, "-origin", "http://"+fileServerHost+"#backup")
	}
	if x.unkeyed {
		args = append(args, "-rule", "/#unkeyed=token")
	}
	if x.declared != nil {
		args = append(args, "-rule", streamFolder+"#credential="+strings.Join(x.declared, ",credential="))
	}
	peers := cluster.Simulation{Edges: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}[:x.edges]}
	listeners := map[string]*proxytest.PipeListener{}
	peers.Dial = func(_ context.Context, _, addr string) (net.Conn, error) { return listeners[addr].Dial() }
	for _, peers.Self = range peers.Edges {
		e := newEdge(x.t, x.origins, nil, args...)
		e.servers[fileServerHost] = x.files
		if x.edges > 1 {
			listeners[peers.Self+":80"] = e.join(peers)
		}
		edges = append(edges, e)
	}
	for _, e := range edges {
		e.startWithGate(x.mode)
	}
	return edges
}

// join makes e an edge of a cluster, and returns its listener for the others.
func (e *edge) join(peers cluster.Simulation) *proxytest.PipeListener {
	u := cluster.Simulate(peers, e, e)
	e.env.Upstream, e.env.Neighbors = u, proxy.Neighbors{Directory: u, Edges: u, Membership: u}
	l, peer := proxytest.NewPipeListener(), proxy.Viewer{Addr: netip.MustParseAddrPort("10.0.0.9:1"), Peer: true}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		v := peer
		e.handlers[filled].ServeHTTP(w, req.WithContext(proxy.WithViewer(req.Context(), &v)))
	})}
	go s.Serve(l) //nolint:errcheck // it ends with Close
	e.t.Cleanup(func() { s.Close() })
	return l
}

// isNearOutage reports whether an origin fails during a fetch, or has just recovered.
func (x *trial) isNearOutage(f *fetch) bool {
	p := x.policy
	return p.FailsFor > 0 && f.to >= p.FailsAt && f.from < p.FailsAt+p.FailsFor+recoveryDelay
}

// isUnavailable is like isNearOutage, if no other origin has the stream.
func (x *trial) isUnavailable(f *fetch) bool {
	return x.isNearOutage(f) && (x.policy.FailsEverywhere || x.policy.Holders == 1)
}

// checkPlaylist asserts that a media playlist is complete and current, and has the origins' numbers.
func (x *trial) checkPlaylist(p *play, got *fetch) {
	if got.kind() != variantFile || !got.isServed() {
		return
	}
	s, listed := p.site, got.listing().segments
	isRenumbered := slices.ContainsFunc(listed, func(l listedSegment) bool {
		return l.sequence != numberOf(l.url) || l.discontinuity != s.breaksUpTo(l.sequence)
	})
	if isRenumbered || len(listed) < window {
		x.failf("at %v, %v gets a playlist that no origin has written:\n%s", got.from, p.Addr, got.body)
	}
	age := maxPlaylistAge
	if s.Failure == "frozen" && x.isNearOutage(got) {
		if got.from < p.sessionStart(got)+maxFrozenAge { // only reloads show that a playlist has stalled
			return
		}
		age = maxFrozenAge
	}
	if last := listed[len(listed)-1].sequence; last < s.newest(got.from-age) && !x.isUnavailable(got) {
		x.failf("at %v, %v gets a playlist that ends with %d instead of %d", got.from, p.Addr, last, s.newest(got.from))
	}
}

// checkSegment asserts that a segment is intact. Except in a failover, it must come from the origin of its playlist.
func (x *trial) checkSegment(p *play, got *fetch, plays []*play) {
	if got.kind() != segmentFile || !got.isServed() {
		return
	}
	encoder, _, _ := strings.Cut(got.body, " ")
	if got.body != labelOf(encoder, numberOf(got.req.URL)) || got.size != segmentSize {
		x.failf("at %v, %v gets the wrong media for %s: %.300s", got.from, p.Addr, got.req.URL, got.text)
	}
	isMixed := got.listedBy != "" && got.listedBy != encoder
	if !isMixed || x.isNearOutage(got) || x.mayTakeDenialForLack() {
		return
	}
	if !x.isNearFailback(got, plays) && !x.wasFilledUnlisted(got, plays) {
		x.failf("at %v, %v gets %s from %s, but its playlist from %s", got.from, p.Addr, got.req.URL, encoder,
			got.listedBy)
	}
}

// mayTakeDenialForLack reports whether origins with sessions deny with 404. The fills that the edge tries without a
// viewer's credential then make the origin of its playlist seem to lack a file.
func (x *trial) mayTakeDenialForLack() bool {
	p := x.policy
	isDeniedBy404 := p.Denial == "404" && p.Check != noCheck && p.OnSegments
	return x.mode == filled && isDeniedBy404 && p.Sessions != noSessions
}

// wasFilledUnlisted reports whether a segment outside its manifest's folder was first requested at an edge that had
// served no manifest with it. That edge could not know its stream.
func (x *trial) wasFilledUnlisted(f *fetch, plays []*play) bool {
	if x.mode != filled || !strings.Contains(x.policy.Segment, "/") {
		return false
	}
	isSame := func(l listedSegment) bool { return l.url.Path == f.req.URL.Path }
	first, at, listedAt := f, (*edge)(nil), map[*edge][]time.Duration{}
	for _, p := range plays {
		e := p.site.edgeOf(p.Addr)
		for _, other := range p.fetches {
			if other.req.URL.Path == f.req.URL.Path && other.from <= first.from {
				first, at = other, e
			}
			if other.kind() == variantFile && slices.ContainsFunc(other.listing().segments, isSame) {
				listedAt[e] = append(listedAt[e], other.to)
			}
		}
	}
	return len(listedAt[at]) == 0 || slices.Min(listedAt[at]) > first.from
}

// checkStay asserts that in pass-through, only an outage moves a viewer to another origin, and its end does not. A
// session returns to the origin that has issued it.
func (x *trial) checkStay(p *play) {
	if x.mode != proxied || x.policy.Sessions != noSessions || x.policy.FailsEverywhere {
		return
	}
	last := &fetch{}
	for _, f := range p.fetches {
		if f.listedBy == "" {
			continue
		}
		isInOutage := f.to >= x.policy.FailsAt && last.from < x.policy.FailsAt+x.policy.FailsFor
		hasFailed := isInOutage && last.listedBy == p.site.encoderOf(int(p.site.failing.Load()))
		if cmp.Or(last.listedBy, f.listedBy) != f.listedBy && !hasFailed {
			x.failf("at %v, %v moves from %s to %s", f.from, p.Addr, last.listedBy, f.listedBy)
		}
		last = f
	}
}

// isNearFailback reports whether a viewer's playlist changes its origin after an outage, within a window of a fetch.
// The cache then has segments of both origins.
func (x *trial) isNearFailback(f *fetch, plays []*play) bool {
	if x.mode != filled || x.policy.FailsFor == 0 || f.to < x.policy.FailsAt {
		return false
	}
	return slices.ContainsFunc(plays, func(p *play) bool {
		encoders := map[string]bool{}
		for _, other := range p.fetches {
			if other.listedBy != "" && (other.from-f.from).Abs() < window*segmentDuration {
				encoders[other.listedBy] = true
			}
		}
		return len(encoders) > 1
	})
}

// checkService asserts that a viewer who is served directly is served through the edge.
func (x *trial) checkService(p, direct *play) {
	hasMissedURIs := false // a playlist has failed near an outage, so the viewer may lack its session or token
	for _, got := range p.fetches {
		want := direct.counterpart(got)
		if want == nil || !want.isServed() {
			continue
		}
		if got.req.URL.Path == p.site.entryPath() {
			hasMissedURIs = false
		}
		switch {
		case got.isServed():
		case x.isUnavailable(got), !p.site.admits(want.req, got.to):
			hasMissedURIs = hasMissedURIs || got.kind() != segmentFile
		case hasMissedURIs && !(p.site.hasSession(got.req) && p.site.admits(got.req, got.to)):
		default:
			x.failf("at %v, %v is served directly, but gets %d for %s: %.300s", got.from, p.Addr, got.status,
				got.req.URL, got.text)
		}
	}
}

// checkProtection asserts that a viewer gets no other's credential, and nothing that the origins protect.
func (x *trial) checkProtection(p *play, got *fetch) {
	s := p.site
	for _, other := range x.accounts {
		if other.Secret != "" && other.Secret != p.Secret && strings.Contains(got.text, other.Secret) {
			x.failf("at %v, %v sees %s in %s", got.from, p.Addr, other.Secret, got.req.URL)
		}
	}
	if id := sessionID.FindStringSubmatch(got.text); id != nil && id[1] != p.Addr.String() {
		x.failf("at %v, %v gets the session %s in %s", got.from, p.Addr, id[0], got.req.URL)
	}
	if strings.Contains(got.text, proxy.PlacementHeader) {
		x.failf("at %v, %v sees the name of an origin in %s", got.from, p.Addr, got.req.URL)
	}
	if s.prefetched != "" {
		x.failf("the edge has prefetched %s", s.prefetched)
	}
	if s.misdirected != "" {
		x.failf("the file server has received %s", s.misdirected)
	}
	if !got.isServed() || s.hasSession(got.req) && s.admits(got.req, max(0, got.from-verdictTTL-s.Delay)) {
		return
	}
	hasLifetime := x.mode == filled && x.declared == nil && strings.Contains(s.CacheControl, "max-age")
	switch {
	case hasLifetime && (x.unkeyed || strings.Contains(s.CacheControl, "public")):
	case hasLifetime && s.Check == byAddress && s.AdmitsEdge:
	case x.mode == filled && x.declared == nil && p.ValidUntil > 0 && (x.unkeyed || s.Check == byAddress):
		// The verdict of its check outlasts the run.
	case x.isNearOutage(got) && s.Failure != "frozen" && p.ValidUntil > 0:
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
		for _, got := range play.fetches {
			want := cmp.Or(direct[i].counterpart(got), &fetch{})
			if want.isFailure || got.isFailure {
				failures++
			}
			if !want.isServed() && got.isServed() && got.kind() == segmentFile {
				shared++
			}
		}
	}
	origins := p.servers()
	extraPerFailure := origins + min(origins-1, search.ExtraAttempts)
	extra := x.edges*behind.folders()*(extraPerFolder+3*origins) + failures*extraPerFailure
	extra += viewers * periods * extraPerViewer
	if p.Redirects { // the edge follows them
		extra += shared
	}
	requests, bytes := behind.cost(indexFile, variantFile, segmentFile, keyFile)
	directRequests, directBytes := alone.cost(indexFile, variantFile, segmentFile, keyFile)
	if requests > directRequests+extra {
		x.failf("the origins get %d requests through the edge, and %d directly; %d more are allowed", requests,
			directRequests, extra)
	}
	extra = segmentSize * (x.vainSegments(behind) + viewers*extraSegmentsPerViewer + shared)
	extra += segmentSize * x.segmentsForChecks()
	if bytes > directBytes+extra {
		x.failf("the origins send %d bytes of media through the edge, and %d directly; %d more are allowed",
			bytes, directBytes, extra)
	}
}

// segmentsForChecks returns how many whole segments origins that ignore Range may send in response to checks.
func (x *trial) segmentsForChecks() int {
	if x.mode != filled || !x.policy.IgnoresRange {
		return 0
	}
	return len(x.accounts) * periods * checksPerViewer
}

// vainSegments returns how many segments the edges may fetch in vain for any number of viewers. Prefetch is ahead in
// each rendition that the early or the late viewers leave.
func (x *trial) vainSegments(s *site) int {
	switches := 2 * (steps / switchSteps) * (len(s.renditions()) - 1)
	return x.edges*s.folders()*extraSegmentsPerFolder + switches*holdBack
}

// checkShield asserts that the origins send each segment about once if the stream is public, and that healthy origins
// do so under the option credential.
func (x *trial) checkShield(s *site, plays []*play) {
	extra := len(plays) * extraSegmentsPerViewer
	switch {
	case x.mode == filled && s.isPublic():
		extra = x.vainSegments(s) + x.segmentsForChecks()
	case x.declared == nil, s.FailsFor > 0, s.IgnoresRange, s.CacheControl == "no-store", s.Sessions == wowza:
		return
	case x.edges > 1 && s.CacheControl == "no-cache" && !s.Validators:
		return // the option overrides that only for listed segments, and their owner may not have seen the playlist
	}
	segments := map[string]bool{}
	for _, p := range plays {
		for _, f := range p.fetches {
			if f.isServed() && f.kind() == segmentFile {
				segments[f.req.URL.Path] = true
			}
		}
	}
	_, bytes := s.cost(segmentFile)
	if sent := bytes / segmentSize; sent > len(segments)+extra {
		x.failf("the origins send %d segments, of which %d are different", sent, len(segments))
	}
}

// checkPlaylistShield asserts that healthy origins send a public playlist twice per target duration, once the edge has
// had time to learn that it is the same for all viewers. Each edge also has a viewer checked for each verdictTTL.
func (x *trial) checkPlaylistShield(s *site) {
	if x.mode != filled || !s.isPublic() || s.FailsFor > 0 {
		return
	}
	const from, to = 50 * time.Second, steps * segmentDuration // all viewers play then
	sent := map[string]int{}
	for _, e := range s.history() {
		isCounted := e.at >= from && e.at < to
		if isCounted && kindOf(e.url) == variantFile && e.status == http.StatusOK {
			sent[e.url.Path]++
		}
	}
	for name, n := range sent {
		if limit := 1 + int(2*(to-from)/segmentDuration) + x.edges; n > limit {
			x.failf("the origins send %s %d times in %v, want at most %d", name, n, to-from, limit)
		}
	}
}
