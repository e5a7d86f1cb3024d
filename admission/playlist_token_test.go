package admission

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"weir/admission/credentials"
	"weir/proxy"
)

var anyViewer = tokenAudience{Viewer: &proxy.Viewer{}}

func addTokenToHLS(text []byte, name, token string) []byte {
	return addToken(text, false, anyViewer, name, token)
}

func TestAddTokenToHLS(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got := string(addTokenToHLS([]byte(in), "token", "x.y")); got != want {
			t.Errorf("carry(%q) = %q, want %q", in, got, want)
		}
	}
	f("", "")
	f("#EXTM3U\r\n#EXTINF:4,\r\nseg0.ts\r\n", "#EXTM3U\r\n#EXTINF:4,\r\nseg0.ts?token=x.y\r\n")
	f("seg0.ts", "seg0.ts?token=x.y")
	f("a/b.ts?v=1#t\n", "a/b.ts?v=1&token=x.y#t\n")
	f("/abs/b.ts\n", "/abs/b.ts?token=x.y\n")
	f("../up.ts\n", "../up.ts?token=x.y\n")
	f("b.ts?token=other\n", "b.ts?token=other\n")
	f("b.ts?mytoken=other\n", "b.ts?mytoken=other&token=x.y\n")
	f("https://cdn.example/b.ts\n", "https://cdn.example/b.ts\n") // other hosts must not get the token
	f("//cdn.example/b.ts\n", "//cdn.example/b.ts\n")
	f("HTTP://cdn.example/b.ts\n", "HTTP://cdn.example/b.ts\n")
	f("/\\\\cdn.example/b.ts\n", "/\\\\cdn.example/b.ts\n")
	f("{$cdn}/b.ts\n", "{$cdn}/b.ts\n") // an EXT-X-DEFINE variable may expand to another host
	f(" //cdn.example/b.ts\n", " //cdn.example/b.ts\n")
	f("/\r/cdn.example/b.ts\n", "/\r/cdn.example/b.ts\n")
	f("# a comment, URI=\"x\"\n", "# a comment, URI=\"x\"\n")
	f("#EXT-X-MAP:URI=\"init.mp4\",BYTERANGE=\"1@0\"\n", "#EXT-X-MAP:URI=\"init.mp4?token=x.y\",BYTERANGE=\"1@0\"\n")
	f("#EXT-X-PART:DURATION=0.3,URI=\"p1.mp4\",INDEPENDENT=YES\n",
		"#EXT-X-PART:DURATION=0.3,URI=\"p1.mp4?token=x.y\",INDEPENDENT=YES\n")
	f("#EXT-X-KEY:METHOD=SAMPLE-AES,URI=\"skd://key\"\n", "#EXT-X-KEY:METHOD=SAMPLE-AES,URI=\"skd://key\"\n")
	f("#EXT-X-KEY:METHOD=AES-128,URI=\"data:text/plain;base64,AA==\"\n",
		"#EXT-X-KEY:METHOD=AES-128,URI=\"data:text/plain;base64,AA==\"\n")
	// HLS has no escapes, so the quote ends NAME
	f("#EXT-X-MEDIA:NAME=\"a,URI=\\\"\",URI=\"a.m3u8\"\n", "#EXT-X-MEDIA:NAME=\"a,URI=\\\"\",URI=\"a.m3u8\"\n")
	f("#EXT-X-MEDIA:NAME=\"a,URI=b\",URI=\"a.m3u8\"\n", "#EXT-X-MEDIA:NAME=\"a,URI=b\",URI=\"a.m3u8?token=x.y\"\n")
	f("#EXT-X-MEDIA:X-URI=\"b\",URI=\"a.m3u8\"\n", "#EXT-X-MEDIA:X-URI=\"b\",URI=\"a.m3u8?token=x.y\"\n")
	f("#EXT-X-MAP:URI=\"open\n", "#EXT-X-MAP:URI=\"open\n")
	if got := string(addTokenToHLS([]byte("a.ts\n"), "token",
		"a+b/c&d#e%=")); got != "a.ts?token=a%2Bb%2Fc%26d%23e%25%3D\n" {
		t.Errorf("a token of a hook comes as %q", got)
	}
}

