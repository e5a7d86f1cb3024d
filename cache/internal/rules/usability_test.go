package rules

import (
	"strings"
	"testing"
	"time"
)

func TestUsability(t *testing.T) {
	f := func(cacheControl string, age time.Duration, request string, want ReusePolicy) {
		t.Helper()
		v := evaluate(nil, 200, "Cache-Control: "+cacheControl)
		if got := v.Usability(age, DirectivesOf(headerOf(request))); got != want {
			t.Errorf("%q of %v, request %q: %v, want %v", cacheControl, age, request, got, want)
		}
	}
	const s = time.Second
	const plain = "X: y"

	// RFC 9111 §4.2: a response is fresh while its lifetime exceeds its age.
	f("max-age=9", 0, plain, Usable)
	f("max-age=9", 9*s-1, plain, Usable)
	f("max-age=9", 9*s, plain, MustValidate)
	f("max-age=0", 0, plain, MustValidate)

	// RFC 9111 §5.2.1.1, max-age
	f("max-age=9", 5*s, "Cache-Control: max-age=5", Usable)
	f("max-age=9", 5*s+1, "Cache-Control: max-age=5", MustValidate)
	f("max-age=9", 1, "Cache-Control: max-age=0", MustValidate)
	f("max-age=9", 10*s, "Cache-Control: max-age=20", MustValidate)
	f("max-age=9", 10*s, "Cache-Control: max-age=20, max-stale=2", Usable)
	f("max-age=9", 10*s, "Cache-Control: max-age=5, max-stale=2", MustValidate)

	// RFC 9111 §5.2.1.2, max-stale
	f("max-age=9", 11*s, "Cache-Control: max-stale=2", Usable)
	f("max-age=9", 11*s+1, "Cache-Control: max-stale=2", MustValidate)
	f("max-age=9", 99999*time.Hour, "Cache-Control: max-stale", Usable)
	f("max-age=9, must-revalidate", 10*s, "Cache-Control: max-stale", MustValidate)
	f("max-age=9, proxy-revalidate", 10*s, "Cache-Control: max-stale", MustValidate)
	f("s-maxage=9", 10*s, "Cache-Control: max-stale", MustValidate)
	f("max-age=9, no-cache", 1, "Cache-Control: max-stale", MustValidate)

	// RFC 9111 §5.2.1.3, min-fresh
	f("max-age=9", 5*s, "Cache-Control: min-fresh=4", Usable)
	f("max-age=9", 5*s+1, "Cache-Control: min-fresh=4", MustValidate)
	f("max-age=9, stale-while-revalidate=9", 10*s, "Cache-Control: min-fresh=0", MustValidate)

	// RFC 9111 §5.2.1.4 and §5.4, no-cache and Pragma
	f("max-age=9", 1, "Cache-Control: no-cache", MustValidate)
	f("max-age=9", 1, "Pragma: no-cache", MustValidate)
	f("max-age=9, stale-while-revalidate=9", 10*s, "Cache-Control: no-cache", MustValidate)

	// RFC 9111 §5.2.2.4, no-cache in the response
	f("max-age=9, no-cache", 0, plain, MustValidate)
	f("max-age=9, no-cache, immutable, stale-while-revalidate=9", 0, plain, MustValidate)

	// RFC 5861 §3
	f("max-age=9, stale-while-revalidate=3", 8*s, plain, Usable)
	f("max-age=9, stale-while-revalidate=3", 9*s, plain, StaleWhileRevalidate)
	f("max-age=9, stale-while-revalidate=3", 12*s-1, plain, StaleWhileRevalidate)
	f("max-age=9, stale-while-revalidate=3", 12*s, plain, MustValidate)
	f("max-age=9, stale-while-revalidate=3", 13*s, "Cache-Control: max-stale=9", Usable)
	f("max-age=9, stale-while-revalidate=0", 9*s, plain, MustValidate)
	f("max-age=9, stale-while-revalidate=3, must-revalidate", 9*s, plain, MustValidate)
	f("max-age=9, stale-while-revalidate=3", 10*s, "Cache-Control: max-age=60", MustValidate)

	// RFC 8246 §2
	f("max-age=9, immutable", 8*s, "Cache-Control: no-cache", MustValidate)
	f("max-age=9, immutable", 8*s, "Cache-Control: max-age=0", Usable)
	f("max-age=9, immutable", 8*s, "Cache-Control: max-age=5", MustValidate)
	f("max-age=9, immutable", 8*s, "Cache-Control: max-age=0, min-fresh=5", MustValidate)
	f("max-age=9, immutable", 9*s, "Cache-Control: max-age=0", MustValidate)
	f("max-age=9, immutable, stale-while-revalidate=9", 9*s, "Cache-Control: max-age=0", MustValidate)
}

