package searchtest

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/server/cluster"
)

// This file models origins that falter without failing, for TestEdgeDoesNoHarm.

const (
	playerTimeout = 10 * time.Second // without a byte, after which hls.js retries
	playerTries   = 3
	// extraWait is how much longer a viewer may wait through an edge than the fault can make it wait directly.
	extraWait    = 2 * time.Second
	checkTimeout = 5 * time.Second

	movieSize   = 3<<20 + 12345 // four slices
	movies      = 3
	viewerSpeed = 1 << 20 // bytes per second
	liveFor     = 70 * time.Second
)

// A fault is what happens to the origin in use.
type fault string

const (
	noFault     fault = "none"
	lostRequest fault = "lost request" // one request is never answered
	hiccup      fault = "hiccup"       // all requests wait for its end
)

// A mishap compares two runs of viewers who play a live stream or download movies.
type mishap struct {
	t *testing.T
	mishapPlan
}

type mishapPlan struct {
	Mode            mode
	Edges, Replicas int
	HasOneAddress   bool // a round-robin balancer is in front of the replicas
	Joins           []time.Duration

	IsLive      bool
	SpareEndsAt time.Duration // when the encoder of the last replica stops; 0 if it does not
	IsWeak      bool          // the ETags of the movies
	HaveOwnTags bool          // each replica has other validators, and other bytes

	Fault   fault
	FaultAt time.Duration // it hits the next replica that gets a request, unless that has ended
	Lasts   time.Duration // for a hiccup
}

func drawMishap(t *testing.T, seed uint64) *mishap {
	r := rand.New(rand.NewPCG(seed, 3))
	p := mishapPlan{
		Mode: pick(r, filled, filled, filled, proxied), Edges: 1, Replicas: pick(r, 1, 2, 2, 2, 3), IsLive: seed%2 == 0,
		HasOneAddress: r.IntN(3) == 0, IsWeak: r.IntN(2) == 0, HaveOwnTags: r.IntN(4) > 0,
		Fault:   pick(r, noFault, lostRequest, lostRequest, hiccup, hiccup),
		FaultAt: time.Duration(r.IntN(8000)) * time.Millisecond, Lasts: pick(r, 3*time.Second, 8*time.Second),
	}
	if p.Mode == filled {
		p.Edges = pick(r, 1, 1, 3)
	}
	for range 2 + r.IntN(5) {
		p.Joins = append(p.Joins, time.Duration(r.IntN(4000))*time.Millisecond)
	}
	if p.IsLive {
		p.FaultAt += 30 * time.Second
	}
	hasSpare := p.IsLive && p.Replicas > 1 && !p.HasOneAddress
	if hasSpare && r.IntN(4) > 0 {
		p.SpareEndsAt = time.Duration(8+r.IntN(10)) * time.Second
	}
	return &mishap{t, p}
}

func (x *mishap) run() {
	alone := x.newReplicas()
	for _, got := range x.runAudience(alone, alone.direct) {
		if got.problem != "" {
			x.t.Fatalf("the model is wrong: directly, %s: %s\n%+v", got.path, got.problem, x.mishapPlan)
		}
	}
	behind := x.newReplicas()
	edges := x.startEdges(behind)
	defer close(behind.done)
	close(alone.done)
	throughEdge := func(w http.ResponseWriter, req *http.Request, viewer int) {
		addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{198, 51, 100, byte(viewer + 1)}), 1)
		v := &proxy.Viewer{Addr: addr, Protocol: "http", Method: req.Method, Path: req.URL.Path}
		edges[viewer%len(edges)].handlers[x.Mode].ServeHTTP(w, req.WithContext(proxy.WithViewer(req.Context(), v)))
	}
	allowedWait := x.directWait() + extraWait
	for _, got := range x.runAudience(behind, throughEdge) {
		if got.problem == "" && got.wait > allowedWait {
			got.problem = fmt.Sprintf("a wait of %v, and directly at most %v", got.wait, x.directWait())
		}
		isExcused := got.problem == cutShort && x.hasSlowVersionKnownOnlyToTheOwner()
		if got.problem != "" && !isExcused {
			x.t.Fatalf("at %v, viewer %d gets for %s: %s\n%+v", got.at, got.viewer, got.path, got.problem, x.mishapPlan)
		}
	}
}

// hasSlowVersionKnownOnlyToTheOwner reports whether an edge may have to search for its version of a movie while the
// origin with that version is silent. It cannot tell that from a replaced file beside a hung mirror, and so is
// known to be worse than a direct connection.
func (p mishapPlan) hasSlowVersionKnownOnlyToTheOwner() bool {
	hasVersions := !p.IsLive && p.HaveOwnTags && p.Replicas > 1 && !p.HasOneAddress
	return p.Edges > 1 && hasVersions && p.Fault == hiccup
}