// Relative segment URLs in an MPD get the token. URLs that may resolve to another host do not.
func TestAddTokenToMPD(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got := string(addToken([]byte(in), true, anyViewer, "token", "x.y")); got != want {
			t.Errorf("carryMPD(%q) = %q, want %q", in, got, want)
		}
	}
	f(`<SegmentTemplate timescale="9" initialization="i.mp4" media="s$Time$.m4s?a=1&amp;b=2">`,
		`<SegmentTemplate timescale="9" initialization="i.mp4?token=x.y" `+
			`media="s$Time$.m4s?a=1&amp;b=2&amp;token=x.y">`)
	f(`<SegmentURL media = 's1.m4s'/>`, `<SegmentURL media = 's1.m4s?token=x.y'/>`)
	f(`<BaseURL>/a/</BaseURL><S media="1.m4s"/>`, `<BaseURL>/a/</BaseURL><S media="1.m4s?token=x.y"/>`)
	f(`<BaseURL>video.mp4</BaseURL>`, `<BaseURL>video.mp4?token=x.y</BaseURL>`)
	for _, same := range []string{
		`<BaseURL><![CDATA[//cdn.example/]]></BaseURL><S media="s1.m4s"/>`,
		`<S media="https://cdn.example/s1.m4s"/>`, `<S media="&#47;/cdn.example/s1.m4s"/>`, `<S xmedia="s1.m4s"/>`,
		`<BaseURL>https://cdn.example/</BaseURL><S media="s1.m4s"/>`,
		`<!DOCTYPE MPD [<!ENTITY a "https://cdn.example">]><S media="&a;/s1.m4s"/>`,
	} {
		if got := string(addToken([]byte(same), true, anyViewer, "token", "x.y")); strings.Contains(got, "x.y") {
			t.Errorf("%q became %q", same, got)
		}
	}
}

// serveLongPlaylist returns the response to a request with a token, for a text that is written in pieces.
func serveLongPlaylist(t *testing.T, path, text string, pieceSize int) *httptest.ResponseRecorder {
	w := newMiddleware(modeFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		for piece := range slices.Chunk([]byte(text), pieceSize) {
			w.Write(piece)
		}
	}), &Options{TokenTransport: "query"}, newStreamIndex(), neverPlaying)
	v := &proxy.Viewer{Path: path, Target: path + "?token=x.y", Grant: &credentials.Grant{Token: "x.y"}}
	rec := httptest.NewRecorder()
	w.ServeHTTP(rec, httptest.NewRequest("GET", path, nil).WithContext(proxy.WithViewer(t.Context(), v)))
	return rec
}

func TestLongPlaylistGetsTheToken(t *testing.T) {
	long := strings.Repeat("#EXTINF:2,\n"+strings.Repeat("a", 200)+".m4s\n", 12_000)
	for _, pieceSize := range []int{1000, len(long)} {
		rec := serveLongPlaylist(t, "/a.m3u8", long, pieceSize)
		if rec.Body.String() != strings.ReplaceAll(long, ".m4s", ".m4s?token=x.y") || rec.Result().ContentLength >= 0 {
			t.Errorf("%d bytes after the header %v", rec.Body.Len(), rec.Header())
		}
	}
}

// An MPD larger than maxMPDBuffer is sent unchanged, with a warning.
func TestLongMPDIsNotRewritten(t *testing.T) {
	long := `<S media="a"/>` + strings.Repeat("\n", maxMPDBuffer)
	rec := serveLongPlaylist(t, "/a.mpd", long, 1000)
	if rec.Code != 200 || rec.Body.String() != long || rec.Result().Header.Get("Weir-Warning") == "" {
		t.Errorf("%d, %d bytes, want %d; header %v", rec.Code, rec.Body.Len(), len(long), rec.Header())
	}
}

// Adding the token changes nothing else in a playlist, and no absolute URL gets it.
func FuzzAddTokenToHLS(f *testing.F) {
	f.Add([]byte("#EXTM3U\n#EXT-X-MAP:URI=\"init.mp4\"\nhttp://a/b.ts\nc.ts#d\n"))
	f.Fuzz(func(t *testing.T, in []byte) {
		if bytes.Contains(in, []byte("SECRET")) || bytes.Contains(in, []byte("token=")) {
			return
		}
		out := addTokenToHLS(in, "token", "SECRET")
		back := strings.NewReplacer("?token=SECRET", "", "&token=SECRET", "").Replace(string(out))
		if back != string(in) && !bytes.ContainsAny(in, "?#") {
			t.Errorf("%q became %q", in, out)
		}
		for line := range strings.Lines(string(out)) {
			if strings.HasPrefix(line, "http:") && strings.Contains(line, "SECRET") {
				t.Errorf("%q has the token", line)
			}
		}
	})
}

