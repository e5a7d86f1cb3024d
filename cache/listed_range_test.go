package cache

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/purge"
	"weir/proxy"
)

// rangeSize is the size of each range of a singleFileOrigin.
const rangeSize = 1000

// A singleFileOrigin is a live packager that appends an init segment and then segments to /v/all.mp4. Any other path is
// its manifest.
type singleFileOrigin struct {
	manifest            func(segments, run int) string
	segments, run, sent atomic.Int64
	checks              atomic.Int64
}

func (o *singleFileOrigin) body() (s string) {
	for n := range o.segments.Load() + 1 {
		s += strings.Repeat(fmt.Sprintf("%d/%02d ", o.run.Load(), n), rangeSize/5)
	}
	return s
}

func (o *singleFileOrigin) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	w.Header().Set("Etag", fmt.Sprintf(`"%d-%d"`, o.run.Load(), o.segments.Load()))
	if req.URL.Path != "/v/all.mp4" {
		text := o.manifest(int(o.segments.Load()), int(o.run.Load()))
		http.ServeContent(w, req, "", time.Time{}, strings.NewReader(text))
		return
	}
	sent := &o.sent
	if req.Header.Get("Range") == "bytes=0-0" {
		sent = &o.checks
	}
	http.ServeContent(w, req, "a.mp4", time.Time{}, meteredReader{strings.NewReader(o.body()), sent})
}

type meteredReader struct {
	*strings.Reader
	total *atomic.Int64
}

func (r meteredReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.total.Add(int64(n))
	return n, err
}

// advance sets the number of segments, and reloads the manifest before live.SizeTTL has passed.
func (o *singleFileOrigin) advance(r *testCache, segments int) {
	o.segments.Store(int64(segments))
	time.Sleep(playlistExpiry)
	r.get("/v/manifest")
}

func (o *singleFileOrigin) expectRange(r *testCache, n int, status string) testResponse {
	r.t.Helper()
	from, to := n*rangeSize, (n+1)*rangeSize
	got := r.get("/v/all.mp4", "Range", byteRange(from, to))
	r.expect(got, 206, o.body()[from:to], status)
	if h := got.Header.Get("Content-Range"); !strings.HasPrefix(h, fmt.Sprintf("bytes %d-%d/", from, to-1)) {
		r.t.Errorf("range %d has Content-Range %q", n, h)
	}
	return got
}

// layout returns a manifest in which RUN is the run of the packager, and {N} the number of each segment.
func layout(head, first, next string) func(segments, run int) string {
	return func(segments, run int) string {
		text := strings.ReplaceAll(head, "RUN", fmt.Sprint(run)) + first
		for n := 2; n <= segments; n++ {
			text += strings.ReplaceAll(next, "{N}", fmt.Sprint(n))
		}
		return text
	}
}

const (
	rangedHead    = "#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-MAP:URI=\"all.mp4\",BYTERANGE=\"1000@0\"\n"
	rangedSegment = "#EXTINF:1,\n#EXT-X-BYTERANGE:1000%s\nall.mp4\n"
	rangedPart    = "#EXT-X-PART:DURATION=0.2,URI=\"all.mp4\",BYTERANGE=\"1000%s\"\n"
)

var layouts = map[string]func(segments, run int) string{
	"segments": layout(rangedHead, fmt.Sprintf(rangedSegment, "@1000"), fmt.Sprintf(rangedSegment, "@{N}000")),
	"implicit offsets, and higher numbers after a restart": layout(rangedHead+"#EXT-X-MEDIA-SEQUENCE:RUN00\n",
		fmt.Sprintf(rangedSegment, "@1000"), fmt.Sprintf(rangedSegment, "")),
	"parts": layout(rangedHead, fmt.Sprintf(rangedPart, "@1000"), fmt.Sprintf(rangedPart, "")),
	"DASH": layout(`<MPD type="dynamic" minimumUpdatePeriod="PT1S" availabilityStartTime="199RUN-01-01T00:00:00Z">`+
		`<Period><Representation><BaseURL>all.mp4</BaseURL><SegmentList><Initialization range="0-999"/>`,
		`<SegmentURL mediaRange="1000-1999"/>`, `<SegmentURL mediaRange="{N}000-{N}999"/>`),
}

