package cache

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"weir/proxy/format/cachecontrol"
	"weir/proxy/policy/verdict"
)

var lowerTier = []string{"Via", "1.1 weir-lower"}

func TestGrantedResponsesArePrivate(t *testing.T) {
	cookie := []string{"Cookie", "id=good"}
	for _, c := range []struct {
		target, rules string
		headers       []string
		isPrivate     bool
	}{
		{"/1.ts", "", cookie, true},
		{"/1.ts", "", []string{"Cookie", "id=good", "Range", "bytes=1-"}, true},
		{"/1.ts", "", []string{"Referer", "http://good.test/"}, true},
		{"/1.ts", "", []string{"Authorization", "good"}, true},
		{"/1.ts", "", []string{"X-Member", "good"}, true},
		{"/1.key", "", cookie, true},
		{"/1.ts", "/#credential=cookie:id", cookie, true},
		{"/1.ts", "/#credential=header:X-Member,ttl=1h", []string{"X-Member", "good"}, true},
		{"/i.m3u8", "/#credential=cookie:id", cookie, true},

		{"/good.ts", "", []string{"Cookie", "id=a", "Referer", "http://a.test/"}, false},
		{"/good.css", "", []string{"Cookie", "_ga=1", "Referer", "http://a.test/"}, false},
		{"/1.ts?token=good", "", nil, false},
		{"/1.ts?token=good", "/#credential=token", []string{"Cookie", "theme=dark"}, false},
	} {
		for directives, isPublic := range map[string]bool{"max-age=60": false, "public, max-age=60": true} {
			inBubble(t, func(t bubble) {
				r := startCache(t, withRanges(newCheckingOrigin("Cache-Control", directives, "Etag", `"a"`).serve))
				r.setRules(c.rules)
				for _, via := range [][]string{nil, nil, lowerTier} {
					got := r.get(c.target, slices.Concat(c.headers, via)...)
					isShared := isPublic && (c.rules != "" || c.target == "/1.key") // the edge has not been refused
					want := c.isPrivate && !isShared
					if got.StatusCode/100 != 2 || cachecontrol.Has(got.Header, "private") != want {
						t.Errorf("%v, %s, %v: got %d, %v", c, directives, via, got.StatusCode, got.Header["Cache-Control"])
					}
					if isRestored := cachecontrol.RestoreForTier(got.Header); isRestored != (want && via != nil) {
						t.Errorf("%v, %s, %v: a lower tier may store it: %v", c, directives, via, isRestored)
					}
				}
			})
		}
	}
}

func TestAuthorizedPageKeepsItsCacheControl(t *testing.T) {
	for _, c := range []struct {
		target            string
		request, response []string
		isKept            bool
	}{
		{"/page", nil, nil, true},
		{"/page", []string{"Cookie", "id=a"}, nil, false},
		{"/page", nil, []string{"Cache-Control", "must-revalidate"}, false},
		{"/page", nil, []string{"Cdn-Cache-Control", "max-age=60"}, false},
		{"/film", nil, []string{"Content-Type", "video/mp4"}, false},
		{"/1.key", nil, nil, false},
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, newCheckingOrigin(append([]string{"Cache-Control", "max-age=60"}, c.response...)...).serve)
			h := r.get(c.target, append(c.request, "Authorization", "good")...).Header
			isKept := h.Get("Cache-Control") == "max-age=60" && slices.Contains(h["Vary"], "Authorization")
			if isKept != c.isKept || cachecontrol.Has(h, "private") == c.isKept {
				t.Errorf("%v: got %v", c, h)
			}
		})
	}
}

func TestLiveManifestStatesItsLifetime(t *testing.T) {
	for _, c := range []struct{ text, rules, want string }{
		{ruleLivePlaylist, "", "max-age=0"},
		{ruleLivePlaylist, "/#public", "max-age=2"},
		{ruleLivePlaylist, "/#ttl=0", "max-age=0"},
		{ruleLivePlaylist, "/#credential=token", "max-age=0"},
		{ruleLivePlaylist + ruleEnd, "", ""},
		{ruleLivePlaylist + ruleEnd, "/#ttl=0", ""},
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, serveText(c.text))
			r.setRules(c.rules)
			r.get("/i.m3u8") // the parameter in its URIs may be a session until a second fill has it too
			responses := []*http.Response{r.get("/i.m3u8").Response}
			if c.rules == "" || c.rules == "/#public" {
				r.get("/i.m3u8", "User-Agent", "") // the fast path's viewer has none
				fast, _ := r.fastHit("/i.m3u8", false)
				responses = append(responses, fast)
			}
			for _, res := range responses {
				if got := res.Header.Get("Cache-Control"); got != c.want {
					t.Errorf("%q: got %q", c, got)
				}
			}
		})
	}
}

func TestCopyThatARuleKeepsIsFreshDownstream(t *testing.T) {
	for rules, isKept := range map[string]bool{
		"/#ttl=1h": true, "/#response-header=Cache-Control: max-age=10": true, "/#response-header=X-A: b": false,
	} {
		inBubble(t, func(t bubble) {
			date := func(offset time.Duration) string { return time.Now().Add(offset).UTC().Format(http.TimeFormat) }
			r := startCache(t, serveText("media", "Expires", date(time.Minute)))
			r.setRules(rules)
			r.get("/1.ts")
			pass(40 * time.Second)
			expect := func(h http.Header, isKept bool) {
				t.Helper()
				want := [4]string{"40", date(-40 * time.Second), date(20 * time.Second), ""}
				if isKept {
					want = [4]string{"", date(0), "", "max-age=60"}
				}
				if got := [4]string{h.Get("Age"), h.Get("Date"), h.Get("Expires"), h.Get("Cache-Control")}; got != want {
					t.Errorf("%s: got %q, want %q", rules, got, want)
				}
			}
			fast, _ := r.fastHit("/1.ts", false)
			expect(fast.Header, isKept)
			expect(r.get("/1.ts").Header, isKept)
			expect(r.get("/1.ts", lowerTier...).Header, false)
			expect(r.get("/1.ts", "Weir-Peer", "x").Header, false)
		})
	}
}

func TestRequestNumbersAreNoCredentials(t *testing.T) {
	for name, want := range map[string]int{"X-Varnish": 1, "X-Azure-Ref": 1, "X-Timer": 1, "Cf-Ray": 1, "X-User": 5} {
		inBubble(t, func(t bubble) {
			r := startCache(t, newCheckingOrigin("Etag", `"a"`).serve)
			r.setRules("/#credential=token")
			for n := range 5 {
				r.expect(r.get("/a.mp4?token=good", name, fmt.Sprint(n)), 200, "media", "")
				pass(verdict.TTL / 30)
			}
			r.expectOriginRequests("", want)
		})
	}
}
