package credentials

import (
	"net/http"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// startsByURL has the result of pastStart for what follows a stream's path in a URL.
var startsByURL = map[string]string{
	"/index.m3u8": "", "/weir_12.m4s": "", ".ts?lutc=5&duration=5": "", "/live.mp4?a=%75tc": "",

	"/index.m3u8?utc=1700000000&lutc=5":              "1700000000",
	".ts?a=b&%75tc=17":                               "17",
	"/clip.mp4?utc=2026-01-31T20:15:00Z&duration=10": "2026-01-31T20:15:00Z",
	"/manifest.mpd?utc":                              anyTime,
	"/archive-1700000000-60.m3u8":                    "1700000000",
	"/archive-2026-01-31T20:15:00Z-60.m3u8":          "2026-01-31T20:15:00Z",
	"/timeshift_abs-1700000000.ts":                   "1700000000",
	"/index-1700000000-60.m3u8":                      "1700000000",
	"/video-1700000000-now.m3u8":                     "1700000000",
	"/archive-1700000000-now.m3u8":                   "1700000000",
	"/video-720.m3u8":                                "",
	"/timeshift_rel-60.m3u8":                         anyTime,
	"/timeshift.json":                                anyTime,
	"/rewind.mpd":                                    anyTime,
	"/rewind.m3u8?utc=4000000000":                    anyTime,
	"/weir_past_main_v_1700000000.m4s":               anyTime,
}

func streamViewer(rest, token string) *proxy.Viewer {
	const stream = "/tv/archive-1"
	path, query, _ := strings.Cut(stream+rest, "?")
	v := httpViewer(path, query+"&token="+token)
	v.Route = proxy.Route{Kind: proxy.RouteSegmented, Stream: stream, Exists: true}
	return &v
}

func TestLiveOnlyTokens(t *testing.T) {
	c := withKeys(t)
	whole, liveOnly := signedToken(t, Claim{Path: "/tv"}), signedToken(t, Claim{Path: "/tv", LiveOnly: true})
	for rest, start := range startsByURL {
		if err := c.Check(t.Context(), streamViewer(rest, whole), signedAt); err != nil {
			t.Errorf("%s with an ordinary token: %v", rest, err)
		}
		err := c.Check(t.Context(), streamViewer(rest, liveOnly), signedAt)
		if isRefused := reasonOf(err) == proxy.Forbidden; isRefused != (start != "") {
			t.Errorf("%s with a live-only token: %v", rest, err)
		}
	}
	for claims, want := range map[string]bool{
		`{}`: true, `{"timeshift": true}`: true, `{"timeshift": false}`: false, `{"timeshift": "false"}`: false,
	} {
		g, err := claimsOf(t, claims).grant("")
		proxytest.Must(t, err)
		if !isAuthorized(g, "rtsp", "/tv/one") || isAuthorized(g, "rtsp", "/tv/one?utc=5") != want {
			t.Errorf("the JWT %s should allow the live stream, and its past: %v", claims, want)
		}
	}
}

func TestHookGetsTheTime(t *testing.T) {
	ask := newHookProbe(t)
	for rest, want := range startsByURL {
		if got := ask(*streamViewer(rest, "t"))["utc"]; got != want {
			t.Errorf("%s: utc is %q, want %q", rest, got, want)
		}
	}
}

func TestCachedApprovalExcludesThePast(t *testing.T) {
	var s *hookServer
	s = newHookServer(t, func(w http.ResponseWriter, _ *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if strings.Contains(s.body, `"utc"`) {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	c := newAccessProbe(t, Options{Hook: s.URL})
	for rest, start := range startsByURL {
		proxytest.Must(t, c.Check(t.Context(), streamViewer("/index.m3u8", "t"), signedAt))
		if err := c.Check(t.Context(), streamViewer(rest, "t"), signedAt); (err != nil) != (start != "") {
			t.Errorf("%s: %v", rest, err)
		}
	}
}

func TestHookDeniesThePastToAnonymousViewer(t *testing.T) {
	for denied, want := range map[string]proxy.Reason{"utc": proxy.Forbidden, "read": proxy.Unauthorized} {
		var s *hookServer
		s = newHookServer(t, func(w http.ResponseWriter, _ *http.Request) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if strings.Contains(s.body, denied) {
				w.WriteHeader(http.StatusForbidden)
			}
		})
		c := newAccessProbe(t, Options{Hook: s.URL})
		if err := c.Check(t.Context(), streamViewer("/index.m3u8?utc=5", ""), signedAt); reasonOf(err) != want {
			t.Errorf("a hook that denies %s: %v, want %s", denied, err, want)
		}
	}
}
