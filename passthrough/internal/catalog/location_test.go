package catalog

import (
	"net/http"
	"net/url"
	"testing"

	"weir/proxy"
)

func TestLocation(t *testing.T) {
	f := func(base, host, in, want string) {
		t.Helper()
		o := configOf(t, base)
		h := http.Header{"Location": {in}, "Content-Location": {in}, "Link": {in}}
		o.RewriteLocation(h, host, "/tv/hd/x")
		if got := h.Get("Location"); got != want || h.Get("Content-Location") != want || h.Get("Link") != in {
			t.Errorf("%s: Location %q becomes %q, want %q", base, in, got, want)
		}
	}
	f("http://o:8080/base", "", "http://o:8080/base/x?y=%20#z", "/x?y=%20#z")
	f("http://o:8080/base", "", "http://O:8080/base", "/")
	f("http://o:8080/base/", "", "//o:8080/base/a%2Fb", "/a%2Fb")
	f("http://o:8080/base", "", "/base/x", "/x")
	f("http://o:8080/base", "", "/based/x", "/based/x")
	f("http://o:8080/base", "", "http://o:8080/other", "http://o:8080/other")
	f("http://o:8080/base", "", "http://o:9090/base/x", "http://o:9090/base/x")
	f("http://o:8080/base", "", "http://elsewhere/base/x", "http://elsewhere/base/x")
	f("http://o:8080/base", "", "x/y", "x/y")
	f("http://o:8080/base", "", "?q", "?q")
	f("http://o", "", "http://o:80/x", "/x")
	f("http://o", "", "http://o", "/")
	f("http://o", "", "https://o/x", "https://o/x")
	f("https://o:443", "", "https://o/x", "/x")
	f("http://u:p@o", "", "http://o/x", "/x")
	f("http://o", "edge.example", "http://edge.example/x", "/x")
	f("http://o", "", "http://o//evil.example/x", "/evil.example/x")
	f("http://o/base", "", "/base//evil.example", "/evil.example")
	f("http://o", "", "mailto:x", "mailto:x")
	f("http://o", "", "http://o/%zz", "http://o/%zz")
	f("http://o/hls#path=/tv,strip", "", "http://o/hls/a/?q", "/tv/a/?q")
	f("http://o/hls#path=/tv,strip", "", "/hls", "/tv")
	f("http://o/hls#path=/tv,strip", "", "/other", "/other")
	f("http://o#path=/a,path=/tv/hd,path=/tv,strip", "", "//o//b", "/tv/hd//b")
}

func TestStrip(t *testing.T) {
	f := func(origin, escaped, want string) {
		t.Helper()
		path, _ := proxy.CleanHTTPPath(escaped)
		if got := configOf(t, origin).HTTPURL(&url.URL{Path: path, RawPath: escaped}).RequestURI(); got != want {
			t.Errorf("%s: %s is requested as %s, want %s", origin, escaped, got, want)
		}
	}
	f("http://o/hls#path=/tv", "/tv/x", "/hls/tv/x")
	f("http://o/hls#path=/tv,strip", "/tv/x%2fy+%2B", "/hls/x%2fy+%2B")
	f("http://o/hls/#path=/tv/,strip", "/tv/", "/hls/")
	f("http://o/hls#path=/tv,strip", "/tv", "/hls")
	f("http://o/hls#path=/tv,strip", "/tv/tv/x", "/hls/tv/x")
	f("http://o/hls#path=/tv,strip", "//./%74v%2Fa%20b", "/hls/a%20b")
	f("http://o#path=/my%20tv,strip", "/my%20tv", "/")
	f("http://o#path=/,path=/tv,path=/tv/hd,strip", "/tv/hd/x", "/x")
	f("http://o#path=/,path=/tv,strip", "/tvx", "/tvx")

	o := configOf(t, "rtsp://o#path=/my%20tv,strip")
	for escaped, want := range map[string]string{"/my%20tv/a%20b": "rtsp://o/a%20b", "/my%20tv": "rtsp://o/"} {
		if got := o.Target(escaped).String(); got != want {
			t.Errorf("%s is requested as %s, want %s", escaped, got, want)
		}
	}
	if _, err := ParseOrigins([]string{"http://o#strip"}); err == nil {
		t.Error("strip is accepted without a path")
	}
}
