package origin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/policy/search"
)

// statusOrigin returns an origin that responds to paths under /live/ with code, or not at all if code is 0.
func statusOrigin(t testing.TB, code int) *liveOrigin {
	t.Helper()
	o := newLiveOrigin(t, 1)
	o.hook = func(w http.ResponseWriter, _ *http.Request) bool {
		if code == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(code)
		fmt.Fprint(w, code)
		return true
	}
	return o
}

func TestMissingIsLookedForElsewhere(t *testing.T) {
	f := func(method, name string, want int, asked []int64, codes ...int) {
		t.Helper()
		var origins []*liveOrigin
		for _, code := range codes {
			origins = append(origins, statusOrigin(t, code))
		}
		b := newLiveBalancer(t, origins...)
		dir := dirPreferring(t, b, 0)
		code, body := fetchText(t, b, method, dir+"/"+name)
		if code != want || method != "HEAD" && body != fmt.Sprint(want) {
			t.Errorf("%s %s %v: %d %q, want %d", method, name, codes, code, body, want)
		}
		var got []int64
		for _, o := range origins {
			got = append(got, o.asked.Load())
		}
		if !slices.Equal(got, asked) {
			t.Errorf("%s %s %v: asked %v, want %v", method, name, codes, got, asked)
		}
		if failed := failureCounts(b); failed[0] != 0 {
			t.Errorf("%s %s %v: %v failed", method, name, codes, failed)
		}
		wantSessionsReleased(t, b)
	}
	f("GET", "seg1.ts", 200, []int64{1, 1}, 404, 200)
	f("GET", "seg1.ts", 200, []int64{1, 1}, 410, 200)
	f("HEAD", "seg1.ts", 200, []int64{1, 1}, 404, 200)
	f("GET", "seg1.ts", 206, []int64{1, 1}, 404, 206)
	f("GET", "index.m3u8", 200, []int64{1, 1}, 404, 200)
	f("GET", "index.mpd", 200, []int64{1, 1}, 404, 200)
	f("GET", "seg1.ts", 404, []int64{1, 1}, 404, 410)
	f("GET", "seg1.ts", 410, []int64{1, 1}, 410, 404)
	f("GET", "seg1.ts", 404, []int64{1, 1}, 404, 403)
	f("GET", "seg1.ts", 404, []int64{1, 1}, 404, 503)
	f("GET", "movie.mp4", 404, []int64{1}, 404)
	f("GET", "seg1.ts", 403, []int64{1, 0}, 403, 200)
	f("POST", "seg1.ts", 404, []int64{1, 0}, 404, 200)
	f("GET", "seg1.ts", 404, []int64{1}, 404)
}

// A missing file is requested once from each origin, and a failure there does not replace the 404.
func TestMissingAtManyOrigins(t *testing.T) {
	one, two, three := statusOrigin(t, 404), statusOrigin(t, 404), statusOrigin(t, 404)
	b := newLiveBalancer(t, one, two, three)
	if code, _ := fetchText(t, b, "GET", "/live/seg1.ts"); code != 404 {
		t.Errorf("code = %d", code)
	}
	if n := one.asked.Load() + two.asked.Load() + three.asked.Load(); n != 3 {
		t.Errorf("%d origins were tried, want 3", n)
	}
	one, two = statusOrigin(t, 404), statusOrigin(t, 0)
	b = newLiveBalancer(t, one, two)
	dir := dirPreferring(t, b, 0)
	if code, body := fetchText(t, b, "GET", dir+"/seg1.ts"); code != 404 || body != "404" {
		t.Errorf("%d %q, want 404", code, body)
	}
}

// The search budget keeps requests for nonexistent files from doubling the load.
func TestMissingRetriesAreBudgeted(t *testing.T) {
	const storm = 300
	f := func(dir string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
			defer closeIdle(b)
			var asked atomic.Int64
			servePipes(b, func(addr string, r *http.Request) (string, time.Duration) {
				asked.Add(1)
				if r.URL.Path == "/live/index.m3u8" || strings.HasSuffix(r.URL.Path, "/seg7.ts") && addr == "b:80" {
					return livePlaylist(1, 6), 0
				}
				return "404 Not Found", 0
			})
			fetchText(t, b, "GET", "/live/index.m3u8")
			asked.Store(0)
			for i := range storm {
				name := fmt.Sprintf("%s/invented%d.ts", strings.ReplaceAll(dir, "N", fmt.Sprint(i)), i)
				if code, _ := fetchText(t, b, "GET", name); code != 404 {
					t.Fatalf("code = %d", code)
				}
			}
			if extra := asked.Load() - storm; extra < 1 || extra > search.Burst {
				t.Errorf("%s: %d requests more than %d, want 1 to %d", dir, extra, storm, search.Burst)
			}
			if failed := failureCounts(b); failed[0] != 0 || failed[1] != 0 {
				t.Errorf("%v failed", failed)
			}
			time.Sleep(time.Second / search.Rate) // the budget has a token again
			if code, _ := fetchText(t, b, "GET", dirPreferring(t, b, 0)+"/seg7.ts"); code != 200 {
				t.Errorf("a segment that one origin has: %d", code)
			}
		})
	}
	f("/live")
	f("/no/N/such")
}

// Viewers see no 404 even if one origin has lost all of its files, and it is asked only once.
func TestMissingIsFoundHoweverOften(t *testing.T) {
	one, two := newLiveOrigin(t, 1), newLiveOrigin(t, 1000)
	b := newLiveBalancer(t, one, two)
	dir := dirPreferring(t, b, 0)
	for i := range 100 {
		if code, _ := fetchText(t, b, "GET", dir+"/seg1001.ts"); code != 200 {
			t.Fatalf("request %d: %d", i, code)
		}
	}
	if found, missed := b.router.streams.Found.Load(), one.asked.Load(); found != 1 || missed != 1 {
		t.Errorf("%d found after %d requests to the origin that lacks them, want 1 and 1", found, missed)
	}
}
