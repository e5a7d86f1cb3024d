package cache

import (
	"bytes"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"weir/cache/internal/check"
	"weir/cache/internal/store"
	"weir/proxy"
	"weir/proxy/policy/verdict"
	"weir/proxy/traffic/httprule"
)

// A guardedOrigin serves a film in two renditions, a clip, and a folder of segments without a manifest.
type guardedOrigin struct {
	webRoot
	cacheControl string
	allows       func(*http.Request) bool // nil allows all
	isDown       atomic.Bool
	delay        atomic.Int64
}

func newGuardedOrigin(cacheControl string, allows func(*http.Request) bool) *guardedOrigin {
	o := &guardedOrigin{cacheControl: cacheControl, allows: allows}
	o.put("/film/master.m3u8",
		"#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nlow/i.m3u8\n#EXT-X-STREAM-INF:BANDWIDTH=2\nhigh/i.m3u8\n")
	for _, dir := range []string{"/film/low/", "/film/high/", "/other/"} {
		o.put(dir+"i.m3u8", numberedPlaylist(0, "#EXT-X-PLAYLIST-TYPE:VOD\n")+endList)
	}
	for _, dir := range []string{"/film/low/", "/film/high/", "/other/", "/unlisted/"} {
		for n := range 4 {
			name := fmt.Sprintf("%s%d.ts", dir, n)
			o.put(name, name)
		}
	}
	o.put("/clip.mp4", "/clip.mp4")
	pass(24 * time.Hour) // files that have just been written may be growing
	return o
}

func (o *guardedOrigin) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	proxy.Sleep(req.Context(), time.Duration(o.delay.Load()))
	switch {
	case o.isDown.Load():
		http.Error(w, "down", http.StatusBadGateway)
	case o.allows != nil && !o.allows(req):
		http.Error(w, "refused", http.StatusForbidden)
	default:
		if o.cacheControl != "" {
			w.Header().Set("Cache-Control", o.cacheControl)
		}
		o.webRoot.ServeHTTP(w, req)
	}
}

func isFrom(req *http.Request, viewer int) bool {
	return req.Header.Get("X-Forwarded-For") == viewerAddr(viewer)
}

// expectFile requests a file of a guardedOrigin, and waits for the work that this starts in the background.
func (r *testCache) expectFile(viewer int, path string, headers ...string) testResponse {
	r.t.Helper()
	got := r.getAs(viewer, path, headers...)
	name, _, _ := strings.Cut(path, "?")
	r.expect(got, 200, name, "")
	synctest.Wait()
	return got
}

// playRendition requests the playlist and the segments in dir.
func (r *testCache) playRendition(viewer int, dir string) {
	r.t.Helper()
	r.expect(r.getAs(viewer, dir+"i.m3u8"), 200, "*", "")
	for n := range 4 {
		r.expectFile(viewer, fmt.Sprintf("%s%d.ts", dir, n))
	}
}

func (r *testCache) checksFor(viewer int) (n int) {
	for _, req := range r.origin.checks() {
		if isFrom(req, viewer) {
			n++
		}
	}
	return n
}

func TestOriginJudgesEachViewer(t *testing.T) {
	t.Parallel()
	for _, denied := range []struct{ header, value, query string }{
		{header: "X-Forwarded-For", value: viewerAddr(9)},
		{header: "Referer", value: "https://other.example/"},
		{header: "User-Agent", value: "Ripper"},
		{header: "Cookie", value: "session=banned"},
		{header: "X-Device", value: "banned"},
		{query: "?token=expired"},
	} {
		for _, cacheControl := range []string{"", "no-cache", "public, max-age=0"} {
			inBubble(t, func(t bubble) {
				o := newGuardedOrigin(cacheControl, func(req *http.Request) bool {
					if denied.query != "" {
						return "?"+req.URL.RawQuery != denied.query
					}
					return req.Header.Get(denied.header) != denied.value
				})
				r := startCache(t, o.ServeHTTP, noPrefetch)
				viewer, headers := 1, []string{denied.header, denied.value} // the address of an accepted one
				if denied.header == "X-Forwarded-For" {
					viewer, headers = 9, nil
				} else if denied.query != "" {
					headers = nil
				}
				for range 2 {
					r.playRendition(1, "/film/low/")
					r.expectFile(1, "/clip.mp4")
					for _, path := range []string{"/film/low/i.m3u8", "/film/low/2.ts", "/clip.mp4"} {
						r.expect(r.getAs(viewer, path+denied.query, headers...), 403, "refused\n", "")
					}
				}
			})
		}
	}
}

