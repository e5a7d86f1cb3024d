package origin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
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
		if len(codes) > 1 {
			markDirKnown(t, b, dir)
		}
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

// A missing file is retried on at most one other origin, and a failure there does not replace the 404.
func TestMissingAtManyOrigins(t *testing.T) {
	one, two, three := statusOrigin(t, 404), statusOrigin(t, 404), statusOrigin(t, 404)
	b := newLiveBalancer(t, one, two, three)
	markDirKnown(t, b, "/live")
	if code, _ := fetchText(t, b, "GET", "/live/seg1.ts"); code != 404 {
		t.Errorf("code = %d", code)
	}
	if n := one.asked.Load() + two.asked.Load() + three.asked.Load(); n != 2 {
		t.Errorf("%d origins were tried, want 2", n)
	}
	one, two = statusOrigin(t, 404), statusOrigin(t, 0)
	b = newLiveBalancer(t, one, two)
	dir := dirPreferring(t, b, 0)
	markDirKnown(t, b, dir)
	if code, body := fetchText(t, b, "GET", dir+"/seg1.ts"); code != 404 || body != "404" {
		t.Errorf("%d %q, want 404", code, body)
	}
}

// The retry budget keeps requests for nonexistent files from doubling the load.
func TestMissingRetriesAreBudgeted(t *testing.T) {
	const storm = 300
	f := func(dir string, atLeast, atMost int64) {
		t.Helper()
		one, two := newLiveOrigin(t, 1), newLiveOrigin(t, 1)
		b := newLiveBalancer(t, one, two)
		if code, _ := fetchText(t, b, "GET", "/live/seg1.ts"); code != 200 {
			t.Fatalf("code = %d", code)
		}
		began := time.Now()
		one.asked.Store(0)
		two.asked.Store(0)
		for i := range storm {
			if code, _ := fetchText(t, b, "GET",
				fmt.Sprintf("%s/invented%d.ts", strings.ReplaceAll(dir, "N", fmt.Sprint(i)), i)); code != 404 {
				t.Fatalf("code = %d", code)
			}
		}
		if atMost > 0 {
			atMost += int64(retryRate * (time.Since(began).Seconds() + 1))
		}
		extra := one.asked.Load() + two.asked.Load() - storm
		if extra < atLeast || extra > atMost {
			t.Errorf("%s: %d requests more than %d, want %d to %d", dir, extra, storm, atLeast, atMost)
		}
		if failed := failureCounts(b); failed[0] != 0 || failed[1] != 0 {
			t.Errorf("%v failed", failed)
		}
		// Once the budget has refilled, an existing file is found again.
		b.table.pools[0].budget.credit(1)
		two.first.Store(700)
		if code, _ := fetchText(t, b, "GET", "/live/seg701.ts"); code != 200 {
			t.Errorf("a segment that one origin has: %d", code)
		}
	}
	f("/live", storm*retryRatio, storm*retryRatio+retryBurst)
	f("/no/N/such", 0, 0)
}

// Successful retries are refunded, so viewers see no 404 even if one origin has lost all of its files.
func TestMissingIsFoundHoweverOften(t *testing.T) {
	one, two := newLiveOrigin(t, 1), newLiveOrigin(t, 1000)
	b := newLiveBalancer(t, one, two)
	dir := dirPreferring(t, b, 0)
	markDirKnown(t, b, dir)
	for i := range 100 {
		if code, _ := fetchText(t, b, "GET", dir+"/seg1001.ts"); code != 200 {
			t.Fatalf("request %d: %d", i, code)
		}
	}
	if n := b.router.streams.Found.Load(); n != 100 {
		t.Errorf("%d found, want 100", n)
	}
}
