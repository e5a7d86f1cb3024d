package credentials

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/httprule"
)

// startService returns an authenticator whose hook decides by the fields of a request.
func startService(t *testing.T, allows func(hookRequest) bool) (*Authenticator, *hookServer) {
	var s *hookServer
	s = newHookServer(t, func(w http.ResponseWriter, _ *http.Request) {
		var q hookRequest
		_, body := s.lastRequest()
		if json.Unmarshal([]byte(body), &q) != nil || !allows(q) {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	return newHookAuthenticator(t, Options{Hook: s.URL}), s
}

// fileViewer returns the viewer of an escaped path, with the route that the splitter gives it.
func fileViewer(escaped string) *proxy.Viewer {
	v := viewerAt("http", escaped+"?token=t", 1)
	v.Path, _ = url.PathUnescape(escaped)
	if stream := httprule.StreamOf(v.Path); stream != "" {
		v.Route = proxy.Route{Stream: stream, Suffix: path.Ext(v.Path)}
	}
	return v
}

func TestNameHasAVeto(t *testing.T) {
	c, _ := startService(t, func(q hookRequest) bool { return !slices.Contains([]string{"hls/paid", "paid"}, q.Path) })
	for _, name := range []string{
		"paid-7.ts", "paid.m3u8", "paid.mpd", "paid-init.m4v", "paid-7.key", "paid.flv", "paid.x.flv",
		"paid.m3u8;-1.ts", "p%2561id.m3u8", "paid.m3u8.",
	} {
		for _, folder := range []string{"/hls/", "/"} {
			wantReason(t, folder+name, c.Check(t.Context(), fileViewer(folder+name), time.Now()), proxy.Forbidden)
		}
	}
	for _, name := range []string{"free-7.ts", "free.m3u8", "paid_low.m3u8", "paid-2.m3u8", "free.x.flv", "logo.png"} {
		wantReason(t, name, c.Check(t.Context(), fileViewer("/hls/"+name), time.Now()), "")
	}
	for stream, want := range map[string]proxy.Reason{
		"/hls/paid.x": proxy.Forbidden, "/hls/pa id": proxy.Forbidden, "/hls/free.x": "",
	} {
		wantReason(t, stream, c.Check(t.Context(), viewerAt("rtmp", stream+"?token=t", 1), time.Now()), want)
	}
}

func TestVetoCostsFewRequests(t *testing.T) {
	f := func(service string, allows func(hookRequest) bool, want int64) {
		t.Helper()
		c, s := startService(t, allows)
		for n := range 20 {
			for _, name := range []string{"720p-N.ts", "480p-N.ts", "720p.m3u8", "segN.ts", "N.m4s", "N_hd.ts", "a_N.aac"} {
				target := "/live/cam/" + strings.Replace(name, "N", fmt.Sprint(n), 1)
				wantReason(t, target, c.Check(t.Context(), fileViewer(target), time.Now()), "")
			}
		}
		if n := s.requests.Load(); n != want {
			t.Errorf("a service that %s gets %d requests, want %d", service, n, want)
		}
	}
	f("knows only folders", func(q hookRequest) bool { return q.Path == "live/cam" }, 3)
	f("checks only the token", func(q hookRequest) bool { return q.Token == "t" }, 3)
}

func TestOrdinaryLayoutCostsOneRequest(t *testing.T) {
	c, s := startService(t, func(q hookRequest) bool { return q.Path == "live/cam" })
	for _, name := range []string{"index.m3u8", "index7.ts", "manifest.mpd"} {
		wantReason(t, name, c.Check(t.Context(), fileViewer("/live/cam/"+name), time.Now()), "")
	}
	own := viewerAt("rtsp", "/live/cam.low?token=t", 1)
	own.Route = proxy.Route{Stream: own.Path, Exists: true}
	c.Check(t.Context(), own, time.Now())
	if n := s.requests.Load(); n != 2 {
		t.Errorf("two streams cost %d requests", n)
	}
}

func TestServiceMayFailAtUnknownNames(t *testing.T) {
	for _, isOpen := range []bool{false, true} {
		var s *hookServer
		var isDown atomic.Bool
		s = newHookServer(t, func(w http.ResponseWriter, _ *http.Request) {
			switch _, body := s.lastRequest(); {
			case strings.Contains(body, `"path":"paid"`):
				w.WriteHeader(http.StatusForbidden)
			case isDown.Load(), !strings.Contains(body, `"path":"free"`):
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		c := newHookAuthenticator(t, Options{Hook: s.URL, HookFailOpen: isOpen})
		f := func(target string, client int, want proxy.Reason) {
			t.Helper()
			v := fileViewer(target)
			v.Addr = proxytest.Addr(client)
			wantReason(t, fmt.Sprint(target, client), c.Check(t.Context(), v, time.Now()), want)
		}
		for client := range 12 {
			f("/free/720p.m3u8", client, "")
		}
		f("/paid/7.m4s", 1, proxy.Forbidden)

		f("/free/index.m3u8", 20, "")
		isDown.Store(true)
		f("/free/720p.m3u8", 20, proxy.AuthUnavailable) // an outage waives no veto
	}
}

func TestHookHasToApproveBothAddresses(t *testing.T) {
	bound, other := proxytest.Addr(1).Addr(), proxytest.Addr(2).Addr()
	c, _ := startService(t, func(q hookRequest) bool { return q.Path == "open" || q.IP == bound.String() })
	f := func(stream string, otherwise *netip.Addr, want proxy.Reason) {
		t.Helper()
		v := viewerAt("http", stream+"?token=t", 1)
		v.Otherwise = otherwise
		wantReason(t, fmt.Sprint(stream, otherwise), c.Check(t.Context(), v, time.Now()), want)
	}
	f("/bound", nil, "")
	f("/bound", &other, proxy.Forbidden)
	f("/open", &other, "")
}