func TestCrowdCostsOneCheckForEachViewerAndScope(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, newGuardedOrigin("", nil).ServeHTTP, noPrefetch)
		r.playRendition(1, "/film/low/")
		for viewer := 2; viewer < 20; viewer++ {
			r.playRendition(viewer, "/film/low/")
			if n := r.checksFor(viewer); n != 2 {
				t.Errorf("%d checks for viewer %d, want those of the playlist and the rendition", n, viewer)
			}
		}
		r.expectOriginRequests("", 5)
		for _, req := range r.origin.checks() {
			if strings.HasSuffix(req.URL.Path, ".ts") && req.Header.Get("Range") != "bytes=0-0" {
				t.Errorf("the check of %s has the range %q", req.URL, req.Header.Get("Range"))
			}
		}
		r.expect(r.getAs(2, "/film/low/1.ts"), 200, "*", "; verdict=30; check=300")
	})
}

func TestPermission(t *testing.T) {
	t.Parallel()
	exceptEdge := func(req *http.Request) bool { return req.Header["X-Forwarded-For"] != nil }
	for name, c := range map[string]struct {
		cacheControl, rule, query string
		allows                    func(*http.Request) bool
		isPermitted               bool
	}{
		"lifetime":                  {cacheControl: "max-age=600", isPermitted: true},
		"lifetime and tracking":     {cacheControl: "max-age=600", query: "?utm_source=a", isPermitted: true},
		"lifetime and a session":    {cacheControl: "max-age=600", query: "?session=a"},
		"lifetime for viewers only": {cacheControl: "public, max-age=600", allows: exceptEdge},
		"no lifetime":               {cacheControl: "public"},
		"public":                    {rule: "/#public", query: "?session=a", isPermitted: true},
		"ttl":                       {rule: "/#ttl=1h", isPermitted: true},
		"public for viewers only":   {rule: "/#public", allows: exceptEdge},
		"public elsewhere":          {rule: "/other/#public"},
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, newGuardedOrigin(c.cacheControl, c.allows).ServeHTTP, noPrefetch)
			if c.rule != "" {
				r.setRules(c.rule)
			}
			for viewer := 1; viewer <= 3; viewer++ {
				r.expectFile(viewer, "/clip.mp4"+c.query)
			}
			got := r.expectFile(4, "/clip.mp4"+c.query)
			r.expect(got, 200, "*", "; hit")
			if n := r.checksFor(4); (n == 0) != c.isPermitted {
				t.Errorf("%s: %d checks for the fourth viewer", name, n)
			}
			isPrivate := strings.Contains(got.Header.Get("Cache-Control"), "private")
			if isPrivate != (c.allows != nil) {
				t.Errorf("%s: Cache-Control is %q", name, got.Header.Get("Cache-Control"))
			}
		})
	}
}

// A list of stations has no end tag, and so counts as live.
func TestUnchangedManifestKeepsItsPermission(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		o := newGuardedOrigin("max-age=600", nil)
		o.put("/radio.m3u", "http://radio.example/jazz\n")
		pass(time.Hour)
		r := startCache(t, o.ServeHTTP, noPrefetch)
		for viewer := 1; viewer <= 3; viewer++ {
			r.expect(r.getAs(viewer, "/radio.m3u"), 200, "*", "")
		}
		pass(time.Hour)
		got := r.getAs(4, "/radio.m3u")
		r.expect(got, 200, "*", "fwd-status=304")
		if status := got.Header.Get("Cache-Status"); strings.Contains(status, "; check=") {
			t.Errorf("the viewer has waited for a check: %s", status)
		}
	})
}

