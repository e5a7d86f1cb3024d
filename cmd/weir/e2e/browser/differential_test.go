//go:build e2e && linux

package browser

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/playlist"
	"weir/proxy/proxytest"
)

var allPairs = flag.Bool("allpairs", false, "run TestDifferential with every pair of origin and player")

var quickPairs = []string{"ffmpeg-hls+ffmpeg", "nginx-rtmp+ffmpeg"}

// A player and an origin that work together also work with an edge between them. Each pair plays three broadcasts under
// one name: the first stops cleanly, the second crashes, and the third follows that crash.
func TestDifferential(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	for _, originName := range slices.Sorted(maps.Keys(liveOrigins)) {
		for _, player := range framePlayers {
			name := originName + "+" + player.name
			canPlay := player.hasDASH || !strings.HasSuffix(originName, "dash")
			isSelected := *allPairs || slices.Contains(quickPairs, name)
			if !canPlay || !isSelected {
				continue
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				p := newPair(t, liveOrigins[originName](t), player)
				p.compareAbsence(t)
				for i, phase := range []string{"start", "after a stop", "after a crash"} {
					if !t.Run(phase, func(t *testing.T) { p.compareBroadcast(t, i+1, i == 1) }) {
						return
					}
				}
			})
		}
	}
}

// A pair is an origin and a player, with the routes between them. The first route is the direct one.
type pair struct {
	origin liveOrigin
	player framePlayer
	routes []*viewerRoute
}

// A viewerRoute leads viewers to the origin, and counts the requests that arrive there.
type viewerRoute struct {
	name string
	urls []string // a base URL for each viewer

	mu        sync.Mutex
	requests  int
	isStopped bool           // requests no longer grows
	fetches   map[string]int // of each segment's body
	latest    string         // of those segments

	loadedAt       map[string]time.Time // of each manifest
	reloadInterval time.Duration        // the longest between two requests for one

	log proxytest.TailBuffer
}

func newPair(t *testing.T, origin liveOrigin, player framePlayer) *pair {
	p := &pair{origin: origin, player: player}
	add := func(name string, start func(origin string) []string) {
		r := &viewerRoute{name: name}
		r.takeCounts()
		r.urls = start(r.startCounter(t, origin.addr))
		p.routes = append(p.routes, r)
	}
	edge := func(flags ...string) string {
		return "http://" + harness.StartNode(t, append(flags, "-http=127.0.0.1:0")...).Front.HTTPAddr().String()
	}
	add("direct", func(origin string) []string { return []string{origin} })
	add("cache", func(origin string) []string { return slices.Repeat([]string{edge("-origin", origin)}, 2) })
	add("pass-through", func(origin string) []string { return []string{edge("-mode=passthrough", "-origin", origin)} })
	add("cluster", func(origin string) []string {
		edges := harness.StartFleet(t, 2, "-origin", origin).Edges
		return []string{edges[0].HTTP, edges[1].HTTP}
	})
	return p
}

// startCounter returns the URL at which the route reaches the origin.
func (r *viewerRoute) startCounter(t *testing.T, origin string) string {
	relay := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: origin})
	relay.ErrorLog = log.New(io.Discard, "", 0) // players are killed in mid-request
	relay.ModifyResponse = func(res *http.Response) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		path := res.Request.URL.Path
		if res.Request.Method != http.MethodGet || path == "/" {
			return nil
		}
		if !r.isStopped {
			r.requests++
		}
		fmt.Fprintln(&r.log, time.Now().Format("04:05.000"), res.Request.URL.RequestURI(), res.StatusCode)
		if playlist.Of(path).IsManifest() {
			r.reloadInterval = max(r.reloadInterval, time.Since(cmp.Or(r.loadedAt[path], time.Now())))
			r.loadedAt[path] = time.Now()
		}
		isCORSProbe := res.Request.Header.Get("Range") == "bytes=0-0"
		if res.StatusCode/100 == 2 && !playlist.Of(path).IsManifest() && !isCORSProbe {
			r.fetches[path]++
			r.latest = path
		}
		return nil
	}
	server := httptest.NewServer(relay)
	t.Cleanup(func() {
		server.Config.Close()
		if t.Failed() {
			t.Logf("requests of the route %s:\n%s", r.name, &r.log)
		}
	})
	return server.URL
}

// takeCounts returns the counts since its last call.
func (r *viewerRoute) takeCounts() (requests int, fetches map[string]int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	requests, fetches = r.requests, r.fetches
	r.requests, r.isStopped, r.fetches = 0, false, map[string]int{}
	r.reloadInterval, r.loadedAt = 0, map[string]time.Time{}
	return requests, fetches
}

func (r *viewerRoute) stopRequestCount() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isStopped = true
}

// framesPerReload returns how many new frames one reload of a manifest has brought at most.
func (r *viewerRoute) framesPerReload() frameID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return frameID(r.reloadInterval * frameRate / time.Second)
}

// compareAbsence requests the stream before it exists, as an early viewer does.
func (p *pair) compareAbsence(t *testing.T) {
	var codes []int
	for _, r := range p.routes {
		for _, base := range r.urls {
			code, _, err := harness.Loopback(t).Get(base + p.origin.manifest)
			proxytest.Must(t, err)
			codes = append(codes, code)
		}
	}
	if slices.Min(codes) != slices.Max(codes) {
		t.Errorf("before the start, the routes respond with %v", codes)
	}
}