// directWait returns how long the fault makes a viewer wait whose own request it hits.
func (p mishapPlan) directWait() time.Duration {
	return map[fault]time.Duration{lostRequest: playerTimeout, hiccup: p.Lasts}[p.Fault]
}

func (x *mishap) startEdges(s *replicas) (edges []*edge) {
	origins := newServers(x.Replicas)
	if x.HasOneAddress {
		origins = origins[:1]
	}
	for n, o := range origins {
		o.handler = func(w http.ResponseWriter, req *http.Request) { s.serve(context.Background(), w, req, n) }
	}
	peers := cluster.Simulation{Edges: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}[:x.Edges]}
	listeners := map[string]*proxytest.PipeListener{}
	peers.Dial = func(_ context.Context, _, addr string) (net.Conn, error) { return listeners[addr].Dial() }
	for _, peers.Self = range peers.Edges {
		e := newEdge(x.t, origins, nil)
		if x.Edges > 1 {
			listeners[peers.Self+":80"] = e.join(peers)
		}
		edges = append(edges, e)
	}
	for _, e := range edges {
		e.start()
	}
	return edges
}

// replicas are the origins during one run.
type replicas struct {
	*mishap
	began time.Time
	done  chan struct{} // ends a lost request
	turn  atomic.Int32  // of the round-robin balancer

	mu     sync.Mutex
	victim int // the replica that the fault has hit, or -1
	hitAt  time.Duration
}

func (x *mishap) newReplicas() *replicas {
	return &replicas{mishap: x, began: time.Now(), done: make(chan struct{}), victim: -1}
}

func (s *replicas) elapsed() time.Duration { return time.Since(s.began) }

// direct answers a request of a viewer who knows an origin whose encoder runs.
func (s *replicas) direct(w http.ResponseWriter, req *http.Request, _ int) {
	time.Sleep(roundTrip)
	s.serve(req.Context(), w, req, 0)
}

func (s *replicas) hasEnded(n int) bool {
	return s.SpareEndsAt > 0 && n == s.Replicas-1 && s.elapsed() >= s.SpareEndsAt
}

// delayAt returns how long the n-th replica waits before it answers a request that arrives now.
func (s *replicas) delayAt(n int) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	isFirst := s.victim < 0 && s.elapsed() >= s.FaultAt && !s.hasEnded(n)
	if isFirst {
		s.victim, s.hitAt = n, s.elapsed()
	}
	switch {
	case s.Fault == lostRequest && isFirst:
		return time.Hour
	case s.Fault == hiccup && n == s.victim:
		return max(0, s.hitAt+s.Lasts-s.elapsed())
	}
	return 0
}

func (s *replicas) serve(ctx context.Context, w http.ResponseWriter, req *http.Request, n int) {
	if s.HasOneAddress {
		n = int(s.turn.Add(1)) % s.Replicas
	}
	delay := s.delayAt(n)
	if *isTraced {
		s.t.Logf("%v replica %d: %s %s for %q, after %v", s.elapsed(), n, req.URL, req.Header.Get("Range"),
			req.Header.Get("X-Forwarded-For"), delay)
	}
	select {
	case <-time.After(delay):
	case <-s.done:
		return
	case <-ctx.Done():
		return
	}
	w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
	switch path.Ext(req.URL.Path) {
	case ".m3u8":
		s.servePlaylist(w, req, n)
	case ".ts":
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Content-Type", "video/mp2t")
		fmt.Fprint(w, req.URL.Path)
	default:
		s.serveMovie(w, req, n)
	}
}

func (s *replicas) servePlaylist(w http.ResponseWriter, req *http.Request, n int) {
	at, end := s.elapsed(), ""
	if s.hasEnded(n) {
		at, end = s.SpareEndsAt, "#EXT-X-ENDLIST\n"
	}
	at = at.Truncate(segmentDuration)
	first := int(at / segmentDuration)
	text := fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
	for i := range window {
		text += fmt.Sprintf("#EXTINF:2,\n%d.ts\n", first+i)
	}
	w.Header().Set("Cache-Control", "max-age=1")
	http.ServeContent(w, req, req.URL.Path, s.began.Add(at), strings.NewReader(text+end))
}

// movieVersions has a version of all movies for each replica. Its number is each of its bytes.
var movieVersions = sync.OnceValue(func() (all [3][]byte) {
	for n := range all {
		all[n] = bytes.Repeat([]byte{byte(n)}, movieSize)
	}
	return all
})

