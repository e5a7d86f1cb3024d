package credentials

import (
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A URL such as /cam/sub.ts names both a file and a stream, and each is authorized separately.
func TestFileAndStreamAreAuthorizedSeparately(t *testing.T) {
	f := func(claims, path, stream string, want requestAccess) {
		t.Helper()
		g, err := claimsOf(t, claims).grant("")
		proxytest.Must(t, err)
		v := &proxy.Viewer{
			Protocol: "http", Path: path, Route: proxy.Route{Kind: proxy.RouteContinuous, Stream: stream},
		}
		if got, err := g.access(v, time.Time{}); got != want || (err == nil) != (want != requestAccess{}) {
			t.Errorf("%s at %s: %+v, %v, want %+v", claims, path, got, err, want)
		}
	}
	read := func(path string) string { return `{"mediamtx_permissions":[{"action":"read","path":"` + path + `"}]}` }
	f(`{"path":"/cam"}`, "/cam.ts", "/cam", requestAccess{stream: true})
	f(`{"path":"/cam"}`, "/sdp/cam.sdp", "/cam", requestAccess{stream: true})
	f(`{"path":"/cam"}`, "/cam/sub.ts", "/cam/sub", requestAccess{file: true, stream: true})
	f(`{"path":"/cam"}`, "/cam2.ts", "/cam2", requestAccess{})
	f(`{"path":"/cam.ts"}`, "/cam.ts", "/cam", requestAccess{file: true, stream: true})
	f(`{"path":"/cam.ts"}`, "/cam/live.mp4", "/cam", requestAccess{})
	f(read("cam"), "/cam/live.mp4", "/cam", requestAccess{stream: true})
	f(read("cam"), "/cam/sub.ts", "/cam/sub", requestAccess{file: true})
	f(read("~[0-9]$"), "/door/live.mp4", "/door", requestAccess{file: true})
}