// A lifetime is no permission at an origin that trusts only the edge's network.
func TestOriginThatServesOnlyTheEdge(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		o := newGuardedOrigin("max-age=600", func(req *http.Request) bool { return req.Header["X-Forwarded-For"] == nil })
		r := startCache(t, o.ServeHTTP, noPrefetch)
		for viewer := 1; viewer <= 3; viewer++ {
			r.expect(r.getAs(viewer, "/clip.mp4"), 403, "refused\n", "")
		}
	})
}

func TestViewerGetsTheContentThatTheOriginHasForIt(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			body := "channel " + req.URL.Query().Get("sid")
			if isFrom(req, 7) {
				body = "the subscriber's film"
			}
			w.Header().Set("Etag", fmt.Sprintf("%q", body))
			http.ServeContent(w, req, "", time.Time{}, strings.NewReader(body))
		}, noPrefetch)
		for range 3 {
			r.expect(r.getAs(1, "/tv.mp4?sid=1"), 200, "channel 1", "")
			r.expect(r.getAs(1, "/tv.mp4?sid=2"), 200, "channel 2", "")
			r.expect(r.getAs(2, "/tv.mp4"), 200, "channel ", "")
			r.expect(r.getAs(7, "/tv.mp4"), 200, "the subscriber's film", "")
		}
	})
}

func TestWithdrawnFileEndsWithinTheTTLOfItsScope(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		o := newGuardedOrigin("", nil)
		r := startCache(t, o.ServeHTTP, noPrefetch)
		r.expectFile(1, "/clip.mp4")
		r.expectFile(2, "/clip.mp4")
		o.files.Delete("/clip.mp4")
		r.expect(r.getAs(3, "/clip.mp4"), 404, "*", "")
		pass(verdict.TTL)
		r.expect(r.getAs(1, "/clip.mp4"), 404, "*", "")
		r.expect(r.getAs(2, "/clip.mp4"), 404, "*", "")
	})
}

func TestMediaLinkThatWorksOnce(t *testing.T) {
	t.Parallel()
	for _, headers := range [][]string{nil, {"Range", "bytes=0-"}, {"Cookie", "a=b"}, {"Referer", "https://a.example/"}} {
		for _, target := range []string{"/clip.mp4?token=once", "/clip.mp4?session=once", "/clip.mp4"} {
			inBubble(t, func(t bubble) {
				var uses atomic.Int32
				o := newGuardedOrigin("", func(req *http.Request) bool {
					return uses.Add(1) == 1 && isFrom(req, 1) && req.RequestURI == target
				})
				r := startCache(t, o.ServeHTTP, noPrefetch)
				if got := r.getAs(1, target, headers...); got.body != "/clip.mp4" {
					t.Errorf("%s with %q: the viewer got %s", target, headers, got.Status)
				}
				synctest.Wait()
				if n := uses.Load(); n != 1 {
					t.Errorf("%s with %q: %d origin requests", target, headers, n)
				}
				r.expect(r.getAs(2, target, headers...), 403, "refused\n", "")
			})
		}
	}
}

// On a busy edge, the leader of an own fill may start to read only after the next viewer's fill has replaced its copy.
func TestOwnCopyOutlastsItsReplacementBriefly(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("media"), noPrefetch)
		r.getAs(1, "/1.ts?token=one")
		own := r.store.table.variants("/1.ts")[0]
		r.getAs(2, "/1.ts?token=two")
		if slices.Contains(r.store.table.variants("/1.ts"), own) {
			t.Fatal("the own copy has not been replaced")
		}
		var body strings.Builder
		if err := own.CopyTo(t.Context(), &body); err != nil || body.String() != "media" {
			t.Errorf("the own copy has %q: %v", &body, err)
		}
		pass(store.OrphanTimeout)
		synctest.Wait()
		if own.CopyTo(t.Context(), &body) == nil {
			t.Error("the own copy stays")
		}
	})
}

func TestSnapshotIsKeptForASecond(t *testing.T) {
	t.Parallel()
	for path, isKept := range map[string]bool{"/latest.mp4": false, "/1.ts": true, "/seg1.ts": true} {
		inBubble(t, func(t bubble) {
			var body atomic.Value
			body.Store("first")
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				serveText(body.Load().(string))(w, req)
			}, noPrefetch)
			r.expect(r.get(path), 200, "first", "")
			body.Store("later")
			r.expect(r.get(path), 200, "first", "; hit")
			pass(2 * time.Second)
			r.expect(r.get(path), 200, map[bool]string{true: "first", false: "later"}[isKept], "")
		})
	}
}