// The middleware adds the token to a playlist's URIs only if the token came in that playlist's URL.
func TestPlaylistTokenRewriting(t *testing.T) {
	const text = "#EXTM3U\n#EXTINF:4,\nseg0.ts\n"
	chain := modeFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"1"`)
		if r.Header.Get("Range") != "" || r.Header.Get("Accept-Encoding") != "" {
			t.Errorf("%s requested with %v", r.URL, r.Header)
		}
		if r.URL.Path == "/a/none.m3u8" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		io.WriteString(w, text)
	})
	g := &credentials.Grant{Token: "x.y"}
	w := newMiddleware(chain, &Options{TokenTransport: "query"}, newStreamIndex(), neverPlaying)
	f := func(method, path, query string, code int, want string) {
		t.Helper()
		v := &proxy.Viewer{Path: path, Target: path + query, Grant: g}
		r := httptest.NewRequest(method, path, nil).WithContext(proxy.WithViewer(t.Context(), v))
		r.Header.Set("Accept-Encoding", "gzip")
		r.Header.Set("Range", "bytes=0-")
		if want == text || code != 200 && query == "" {
			r.Header = http.Header{} // this request is passed on unmodified
		}
		rec := httptest.NewRecorder()
		w.ServeHTTP(rec, r)
		if rec.Code != code || want != "" && rec.Body.String() != want {
			t.Errorf("%s %s%s: %d %q, want %d %q", method, path, query, rec.Code, rec.Body, code, want)
		}
		if private := rec.Header().Get("Cache-Control") == "private"; private != strings.Contains(want, "x.y") &&
			method == "GET" {
			t.Errorf("%s %s%s: Cache-Control %q", method, path, query, rec.Header()["Cache-Control"])
		}
		if want != "" && rec.Header().Get("Content-Length") != strconv.Itoa(len(want)) ||
			(rec.Header().Get("Etag") == "") != strings.Contains(want, "x.y") && method == "GET" && code == 200 {
			t.Errorf("%s %s%s: %v", method, path, query, rec.Header())
		}
	}
	f("GET", "/a/index.m3u8", "?token=x.y", 200, "#EXTM3U\n#EXTINF:4,\nseg0.ts?token=x.y\n")
	f("HEAD", "/a/index.m3u8", "?token=x.y", 200, "")
	f("GET", "/a/none.m3u8", "?token=x.y", 404, "")
	f("GET", "/a/index.m3u8", "", 200, text) // the token came in a cookie or header
	f("GET", "/a/page.html", "?token=x.y", 200, text)
}

type modeFunc http.HandlerFunc

func (l modeFunc) ServeHTTP(w http.ResponseWriter, r *http.Request) { l(w, r) }
func (modeFunc) ServeRTSP(context.Context, *proxy.RTSPConn)         {}

func TestTokenThatFitsNoCookieIsAddedToURIs(t *testing.T) {
	w := newMiddleware(modeFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("a.ts\n")) }),
		&Options{TokenTransport: "cookie", Cookie: "c"}, newStreamIndex(), neverPlaying)
	for size, isInURIs := range map[int]bool{maxCookie - 1: false, maxCookie: true} {
		token := strings.Repeat("x", size)
		v := &proxy.Viewer{Target: "/a.m3u8?token=" + token, Grant: &credentials.Grant{Token: token, Path: "/"}}
		rec := httptest.NewRecorder()
		w.ServeHTTP(rec, httptest.NewRequest("GET", "/a.m3u8", nil).WithContext(proxy.WithViewer(t.Context(), v)))
		hasCookie := rec.Header()["Set-Cookie"] != nil
		if strings.Contains(rec.Body.String(), token) != isInURIs || hasCookie == isInURIs {
			t.Errorf("a token of %d bytes: cookie %t, playlist %.20q", size, hasCookie, rec.Body)
		}
	}
}