// follow plays two broadcasts at the given edges, and checks that the origin sends each byte once.
func (o *singleFileOrigin) follow(t bubble, edges ...*testCache) {
	for range 2 {
		for n := 1; n <= 4; n++ {
			for _, r := range edges {
				o.advance(r, n)
				for _, k := range []int{0, n, n, n - 1} {
					o.expectRange(r, k, "")
				}
			}
		}
		if sent := o.sent.Swap(0); sent != 5*rangeSize {
			t.Errorf("the origin sent %d bytes of a file of %d", sent, 5*rangeSize)
		}
		if checks := o.checks.Swap(0); checks > 2 {
			t.Errorf("%d checks of one viewer", checks)
		}
		o.run.Add(1)
		time.Sleep(4 * time.Second)
	}
}

func TestListedRangesAreFetchedOnce(t *testing.T) {
	for name, manifest := range layouts {
		t.Run(name, func(t *testing.T) {
			forEachPlayer(t, func(t bubble) {
				o := &singleFileOrigin{manifest: manifest}
				o.follow(t, startCache(t, o.ServeHTTP))
			})
		})
	}
}

// Listed ranges come from the owner of their manifest.
func TestListedRangesThroughPeer(t *testing.T) {
	for _, manifest := range layouts {
		inBubble(t, func(t bubble) {
			t.player = &players[0]
			o, k := &singleFileOrigin{manifest: manifest}, &keyRecorder{}
			owner := startCache(t, o.ServeHTTP)
			owner.env.Peers = &fakeOwner{proxy.Alone, []string{"cache:/v/manifest"}}
			record := func(u proxy.Upstream) proxy.Upstream { k.Upstream = u; return k }
			o.follow(t, startCacheWith(t, record, owner.servePeer).withoutViewer(), owner)
			for _, key := range k.take() {
				if key != "cache:/v/manifest" {
					t.Errorf("a fill went to the owner of %q", key)
				}
			}
		})
	}
}

func (r *testCache) servePeer(w http.ResponseWriter, req *http.Request) {
	r.ServeHTTP(w, req.WithContext(proxy.WithViewer(req.Context(), &proxy.Viewer{Peer: true})))
}

// Listed ranges are served from upstreams that return other bytes than were requested.
func TestListedRangesFromOddUpstreams(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &singleFileOrigin{manifest: layouts["segments"]}
		unaware := startCache(t, o.ServeHTTP) // like an older edge, it trusts the file's size
		ignoresRange := func(w http.ResponseWriter, req *http.Request) { serveText(o.body())(w, req) }
		capsRange := func(w http.ResponseWriter, req *http.Request) {
			var from int
			fmt.Sscanf(req.Header.Get("Range"), "bytes=%d-", &from)
			req.Header.Set("Range", byteRange(from, from+rangeSize/2))
			o.ServeHTTP(w, req)
		}
		for _, serve := range []http.HandlerFunc{unaware.servePeer, ignoresRange, capsRange} {
			mux := http.NewServeMux()
			mux.Handle("/v/manifest", o)
			mux.Handle("/v/all.mp4", serve)
			r := startCache(t, mux.ServeHTTP)
			for n := 1; n <= 4; n++ {
				o.advance(r, n)
				o.expectRange(r, n, "")
			}
		}
	})
}

func startSingleFile(t bubble) (*singleFileOrigin, *testCache) {
	o := &singleFileOrigin{manifest: layouts["segments"]}
	r := startCache(t, o.ServeHTTP)
	o.advance(r, 1)
	return o, r
}

func TestUnlistedRangesDoNotFloodOrigin(t *testing.T) {
	inBubble(t, func(t bubble) {
		o, r := startSingleFile(t)
		for n := range 50 {
			for _, from := range []int{(100 - n) << 20, 2 * rangeSize, 3*rangeSize + n} {
				r.expect(r.get("/v/all.mp4", "Range", byteRange(from, from+rangeSize+n)), 416, "*", "")
			}
		}
		r.expectOriginRequests("/v/all.mp4", 2) // one may be a preload hint
		o.advance(r, 3)
		o.expectRange(r, 2, "stored")
		o.expectRange(r, 3, "stored")
	})
}