func TestRenewalsDelayNoViewerAndEndARevokedOne(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		var isRevoked atomic.Bool
		o := newGuardedOrigin("", func(req *http.Request) bool { return !isRevoked.Load() || !isFrom(req, 2) })
		r := startCache(t, o.ServeHTTP, noPrefetch)
		r.playRendition(1, "/film/low/")
		r.playRendition(2, "/film/low/")
		o.delay.Store(int64(3 * time.Second))
		play := func(viewer int) int {
			began := time.Now()
			status := r.getAs(viewer, "/film/low/1.ts").StatusCode
			if waited := time.Since(began); status == 200 && waited > 0 {
				t.Fatalf("viewer %d has waited %v", viewer, waited)
			}
			return status
		}
		for began := time.Now(); time.Since(began) < 3*check.ViewerTTL; pass(4 * time.Second) {
			if play(1) != 200 || play(2) != 200 {
				t.Fatalf("a viewer is refused after %v", time.Since(began))
			}
		}
		if n, most := len(r.origin.checks()), 80; n > most {
			t.Errorf("%d checks in 15 minutes, want at most %d", n, most)
		}
		isRevoked.Store(true)
		for began := time.Now(); play(1) == 200 && play(2) == 200; pass(4 * time.Second) {
			if time.Since(began) > check.ViewerTTL {
				t.Fatal("the revoked viewer still plays")
			}
		}
		r.expectFile(1, "/film/low/1.ts")
	})
}

func TestAcceptedViewerPlaysThroughAnOutage(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*guardedOrigin){
		"error": func(o *guardedOrigin) { o.isDown.Store(true) },
		"hang":  func(o *guardedOrigin) { o.delay.Store(int64(time.Hour)) },
	} {
		inBubble(t, func(t bubble) {
			o := newGuardedOrigin("", nil)
			r := startCache(t, o.ServeHTTP, noPrefetch)
			r.getAs(1, "/film/master.m3u8")
			for _, dir := range []string{"/film/low/", "/film/high/", "/other/"} {
				r.playRendition(1, dir)
			}
			r.expectFile(1, "/unlisted/0.ts")
			r.expectFile(1, "/unlisted/1.ts")
			r.playRendition(2, "/film/low/")
			r.expectFile(2, "/unlisted/0.ts")
			fail(o)
			r.expect(r.getAs(3, "/film/low/1.ts"), 503, "*", "")
			r.expect(r.getAs(2, "/other/1.ts"), 503, "*", "")
			began := time.Now()
			for ; time.Since(began) < verdict.Grace && !t.Failed(); pass(4 * time.Second) {
				r.expectFile(2, "/film/low/1.ts")
				r.expectFile(2, "/film/high/2.ts")
				r.expectFile(2, "/unlisted/1.ts")
			}
			pass(check.ViewerTTL)
			if got := r.getAs(2, "/film/low/1.ts"); got.StatusCode != 503 {
				t.Errorf("%s: %s after %v", name, got.Status, time.Since(began))
			}
		})
	}
}

func TestChecksInFlightAreBounded(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		o := newGuardedOrigin("", nil)
		r := startCache(t, o.ServeHTTP, noPrefetch)
		r.playRendition(1, "/film/low/")
		r.getAs(1, "/other/i.m3u8")
		before := len(r.origin.checks())
		o.delay.Store(int64(time.Second))
		var crowd sync.WaitGroup
		expectInFlight := func(want int) {
			t.Helper()
			synctest.Wait()
			if n := len(r.origin.checks()) - before; n != want {
				t.Errorf("%d checks in flight, want %d", n, want)
			}
		}
		for i := range 100 {
			crowd.Go(func() { r.expect(r.getAs(2, "/film/low/1.ts", "Cookie", fmt.Sprint("id=", i)), 200, "*", "") })
		}
		expectInFlight(check.MaxPerClient)
		for i := range 200 {
			crowd.Go(func() { r.expect(r.getAs(10+i, "/film/low/1.ts"), 200, "*", "") })
		}
		expectInFlight(check.MaxPerPool)
		crowd.Go(func() { r.getAs(1, "/other/1.ts") })
		synctest.Wait()
		r.expectOriginRequests("/other/1.ts", 1) // a fill does not wait for them
		crowd.Wait()
	})
}

