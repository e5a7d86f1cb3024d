package credentials

import (
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A URL such as /cam/sub.ts names both a file and a stream, and each is authorized separately.
func TestFileAndStreamAreAuthorizedSeparately(t *testing.T) {
	f := func(claims, path, stream string, want fileOrStreamAccess) {
		t.Helper()
		g, err := claimsOf(t, claims).grant("")
		proxytest.Must(t, err)
		v := &proxy.Viewer{
			Protocol: "http", Path: path, Route: proxy.Route{Kind: proxy.RouteContinuous, Stream: stream},
		}
		if got, err := g.access(v, time.Time{}); got != want || (err == nil) != (want != fileOrStreamAccess{}) {
			t.Errorf("%s at %s: %+v, %v, want %+v", claims, path, got, err, want)
		}
	}
	read := func(path string) string { return `{"mediamtx_permissions":[{"action":"read","path":"` + path + `"}]}` }
	f(`{"path":"/cam"}`, "/cam.ts", "/cam", fileOrStreamAccess{stream: true})
	f(`{"path":"/cam"}`, "/sdp/cam.sdp", "/cam", fileOrStreamAccess{stream: true})
	f(`{"path":"/cam"}`, "/cam/sub.ts", "/cam/sub", fileOrStreamAccess{file: true, stream: true})
	f(`{"path":"/cam"}`, "/cam2.ts", "/cam2", fileOrStreamAccess{})
	f(`{"path":"/cam.ts"}`, "/cam.ts", "/cam", fileOrStreamAccess{file: true, stream: true})
	f(`{"path":"/cam.ts"}`, "/cam/live.mp4", "/cam", fileOrStreamAccess{})
	f(read("cam"), "/cam/live.mp4", "/cam", fileOrStreamAccess{stream: true})
	f(read("cam"), "/cam/sub.ts", "/cam/sub", fileOrStreamAccess{file: true})
	f(read("~[0-9]$"), "/door/live.mp4", "/door", fileOrStreamAccess{file: true})
}