func (s *replicas) serveMovie(w http.ResponseWriter, req *http.Request, n int) {
	if !s.HaveOwnTags {
		n = 0
	}
	etag := fmt.Sprintf(`"copy-%d"`, n)
	if s.IsWeak {
		etag = "W/" + etag
	}
	w.Header().Set("Etag", etag)
	w.Header().Set("Cache-Control", "max-age=600")
	w.Header().Set("Content-Type", "video/mp4")
	modified := time.Date(1990, time.May, 1+n, 0, 0, 0, 0, time.UTC)
	http.ServeContent(w, req, "", modified, bytes.NewReader(movieVersions()[n]))
}

// A serveFunc answers the request of the viewer with the given number.
type serveFunc func(w http.ResponseWriter, req *http.Request, viewer int)

// A transfer is what a viewer gets for a URL, with its retries.
type transfer struct {
	viewer   int
	path     string
	at, wait time.Duration // wait is the time without data
	problem  string
}

// runAudience returns the transfers of all viewers.
func (x *mishap) runAudience(s *replicas, serve serveFunc) (all []transfer) {
	var viewers sync.WaitGroup
	var mu sync.Mutex
	for viewer, joins := range x.Joins {
		get := func(path string, check func([]byte) string) []byte {
			got := transfer{viewer: viewer, path: path, at: s.elapsed()}
			body := got.run(serve)
			if got.problem == "" {
				got.problem = check(body)
			}
			if *isTraced {
				x.t.Logf("%v %+v", s.elapsed(), got)
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, got)
			return body
		}
		viewers.Go(func() {
			time.Sleep(joins)
			if x.IsLive {
				s.watch(get)
				return
			}
			for n := range movies {
				get(fmt.Sprintf("/movies/%c.mp4", 'a'+(viewer+n)%movies), checkMovie)
			}
		})
	}
	viewers.Wait()
	return all
}

// watch reloads the playlist, and fetches its last segment.
func (s *replicas) watch(get func(path string, check func([]byte) string) []byte) {
	for s.elapsed() < liveFor {
		next := time.After(segmentDuration)
		lines := strings.Fields(string(get("/live/index.m3u8", checkLive)))
		if len(lines) == 0 || !strings.HasSuffix(lines[len(lines)-1], ".ts") {
			return
		}
		segment := "/live/" + lines[len(lines)-1]
		get(segment, func(body []byte) string {
			if string(body) != segment {
				return fmt.Sprintf("the body %.100q", body)
			}
			return ""
		})
		<-next
	}
}

func checkLive(playlist []byte) string {
	if bytes.Contains(playlist, []byte("#EXT-X-ENDLIST")) {
		return "the end of a broadcast that goes on"
	}
	return ""
}

const cutShort = "a body that is cut short"

func checkMovie(body []byte) string {
	if len(body) > 0 && !bytes.HasPrefix(movieVersions()[body[0]], body) {
		return "a mix of versions"
	}
	if len(body) != movieSize {
		return cutShort
	}
	return ""
}

// run returns the body. Like a player, it tries again only after a timeout, or after the 503 that a newcomer to a movie
// gets while the origin leaves its check unanswered.
func (got *transfer) run(serve serveFunc) []byte {
	for range playerTries {
		ctx, cancel := context.WithCancel(context.Background())
		w := &playerWriter{ResponseRecorder: httptest.NewRecorder(), timeout: time.AfterFunc(playerTimeout, cancel)}
		began := time.Now()
		w.serve(serve, httptest.NewRequestWithContext(ctx, http.MethodGet, got.path, nil), got.viewer)
		got.wait += time.Since(began) - w.reading
		isInTime := ctx.Err() == nil
		w.timeout.Stop()
		cancel()
		lacksVerdict := w.Code == http.StatusServiceUnavailable && time.Since(began) >= checkTimeout
		if isInTime && !(lacksVerdict && path.Ext(got.path) == ".mp4") {
			if w.Code != http.StatusOK {
				got.problem = fmt.Sprint("status ", w.Code)
			}
			return w.Body.Bytes()
		}
	}
	got.problem = "only timeouts"
	return nil
}

// A playerWriter reads a response at viewerSpeed.
type playerWriter struct {
	*httptest.ResponseRecorder
	timeout *time.Timer
	reading time.Duration
}

func (w *playerWriter) serve(serve serveFunc, req *http.Request, viewer int) {
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint
			panic(p)
		}
	}()
	serve(w, req, viewer)
}

func (w *playerWriter) Write(b []byte) (int, error) {
	d := time.Duration(len(b)) * time.Second / viewerSpeed
	w.timeout.Reset(d + playerTimeout)
	w.reading += d
	time.Sleep(d)
	return w.ResponseRecorder.Write(b)
}
