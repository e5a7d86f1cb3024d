package admission

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/format/playlist"
)

func TestCookieFor(t *testing.T) {
	until := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	f := func(what string, v proxy.Viewer, k playlist.Kind, want string) {
		t.Helper()
		got := ""
		if c := cookieFor("tok", &v, k); c != nil {
			got = c.String()
		}
		if got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	g := &credentials.Grant{Token: "a.b_c-d", Path: "/live", Until: until}
	const set = "tok=a.b_c-d; Path=/live; Expires=Wed, 02 Jan 2030 03:04:05 GMT; HttpOnly; "
	f("playlist", proxy.Viewer{Grant: g}, playlist.Playlist, set+"SameSite=Lax")
	f("page", proxy.Viewer{Grant: g}, playlist.Page, set+"SameSite=Lax")
	f("TLS", proxy.Viewer{Grant: g, Secure: true}, playlist.Playlist, set+"Secure; SameSite=None")
	f("TLS at a proxy", proxy.Viewer{Grant: g, Forwarded: proxy.ForwardedURL{Scheme: "https"}}, playlist.Playlist,
		set+"Secure; SameSite=None")
	f("TLS only behind a proxy", proxy.Viewer{Grant: g, Secure: true, Forwarded: proxy.ForwardedURL{Scheme: "http"}},
		playlist.Playlist, set+"SameSite=Lax")
	f("another cookie", proxy.Viewer{Grant: g, Cookie: "xtok=a.b_c-d; tok=old"}, playlist.Playlist, set+"SameSite=Lax")
	f("no end", proxy.Viewer{Grant: &credentials.Grant{Token: "x", Path: "/"}}, playlist.Playlist,
		"tok=x; Path=/; HttpOnly; SameSite=Lax")
	f("has it", proxy.Viewer{Grant: g, Cookie: "a=b; tok=a.b_c-d; c=d"}, playlist.Playlist, "")
	f("has it in quotes", proxy.Viewer{Grant: g, Cookie: `tok="a.b_c-d"`}, playlist.Playlist, "")
	f("segment", proxy.Viewer{Grant: g}, playlist.Segment, "")
	f("download", proxy.Viewer{Grant: g}, playlist.Download, "")
	f("no grant", proxy.Viewer{}, playlist.Playlist, "")
	f("nil grant", proxy.Viewer{Grant: (*credentials.Grant)(nil)}, playlist.Playlist, "")
	f("no token", proxy.Viewer{Grant: &credentials.Grant{Path: "/"}}, playlist.Playlist, "")
	f("no path", proxy.Viewer{Grant: &credentials.Grant{Token: "x"}}, playlist.Playlist, "")
	for _, bad := range []string{"a;b", "a\r\nX: y", "a\\b", `a"b`, "a\x00", "ä", strings.Repeat("x", maxCookie)} {
		f("token that cannot be one", proxy.Viewer{Grant: &credentials.Grant{Token: bad, Path: "/"}},
			playlist.Playlist, "")
	}
	if c := cookieFor("", &proxy.Viewer{Grant: g}, playlist.Playlist); c != nil {
		t.Errorf("switched off: %v", c)
	}
}

func TestCookiePathFollowsTheRequest(t *testing.T) {
	f := func(path, target, want string, isAmbiguous bool) {
		t.Helper()
		v := &proxy.Viewer{Target: target}
		if got := requestedCookiePath(v, path); got != want || hasAmbiguousEscapes(v, path) != isAmbiguous {
			t.Errorf("%s at %s: %q, want %q and ambiguous: %v", path, target, got, want, isAmbiguous)
		}
	}
	f("/", "/a/x.m3u8", "/", false)
	f("/a/b c", "/a/b%20c/d/x.m3u8?q=/", "/a/b%20c", false)
	f("/a/b", "/a/b.m3u8", "/a/b", false)
	f("/a/b", "/a/c/x.m3u8", "/a/b", false)
	f("/a/b", "//a/b/x.m3u8", "/a/b", false)
	f("/a/(1)", "/a/(1)/", "/a/(1)", true)
	f("/a/(1)", "http://edge/a/%281%29/x.m3u8", "/a/%281%29", true)
	f("/ä", "/%c3%a4/x.m3u8", "/%c3%a4", true)
	f("/ä", "/ä/x.m3u8", "/%C3%A4", true)
	f("/a/b;c", "/a/b%3Bc/x.m3u8", "/a/b%3Bc", true)
	f("/a/b;c", "/a/b;c/x.m3u8", "/a", true)
}

func TestCookiePath(t *testing.T) {
	f := func(path, want string) {
		t.Helper()
		if got := cookiePath(path); got != want {
			t.Errorf("cookiePath(%q) = %q, want %q", path, got, want)
		}
	}
	f("/", "/")
	f("/live", "/live")
	f("/live/cam 1/ä", "/live/cam%201/%C3%A4")
	f("/100%/a+b,(c)~'@:$&!*=|[]", "/100%25/a+b,(c)~'@:$&!*=|[]")
	f("/a/b; Domain=evil/c", "/a")
	f("/;", "/")
	f("/a\r\nSet-Cookie: x=y", "/a%0D%0ASet-Cookie:%20x=y")
	f("/a/"+strings.Repeat("ä", 500)+"/b", "/a")
}

func FuzzCookie(f *testing.F) {
	f.Add("a.b", "/live/x;y", "tok=1")
	f.Add("a\r\nb", "/\r\nX: y\x00ÿ", "; tok")
	f.Fuzz(func(t *testing.T, token, path, header string) {
		c := cookieFor("tok", &proxy.Viewer{Grant: &credentials.Grant{Token: token, Path: path}, Cookie: header},
			playlist.Playlist)
		if c == nil {
			return
		}
		s := c.String()
		if strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) || strings.Count(s, ";") != 3 {
			t.Fatalf("Set-Cookie: %q", s)
		}
		back, err := http.ParseSetCookie(s)
		if err != nil || back.Value != token || back.Path == "" || back.Path[0] != '/' {
			t.Errorf("%q read back: %+v, %v", s, back, err)
		}
	})
}

// setCookie must not write to header slices, which the cache may share between responses.
func TestSetCookieCopies(t *testing.T) {
	values := make([]string, 1, 4)
	values[0] = "public, max-age=3"
	others := values[:2:4]
	h := http.Header{"Cache-Control": values}
	setCookie(h, &http.Cookie{Name: "a", Value: "b"})
	if others[1] != "" {
		t.Errorf("written where others read: %q", others)
	}
	if got := h["Cache-Control"]; len(got) != 1 || got[0] != "max-age=3, private" {
		t.Errorf("Cache-Control %q", got)
	}
}

func TestCookieHasATwinForTheEscapesOfBrowsers(t *testing.T) {
	for target, want := range map[string]string{"/a%281%29/index.html": "/a(1)", "/a(1)/index.html": ""} {
		v := &proxy.Viewer{Target: target, Grant: &credentials.Grant{Token: "t", Path: "/a(1)"}}
		var got string
		if twin := twinOf(cookieFor("tok", v, playlist.Page), v); twin != nil {
			got = twin.Path
		}
		if got != want {
			t.Errorf("%s: the twin has the path %q, want %q", target, got, want)
		}
	}
}