func TestFastPathNeedsTheSameVerdict(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, newGuardedOrigin("", nil).ServeHTTP, noPrefetch)
		r.expectFile(1, "/clip.mp4")
		r.expectFile(2, "/clip.mp4", "User-Agent", "VLC", "Referer", "https://a.example/", "X-Device", "tv")
		isHit := func(change func(*proxy.FastRequest)) bool {
			p := &proxy.FastRequest{
				Host: "edge", Path: "/clip.mp4", Referer: "https://a.example/",
				Viewer:        &proxy.Viewer{Addr: netip.MustParseAddrPort(viewerAddr(2) + ":1"), UserAgent: "VLC"},
				CustomHeaders: uint64(httprule.CustomHeadersOf(http.Header{"X-Device": {"tv"}})),
			}
			change(p)
			a := r.Hit(p)
			if a != nil {
				a.Done(0)
			}
			return a != nil
		}
		if !isHit(func(*proxy.FastRequest) {}) {
			t.Error("the accepted viewer gets no hit")
		}
		for name, change := range map[string]func(*proxy.FastRequest){
			"address":    func(p *proxy.FastRequest) { p.Viewer.Addr = netip.MustParseAddrPort(viewerAddr(3) + ":1") },
			"User-Agent": func(p *proxy.FastRequest) { p.Viewer.UserAgent = "Ripper" },
			"Referer":    func(p *proxy.FastRequest) { p.Referer = "" },
			"cookie":     func(p *proxy.FastRequest) { p.Viewer.Cookie = "session=a" },
			"query":      func(p *proxy.FastRequest) { p.Query = "session=a" },
			"X-Device":   func(p *proxy.FastRequest) { p.CustomHeaders = 0 },
		} {
			if isHit(change) {
				t.Errorf("a request with another %s gets a hit", name)
			}
		}
		pass(verdict.TTL)
		if isHit(func(*proxy.FastRequest) {}) {
			t.Error("a hit without a recent acceptance of anyone")
		}
	})
}

func TestImportedVerdictsSpareTheChecks(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		o := newGuardedOrigin("", nil)
		old, next := startCache(t, o.ServeHTTP, noPrefetch), startCache(t, o.ServeHTTP, noPrefetch)
		old.playRendition(1, "/film/low/")
		var state bytes.Buffer
		if err := old.ExportVerdicts(&state); err != nil {
			t.Fatal(err)
		}
		cut := bytes.NewReader(state.Bytes()[:state.Len()/2])
		if startCache(t, o.ServeHTTP).ImportVerdicts(cut) == nil {
			t.Error("no error for half of the verdicts")
		}
		if err := next.ImportVerdicts(&state); err != nil {
			t.Fatal(err)
		}
		next.playRendition(2, "/film/low/")
		o.isDown.Store(true)
		next.expectFile(1, "/film/low/1.ts")
		next.expect(next.getAs(3, "/film/low/1.ts"), 503, "*", "")
	})
}

func TestRetryRepeatsLostCheckOnce(t *testing.T) {
	t.Parallel()
	for lost, want := range map[int32]int{1: 200, 10: 503} {
		inBubble(t, func(t bubble) {
			var checks atomic.Int32
			r := startCache(t, newGuardedOrigin("", func(req *http.Request) bool {
				if isFrom(req, 2) && checks.Add(1) <= lost {
					<-req.Context().Done()
				}
				return true
			}).ServeHTTP, noPrefetch)
			r.expectFile(1, "/clip.mp4")
			r.expect(r.getAs(2, "/clip.mp4"), 503, "*", "")
			for range 3 {
				r.expect(r.getAs(2, "/clip.mp4"), want, "*", "")
			}
			if n := checks.Load(); n != 2 {
				t.Errorf("%d checks if %d are lost, want 2", n, lost)
			}
		})
	}
}

