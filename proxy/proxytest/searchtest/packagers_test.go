package searchtest

import (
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

// This file models origins that package one feed independently, for TestEdgeDoesNoHarm.

const (
	packagedFor = 60 * time.Second
	// maxFailoverWait is for a segment: three target durations make a stall, and playlists are cached and reloaded.
	maxFailoverWait = 5*segmentDuration + time.Second
	gossipInterval  = 500 * time.Millisecond
)

// A packaging is a stream with separate audio, whose packager in use fails.
type packaging struct {
	t *testing.T
	packagingPlan
	began   time.Time
	origins []*server
	victim  atomic.Int32 // the origin that has last served the video before the failure

	mu       sync.Mutex
	contents map[string]string // by URL
}

type packagingPlan struct {
	Mode        mode
	Balance     string
	Edges       int
	Firsts      []int // the number of each origin's first segment; all the same for replicas
	Renditions  [2]string
	SkipsMain   bool // the players were started before the edges
	HasDates    bool
	HasLifetime bool
	Failure     string // "down", "frozen", "ended" or "audio" for one that loses only that
	FailsAt     time.Duration
	Joins       []time.Duration
}

func drawPackaging(t *testing.T, seed uint64) *packaging {
	r := rand.New(rand.NewPCG(seed, 5))
	p := packagingPlan{
		Mode: pick(r, filled, filled, proxied), Balance: pick(r, "p2c", "hash"), Edges: pick(r, 1, 3),
		Renditions: pick(r, [2]string{"video/index", "audio/index"}, [2]string{"0/index", "1/index"},
			[2]string{"video", "audio"}, [2]string{"front/i", "speech/i"}),
		HasDates: r.IntN(2) == 0, HasLifetime: r.IntN(2) == 0, Failure: pick(r, "down", "frozen", "ended", "audio"),
		FailsAt: time.Duration(15000+r.IntN(10000)) * time.Millisecond,
		Firsts:  pick(r, []int{400, 400}, []int{400, 415}, []int{400, 700}, []int{400, 415, 700}),
	}
	p.SkipsMain = r.IntN(3) == 0 && p.Renditions[0] != "front/i"
	r.Shuffle(len(p.Firsts), func(i, j int) { p.Firsts[i], p.Firsts[j] = p.Firsts[j], p.Firsts[i] })
	for range 2 + r.IntN(4) {
		latest := pick(r, 4000, 4000, 40000)
		if p.Failure == "ended" { // to an edge that has not seen it live, it is a recording
			latest = 4000
		}
		p.Joins = append(p.Joins, time.Duration(r.IntN(latest))*time.Millisecond)
	}
	return &packaging{t: t, packagingPlan: p, contents: map[string]string{}}
}

func (x *packaging) errorf(format string, args ...any) {
	x.t.Helper()
	x.t.Errorf("at %v, %s\n%+v", time.Since(x.began), fmt.Sprintf(format, args...), x.packagingPlan)
}

func (x *packaging) hasReplicas() bool { return x.Firsts[0] == x.Firsts[1] }

func (x *packaging) run() {
	x.began, x.origins = time.Now(), newServers(len(x.Firsts))
	for n, o := range x.origins {
		o.handler = func(w http.ResponseWriter, req *http.Request) { x.serve(w, req, n) }
	}
	edges := x.startEdges()
	var viewers sync.WaitGroup
	for viewer, joins := range x.Joins {
		viewers.Go(func() {
			time.Sleep(joins)
			x.watch(edges[viewer%len(edges)], netip.AddrFrom4([4]byte{198, 51, 100, byte(viewer + 1)}))
		})
	}
	if x.Failure == "down" {
		time.AfterFunc(x.FailsAt, func() { x.origins[x.victim.Load()].setDown(true) })
	}
	for time.Since(x.began) < packagedFor {
		time.Sleep(gossipInterval)
		for _, from := range edges {
			for _, to := range edges {
				to.PlaylistOffsets().Merge(from.PlaylistOffsets().All())
			}
		}
	}
	viewers.Wait()
	time.Sleep(verdictTTL) // for prefetches to end
}

func (x *packaging) startEdges() (edges []*edge) {
	peers := cluster.Simulation{Edges: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}[:x.Edges]}
	listeners := map[string]*proxytest.PipeListener{}
	peers.Dial = func(_ context.Context, _, addr string) (net.Conn, error) { return listeners[addr].Dial() }
	for _, peers.Self = range peers.Edges {
		e := newEdge(x.t, x.origins, nil, "-origin.balance="+x.Balance)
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

// serve answers like nginx for the files of ffmpeg. A segment has its encoder, its rendition and its time as its body.
func (x *packaging) serve(w http.ResponseWriter, req *http.Request, n int) {
	name, at, end := strings.TrimPrefix(req.URL.Path, "/live/tv/"), time.Since(x.began), ""
	isAudio := strings.HasPrefix(name, x.Renditions[1])
	if at < x.FailsAt && name == x.Renditions[0]+".m3u8" {
		x.victim.Store(int32(n))
	}
	hasFailed := at >= x.FailsAt && n == int(x.victim.Load())
	if hasFailed && (x.Failure != "audio" || isAudio) {
		at, end = x.FailsAt, map[string]string{"ended": "#EXT-X-ENDLIST\n"}[x.Failure]
	}
	if *isTraced {
		x.t.Logf("%v origin %d: %s %s", time.Since(x.began), n, req.URL, req.Header.Get("X-Forwarded-For"))
	}
	count, text := int(at/segmentDuration), ""
	switch number := numberOf(req.URL); {
	case name == "main.m3u8":
		text = fmt.Sprintf("#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"a\",URI=\"%s.m3u8\"\n"+
			"#EXT-X-STREAM-INF:BANDWIDTH=1,AUDIO=\"a\"\n%s.m3u8\n", x.Renditions[1], x.Renditions[0])
	case hasFailed && x.Failure == "audio" && isAudio && path.Ext(name) == ".m3u8":
	case path.Ext(name) == ".m3u8":
		text = x.playlist(path.Base(strings.TrimSuffix(name, ".m3u8")), n, count) + end
	case number <= x.Firsts[n]+count:
		text, count = fmt.Sprint(x.Firsts[n], " ", isAudio, " ", number-x.Firsts[n]), number-x.Firsts[n]
		w.Header().Set("Content-Type", "video/mp2t")
	}
	if text == "" {
		http.NotFound(w, req)
		return
	}
	if x.HasLifetime {
		w.Header().Set("Cache-Control", map[bool]string{true: "max-age=600", false: "max-age=1"}[path.Ext(name) == ".ts"])
	}
	w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
	w.Header().Set("Etag", fmt.Sprintf(`"%d-%d"`, count, len(text)))
	http.ServeContent(w, req, name, x.began.Add(time.Duration(count)*segmentDuration), strings.NewReader(text))
}

func (x *packaging) playlist(name string, origin, count int) string {
	text := fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", x.Firsts[origin]+count-window+1)
	for n := count - window + 1; n <= count; n++ {
		if x.HasDates {
			start := x.began.Add(time.Duration(n-1) * segmentDuration)
			text += "#EXT-X-PROGRAM-DATE-TIME:" + start.UTC().Format(time.RFC3339) + "\n"
		}
		text += fmt.Sprintf("#EXTINF:2,\n%s%d.ts\n", name, x.Firsts[origin]+n)
	}
	return text
}

// A playedRendition is what a viewer has got of one playlist.
type playedRendition struct {
	next     int
	gotAt    time.Time
	encoders map[int]string // by discontinuity sequence number
}

// watch plays both renditions from their last segment on. Between two discontinuities, they must have one encoder.
func (x *packaging) watch(e *edge, from netip.Addr) {
	get := func(target string) *fetch {
		req, w := httptest.NewRequest(http.MethodGet, target, nil), httptest.NewRecorder()
		v := &proxy.Viewer{Addr: netip.AddrPortFrom(from, 1), Protocol: "http", Method: req.Method, Path: req.URL.Path}
		e.handlers[x.Mode].ServeHTTP(w, req.WithContext(proxy.WithViewer(req.Context(), v)))
		if *isTraced {
			x.t.Logf("%v %v: %d for %s: %q %s", time.Since(x.began), from, w.Code, target, w.Body, w.Header()["Cache-Status"])
		}
		return &fetch{req: req, status: w.Code, body: w.Body.String()}
	}
	if !x.SkipsMain {
		get("/live/tv/main.m3u8")
	}
	encoders := map[int]string{}
	played := [2]playedRendition{{encoders: encoders}, {encoders: encoders}}
	// An edge learns only from this viewer's request for the audio that the origin of its video lacks that.
	if x.Failure == "audio" && time.Since(x.began) >= x.FailsAt {
		for range 3 {
			get("/live/tv/" + x.Renditions[0] + ".m3u8")
			get("/live/tv/" + x.Renditions[1] + ".m3u8")
			time.Sleep(segmentDuration)
		}
	}
	for time.Since(x.began) < packagedFor && !x.t.Failed() {
		next := time.After(segmentDuration / 2)
		for i, name := range x.Renditions {
			x.reload(&played[i], get("/live/tv/"+name+".m3u8"), get)
		}
		<-next
	}
}

func (x *packaging) reload(p *playedRendition, playlist *fetch, get func(target string) *fetch) {
	listed := playlist.listing().segments
	if !playlist.isServed() || len(listed) == 0 || strings.Contains(playlist.body, "ENDLIST") {
		x.errorf("%s is %d %q", playlist.req.URL, playlist.status, playlist.body)
		return
	}
	first, last := listed[0].sequence, listed[len(listed)-1].sequence
	if p.next == 0 {
		p.next, p.gotAt = last, time.Now()
	}
	if first > p.next || last+1 < p.next || time.Since(p.gotAt) > maxFailoverWait {
		x.errorf("a player that needs %d since %v gets\n%s", p.next, p.gotAt.Sub(x.began), playlist.body)
		return
	}
	for _, s := range listed[p.next-first:] {
		p.next, p.gotAt = p.next+1, time.Now()
		got := get(s.url.String())
		if !got.isServed() && x.Failure == "down" && !x.hasReplicas() && s.discontinuity == 0 {
			continue // no other origin has it
		}
		encoder, _, _ := strings.Cut(got.body, " ")
		if known := p.encoders[s.discontinuity]; !got.isServed() || (known != "" && known != encoder) {
			x.errorf("%s is %d %q, but plays with the encoder %s", s.url, got.status, got.body, known)
		}
		p.encoders[s.discontinuity] = encoder
		x.checkSegment(s, got.body)
	}
}

func (x *packaging) checkSegment(s listedSegment, body string) {
	if s.discontinuity > 1 || (s.discontinuity > 0 && x.hasReplicas()) {
		x.errorf("%s follows %d discontinuities", s.url, s.discontinuity)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if known := x.contents[s.url.String()]; known != "" && known != body && x.Mode == filled {
		x.errorf("%s is %q, and was %q", s.url, body, known)
	}
	x.contents[s.url.String()] = body
}
