package pathtoken

import (
	"net/url"
	"strings"
	"testing"
)

func TestCut(t *testing.T) {
	f := func(target, wantToken, wantRest string) {
		t.Helper()
		if token, rest := Cut(target); token != wantToken || rest != wantRest {
			t.Errorf("Cut(%q) = %q, %q", target, token, rest)
		}
	}
	f("/token=a.b/vod/x.m3u8?q=/1", "a.b", "/vod/x.m3u8?q=/1")
	f("/token=a%2Fb+/", "a/b+", "/")
	f("/token=a/token=b/x", "a", "/token=b/x")
	for _, same := range []string{"/token=a", "/token=/x", "/token=a?q=/", "/token=%/x", "/x/token=a/", "/Token=a/"} {
		f(same, "", same)
	}
}

func TestRemove(t *testing.T) {
	for link, want := range map[string]string{
		"https://tv.example/token=a/cam/?x=1":      "https://tv.example/cam/?x=1",
		"https://tv.example/video/token=a/token=b": "https://tv.example/video",
		"https://tv.example/mytoken=a/":            "https://tv.example/mytoken=a/",
	} {
		if got := Remove(link); got != want {
			t.Errorf("Remove(%q) = %q", link, got)
		}
	}
}

func FuzzInsert(f *testing.F) {
	f.Add("a/b?c d", "/vod/a%b é.m3u8")
	f.Fuzz(func(t *testing.T, token, path string) {
		u := &url.URL{Path: "/my video/" + path}
		plain := u.EscapedPath()
		Insert(u, "/my%20video", token)
		got, rest := Cut(strings.TrimPrefix(u.RequestURI(), "/my%20video"))
		if token != "" && (got != token || "/my%20video"+rest != plain) {
			t.Errorf("%s has the token %q and the path %q", u, got, rest)
		}
	})
}