// A copy of the whole file, as from weir warm, serves the ranges that it has, and hides no later ones.
func TestListedRangesBesideWholeFile(t *testing.T) {
	inBubble(t, func(t bubble) {
		o, r := startSingleFile(t)
		r.get("/v/all.mp4")
		o.expectRange(r, 1, "; hit")
		o.advance(r, 2)
		r.expect(r.get("/v/all.mp4", "Range", "bytes=1500-2499"), 206, o.body()[1500:2500], "")
		for n := 3; n <= 4; n++ {
			o.advance(r, n)
			r.expect(r.get("/v/all.mp4", "Range", "bytes=3000-"), 206, o.body()[3000:], "")
			r.expect(r.get("/v/all.mp4"), 200, o.body(), "")
		}
		o.manifest = func(n, run int) string { return layouts["segments"](n, run) + endList }
		o.advance(r, 5)
		o.expectRange(r, 5, "")
	})
}

func TestListedRangeFollowsHTTP(t *testing.T) {
	inBubble(t, func(t bubble) {
		o, r := startSingleFile(t)
		etag := o.expectRange(r, 1, "stored").Header.Get("Etag")
		if etag != `W/"0-1"` {
			t.Errorf("ETag %s, want a weak one", etag)
		}
		r.expect(r.get("/v/all.mp4", "Range", "bytes=1000-1999", "If-None-Match", etag), 304, "", "; hit")
		time.Sleep(2 * time.Minute)
		o.expectRange(r, 1, "fwd-status=304")
		time.Sleep(time.Second)
		r.purge(purge.Order{URL: "/v/all.mp4"})
		o.expectRange(r, 1, "stored")
		r.do("PUT", "/v/all.mp4")
		o.expectRange(r, 1, "stored")
		r.expect(r.get("/v/all.mp4", "Range", "bytes=1000-1999", "If-Range", `"x"`), 200, o.body(), "")
	})
}

// Requests for a preload hint share one request, which the origin holds until the part exists.
func TestPreloadHintRange(t *testing.T) {
	for _, hint := range []string{"bytes=2000-", "bytes=2000-2999", "bytes=2000-9007199254740991"} {
		inBubble(t, func(t bubble) {
			o := &singleFileOrigin{manifest: layouts["parts"]}
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if req.Header.Get("Range") == hint {
					time.Sleep(200 * time.Millisecond)
					o.segments.Store(2)
				}
				o.ServeHTTP(w, req)
			})
			o.advance(r, 1)
			var wg sync.WaitGroup
			for range 5 {
				wg.Go(func() {
					got := r.get("/v/all.mp4", "Range", hint)
					r.expect(got, 206, o.body()[2000:], "")
				})
			}
			wg.Wait()
			r.expectOriginRequests("/v/all.mp4", 1)
		})
	}
}

// A request for a listed range does not get the 416 of a fill that began before the range existed.
func TestListedRangeOvertakesFill(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &singleFileOrigin{manifest: layouts["segments"]}
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			o.ServeHTTP(w, req)
			if req.Header["Range"] != nil {
				time.Sleep(700 * time.Millisecond) // before the response is flushed
			}
		})
		o.advance(r, 1)
		var wg sync.WaitGroup
		wg.Go(func() { r.get("/v/all.mp4", "Range", "bytes=2000-2999") })
		synctest.Wait()
		o.advance(r, 2)
		o.expectRange(r, 2, "")
		wg.Wait()
	})
}

// Other sizes reveal a restart, even if the new broadcast has caught up with the old one.
func TestOtherRangesRevealRestart(t *testing.T) {
	for _, name := range []string{"segments", "parts", "DASH"} {
		inBubble(t, func(t bubble) {
			o := &singleFileOrigin{manifest: layouts[name]}
			r := startCache(t, o.ServeHTTP)
			o.advance(r, 1)
			o.expectRange(r, 0, "stored")
			o.run.Add(1)
			longer := strings.NewReplacer("1000@1000", "1500@1000", "1000-1999", "1000-2499")
			o.manifest = func(int, int) string { return longer.Replace(layouts[name](1, 0)) }
			o.advance(r, 2)
			o.expectRange(r, 0, "stored")
		})
	}
}