func TestRFC9111Section4_2_4(t *testing.T) {
	f := func(cacheControl string, age time.Duration, gone, want bool) {
		t.Helper()
		v := evaluate(nil, 200, "Cache-Control: "+cacheControl)
		if got := v.CanServeOnError(age, gone); got != want {
			t.Errorf("%q of %v, gone %v: %v, want %v", cacheControl, age, gone, got, want)
		}
	}
	const s = time.Second
	f("max-age=9", 10*s, true, true)
	f("max-age=9", 9999*time.Hour, true, true)
	f("max-age=9", 10*s, false, false)
	f("max-age=9", 8*s, false, true)
	for _, gone := range []bool{false, true} { // RFC 5861 §4
		f("max-age=9, stale-if-error=3", 12*s-1, gone, true)
		f("max-age=9, stale-if-error=3", 12*s, gone, false)
		f("max-age=9, stale-if-error=0", 9*s, gone, false)
		for _, never := range []string{"must-revalidate", "proxy-revalidate", "s-maxage=9", "no-cache"} {
			f("max-age=9, stale-if-error=3, "+never, 10*s, gone, false)
		}
		f("max-age=9, must-revalidate", 8*s, gone, true)
		f("max-age=9, no-cache", 8*s, gone, false)
	}
}

func TestRFC9111Section5_2_1(t *testing.T) {
	f := func(want RequestDirectives, lines ...string) {
		t.Helper()
		if got := DirectivesOf(headerOf(lines...)); got != want {
			t.Errorf("directivesOf(%q) = %+v, want %+v", lines, got, want)
		}
	}
	const s = time.Second
	f(RequestDirectives{MaxAge: -1, MinFresh: -1, MaxStale: -1})
	f(RequestDirectives{MaxAge: 1 * s, MinFresh: 2 * s, MaxStale: 3 * s}, "Cache-Control: max-age=1, min-fresh=2, max-stale=3")
	f(RequestDirectives{MaxAge: -1, MinFresh: -1, MaxStale: forever}, "Cache-Control: max-stale")
	f(RequestDirectives{NoCache: true, OnlyIfCached: true, NoStore: true, MaxAge: 0, MinFresh: -1, MaxStale: -1},
		"Cache-Control: no-cache, max-age=0", "Cache-Control: Only-If-Cached, no-store")
	f(RequestDirectives{NoCache: true, MaxAge: -1, MinFresh: -1, MaxStale: -1}, "Cache-Control: max-age=x, no-cache")
	f(RequestDirectives{MaxAge: -1, MinFresh: -1, MaxStale: -1}, "Cache-Control: max-age=0.5")
	f(RequestDirectives{NoCache: true, MaxAge: -1, MinFresh: -1, MaxStale: -1}, "Pragma: No-Cache, no-store")
	f(RequestDirectives{MaxAge: 5 * s, MinFresh: -1, MaxStale: -1}, "Pragma: no-cache", "Cache-Control: max-age=5")
}

// A 1 MB Cache-Control header full of quotes is handled quickly. The full parser would take minutes.
func TestLongDirectives(t *testing.T) {
	long := "Cache-Control: max-age=9, no-cache, " + strings.Repeat(`a="",`, 1<<20/5)
	if d, want := DirectivesOf(headerOf(long)),
		(RequestDirectives{NoCache: true, MaxAge: -1, MinFresh: -1, MaxStale: -1}); d != want {
		t.Errorf("request: %+v, want %+v", d, want)
	}
	if v := evaluate(nil, 200, long); !v.Store || v.Fresh != 0 || !v.Explicit || !v.NoCache {
		t.Errorf("response: %+v, want it stale at once, and no-cache found", v)
	}
	if v := evaluate(nil, 200, long, "Cache-Control: no-store"); v.Store {
		t.Error("no-store at its end is not found")
	}
}

// BenchmarkHitDecision measures the freshness and precondition checks of a cache hit.
func BenchmarkHitDecision(b *testing.B) {
	v := evaluate(nil, 200, "Cache-Control: max-age=9, immutable")
	stored := headerOf(`Etag: "abc"`, "Last-Modified: "+dateAt(-time.Hour), "Date: "+dateAt(0))
	f := func(name string, lines ...string) {
		b.Run(name, func(b *testing.B) {
			request := headerOf(lines...)
			b.ReportAllocs()
			for b.Loop() {
				if v.Usability(time.Second, DirectivesOf(request)) != Usable {
					b.Fatal("not usable")
				}
				EvaluatePreconditions(request, stored)
				IfRangeMatches(request, stored)
			}
		})
	}
	f("plain", "Range: bytes=0-99", "Accept: */*")
	f("etag", `If-None-Match: "x", W/"abc"`)
	f("date", "If-Modified-Since: "+dateAt(-time.Hour))
	f("range", `If-Range: "abc"`, "Range: bytes=0-99")
}

func TestHitDecisionDoesNotAllocate(t *testing.T) {
	v := evaluate(nil, 200, "Cache-Control: max-age=9")
	stored := headerOf(`Etag: "abc"`, "Last-Modified: "+dateAt(-time.Hour), "Date: "+dateAt(0))
	f := func(lines ...string) {
		t.Helper()
		request := headerOf(lines...)
		n := testing.AllocsPerRun(100, func() {
			v.Usability(time.Second, DirectivesOf(request))
			EvaluatePreconditions(request, stored)
			IfRangeMatches(request, stored)
			NormalizeAcceptEncoding(request)
		})
		if n != 0 {
			t.Errorf("request %q: %v allocations, want none", lines, n)
		}
	}
	f()
	f("Accept-Encoding: gzip, deflate;q=0.5, br;q=1.0, *;q=0")
	f(`If-None-Match: "x", W/"abc"`)
	f("If-Modified-Since: " + dateAt(-time.Hour))
	f("If-Unmodified-Since: "+dateAt(-time.Hour), "If-Range: "+dateAt(-time.Hour))
}