const (
	// leadFrames is how long a broadcast runs before its players start, and liveFrames how far past the live position
	// of that moment they must play before it ends.
	leadFrames, liveFrames = 6 * frameRate, 2 * frameRate
	// quietPeriod is how long the direct player shows nothing new before its last frame counts as the end. If the
	// machine pauses for that long, the other players only have less to reach.
	quietPeriod = 3 * time.Second
)

func (p *pair) compareBroadcast(t *testing.T, number int, crashes bool) {
	b := p.origin.broadcast(t, number)
	proxytest.WaitFor(t, "the origin has a manifest", func() bool {
		code, _, _ := harness.Loopback(t).Get("http://" + p.origin.addr + p.origin.manifest)
		return code == http.StatusOK
	})
	start := b.position() + leadFrames
	proxytest.WaitFor(t, "the broadcast runs", func() bool { return b.position() >= start })
	var screens []*screen
	for _, r := range p.routes {
		r.takeCounts()
		for _, base := range r.urls {
			screens = append(screens, &screen{route: r.name, url: base + p.origin.manifest})
		}
	}
	defer func() {
		for _, s := range screens {
			t.Log(s)
		}
	}()
	p.player.play(t, screens)
	waitForFrame(t, screens, newFrameID(number, b.position()+liveFrames))
	// At the end of a DASH stream, ffmpeg polls without a pause, so the count would only show how fast it has run.
	if p.player.name == "ffmpeg" && strings.HasSuffix(p.origin.manifest, ".mpd") {
		for _, r := range p.routes {
			r.stopRequestCount()
		}
	}
	b.end(crashes)
	direct := screens[0]
	proxytest.WaitFor(t, "the direct player comes to rest", func() bool { return direct.idleTime() > quietPeriod })
	last := direct.last() - p.player.droppedFrames()
	if p.player.holdsLastReload && !direct.hasEnded.Load() {
		last -= p.routes[0].framesPerReload()
		p.waitForLastSegment(t)
	}
	waitForFrame(t, screens, last)
	for _, s := range screens[1:] {
		if err := compareFrames(s.shown(), direct.shown(), p.player.droppedFrames()); err != nil {
			t.Errorf("%s: %v", s.route, err)
		}
		if direct.hasEnded.Load() && !crashes {
			proxytest.WaitFor(t, s.route+" ends like the direct player", s.hasEnded.Load)
		}
	}
	p.compareRequests(t)
}

// waitForLastSegment waits until every route has fetched the last segment of the direct one.
func (p *pair) waitForLastSegment(t *testing.T) {
	direct := p.routes[0]
	direct.mu.Lock()
	last := direct.latest
	direct.mu.Unlock()
	for _, r := range p.routes[1:] {
		proxytest.WaitFor(t, r.name+" fetches "+last, func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.fetches[last] > 0
		})
	}
}

func waitForFrame(t *testing.T, screens []*screen, id frameID) {
	t.Helper()
	for _, s := range screens {
		proxytest.WaitFor(t, fmt.Sprint(s.route, " reaches ", id), func() bool {
			return s.last() >= id || s.hasEnded.Load()
		})
		if s.last() < id {
			t.Fatalf("%s has ended before %v", s.route, id)
		}
	}
}

// droppedFrames returns how many successive frames the player may leave out by itself. An edge can lose only whole
// segments, each of which has at least a GOP. The direct player's own drops are no measure: it may have none while
// another player on the same machine has six. ffmpeg drops nothing, and checks every frame of each origin.
func (p framePlayer) droppedFrames() frameID {
	if p.keepsTime {
		return gopFrames - 1
	}
	return 0
}

// compareFrames returns an error if got starts in an older broadcast than direct, or has a jump that direct lacks.
// Dropped frames are no jump, nor is hls.js's seek to the live edge within its first GOP.
func compareFrames(got, direct []frameID, dropped frameID) error {
	if got[0].broadcast() < direct[0].broadcast() {
		return fmt.Errorf("the player starts at %v", got[0])
	}
	isNear := func(a, b frameID) bool { return max(a-b, b-a) <= dropped }
	isDrop := func(j jump) bool { return j.To > j.From && isNear(j.From+1, j.To) }
	expected := slices.DeleteFunc(jumpsIn(direct), isDrop)
	for _, j := range slices.DeleteFunc(jumpsIn(got), isDrop) {
		isSeek := isNear(got[0], j.From) && isNear(j.From+1, j.To)
		isSame := func(d jump) bool {
			return isNear(d.From, j.From) && isNear(d.To, j.To) && (d.To > d.From) == (j.To > j.From)
		}
		if !isSeek && !slices.ContainsFunc(expected, isSame) {
			return fmt.Errorf("the player jumps from %v to %v", j.From, j.To)
		}
	}
	return nil
}

func (p *pair) compareRequests(t *testing.T) {
	direct, _ := p.routes[0].takeCounts()
	for _, r := range p.routes[1:] {
		requests, fetches := r.takeCounts()
		t.Logf("%s: %d requests for %d viewers; direct: %d for one", r.name, requests, len(r.urls), direct)
		if *harness.Strict && requests > direct*len(r.urls)*3/2 { // players poll by the clock
			t.Errorf("%s multiplies the requests", r.name)
		}
		maps.DeleteFunc(fetches, func(_ string, n int) bool { return n == 1 })
		// On a busy machine, an edge bypasses a peer that responds late.
		mustShare := r.name == "cache" || r.name == "cluster" && *harness.Strict
		if mustShare && len(fetches) > 0 {
			t.Errorf("%s has fetched segments more than once: %v", r.name, fetches)
		}
	}
}