// A lower tier's anonymous fill has an address at this edge, but is no viewer's request.
func TestFillOfLowerTierPermitsNothing(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		o := newGuardedOrigin("max-age=600", func(req *http.Request) bool { return !isFrom(req, 9) })
		r := startCache(t, o.ServeHTTP, noPrefetch)
		r.expectFile(1, "/clip.mp4", "Via", "1.1 weir-lower")
		r.expect(r.getAs(9, "/clip.mp4"), 403, "refused\n", "")
	})
}

func TestReplicasWithOwnDatesShareOneCopy(t *testing.T) {
	t.Parallel()
	for name, modified := range map[string]func(turn int) time.Time{
		"three replicas":       func(turn int) time.Time { return time.Unix(9e8+int64(turn%3), 0) },
		"four replicas":        func(turn int) time.Time { return time.Unix(9e8+int64(turn%4), 0) },
		"time of the response": func(int) time.Time { return time.Now() },
	} {
		inBubble(t, func(t bubble) {
			var turn atomic.Int32
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
				http.ServeContent(w, req, "", modified(int(turn.Add(1))), strings.NewReader(req.URL.Path))
			}, noPrefetch)
			for viewer := 1; viewer < 20; viewer++ {
				r.expectFile(viewer, "/1.ts")
				pass(time.Second)
			}
			if n := len(r.origin.requests("/1.ts")); n != 1 {
				t.Errorf("%s: the origin has sent the file %d times", name, n)
			}
		})
	}
}

func TestCheckOfUnchangedManifestHasNoBody(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		var bodies atomic.Int32
		text := numberedPlaylist(0, "#EXT-X-PLAYLIST-TYPE:VOD\n") + endList
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header["If-None-Match"] == nil {
				bodies.Add(1)
			}
			own := text + strings.Repeat("#region\n", len(req.Header["X-Region"]))
			w.Header().Set("Etag", fmt.Sprintf(`"%d"`, len(own)))
			http.ServeContent(w, req, "", time.Time{}, strings.NewReader(own))
		}, noPrefetch)
		for viewer := 1; viewer < 20; viewer++ {
			r.expect(r.getAs(viewer, "/i.m3u8"), 200, text, "")
		}
		if n := bodies.Load(); n != 1 {
			t.Errorf("the origin has sent the playlist %d times", n)
		}
		r.expect(r.getAs(20, "/i.m3u8", "X-Region", "b"), 200, text+"#region\n", "")
	})
}

func TestFillsComeBeforeChecksAtRateLimit(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		o, limit := newGuardedOrigin("", nil), rate.NewLimiter(10, 20)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if !limit.Allow() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			o.ServeHTTP(w, req)
		}, noPrefetch)
		r.expect(r.getAs(1, "/film/low/i.m3u8"), 200, "*", "")
		r.expectFile(2, "/film/low/0.ts")
		r.expectFile(1, "/film/low/0.ts")
		for n := 1; n < 4; n++ {
			var crowd sync.WaitGroup
			for viewer := range 50 {
				crowd.Go(func() { r.getAs(50*n+viewer, "/film/low/0.ts") })
			}
			crowd.Wait()
			r.expectFile(1, fmt.Sprintf("/film/low/%d.ts", n))
			pass(time.Second)
		}
	})
}

func TestCrowdWaitsForItsTurnAtDistantOrigin(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		o := newGuardedOrigin("", nil)
		r := startCache(t, o.ServeHTTP, noPrefetch)
		r.expectFile(1, "/clip.mp4")
		o.delay.Store(int64(2 * time.Second))
		var crowd sync.WaitGroup
		for n := range 4 * check.MaxPerPool {
			crowd.Go(func() { r.expect(r.getAs(2+n%200, "/clip.mp4", "User-Agent", fmt.Sprint(n)), 200, "/clip.mp4", "") })
		}
		crowd.Wait()
	})
}

func TestCookieOfLoadBalancerMakesNoNewViewer(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, newGuardedOrigin("", nil).ServeHTTP, noPrefetch)
		r.expectFile(1, "/clip.mp4")
		for n := range 5 {
			r.expectFile(2, "/clip.mp4", "Cookie", fmt.Sprintf("AWSALB=%d; AWSALBCORS=%[1]d", n))
		}
		if n := r.checksFor(2); n != 1 {
			t.Errorf("%d checks", n)
		}
	})
}
