package admission

import (
	"bytes"
	"compress/gzip"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/httprule"
)

// getSigned returns the response to a request with a token, and its decoded body.
func getSigned(t testing.TB, m http.Handler, path, token, acceptEncoding string) (*httptest.ResponseRecorder, string) {
	v := &proxy.Viewer{Path: path, Target: path + "?token=" + token, Grant: &credentials.Grant{Token: token}}
	r := httptest.NewRequest("GET", path, nil).WithContext(proxy.WithViewer(t.Context(), v))
	r.Header.Set("Accept-Encoding", acceptEncoding)
	rec := httptest.NewRecorder()
	m.ServeHTTP(rec, r)
	if rec.Result().Header.Get("Content-Encoding") != "gzip" {
		return rec, rec.Body.String()
	}
	z, err := gzip.NewReader(bytes.NewReader(rec.Body.Bytes()))
	proxytest.Must(t, err)
	z.Multistream(false) // as in some players
	text, err := io.ReadAll(z)
	proxytest.Must(t, err)
	return rec, string(text)
}

func TestLongManifestWithTokenIsCompressed(t *testing.T) {
	f := func(path, text, acceptEncoding string, header http.Header, wantCoding, wantVary string) {
		t.Helper()
		m := newMiddleware(modeFunc(func(w http.ResponseWriter, _ *http.Request) {
			for name, values := range header {
				w.Header()[name] = values
			}
			w.Header().Set("Content-Length", strconv.Itoa(len(text)))
			for piece := range slices.Chunk([]byte(text), 50_000) {
				w.Write(piece)
			}
		}), &Options{TokenTransport: "query"}, newStreamIndex(), neverPlaying)
		for _, token := range []string{"first", "second"} {
			rec, got := getSigned(t, m, path, token, acceptEncoding)
			want := strings.NewReplacer(".m4s", ".m4s?token="+token, ".mp4", ".mp4?token="+token).Replace(text)
			res := rec.Result()
			h := res.Header
			if got != want || res.ContentLength >= 0 && res.ContentLength != int64(rec.Body.Len()) {
				t.Errorf("%d bytes decode to %d, want %d; header %v", rec.Body.Len(), len(got), len(want), h)
			}
			if h.Get("Content-Encoding") != wantCoding || strings.Join(h["Vary"], ", ") != wantVary {
				t.Errorf("%d bytes for %q: header %v", len(text), acceptEncoding, h)
			}
			if !strings.HasSuffix(h.Get("Cache-Control"), "private") {
				t.Errorf("Cache-Control is %q", h.Get("Cache-Control"))
			}
		}
	}
	const varies = "Accept-Encoding"
	long, spilled := signedPlaylist(3600), signedPlaylist(40_000)
	f("/a.m3u8", long, "gzip, br", nil, "gzip", varies)
	f("/a.m3u8", spilled, "gzip", nil, "gzip", varies)
	f("/a.mpd", strings.Repeat(`<SegmentURL media="1.m4s"/>`, 3600), "gzip", nil, "gzip", varies)
	f("/a.m3u8", long, "", nil, "", varies)
	f("/a.m3u8", spilled, "gzip;q=0", nil, "", varies)
	f("/a.m3u8", long, "gzip", http.Header{"Vary": {"Origin"}}, "gzip", "Origin, "+varies)
	f("/a.m3u8", long, "gzip", http.Header{"Vary": {"accept-encoding"}}, "gzip", "accept-encoding")
	f("/a.m3u8", long, "gzip", http.Header{"Cache-Control": {"max-age=1, No-Transform"}}, "", "")
	f("/a.m3u8", strings.Repeat("\n", maxFastRewrite), "gzip", nil, "", "") // as on the fast path
	f("/a.m3u8", strings.Repeat("\n", maxFastRewrite+1), "gzip", nil, "gzip", varies)
}

func TestNoTransformRuleStopsCompression(t *testing.T) {
	fs := flag.NewFlagSet("rules", flag.ContinueOnError)
	rules := httprule.Flags(fs)
	proxytest.Must(t, fs.Set("rule", "/raw/#response-header=Cache-Control: no-transform"))
	next := modeFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, signedPlaylist(3600)) })
	o := &Options{TokenTransport: "query", rules: func() *httprule.Set { return rules }}
	for path, want := range map[string]string{"/raw/a.m3u8": "", "/other/a.m3u8": "gzip"} {
		rec, _ := getSigned(t, newMiddleware(next, o, newStreamIndex(), neverPlaying), path, "x", "gzip")
		if got := rec.Result().Header.Get("Content-Encoding"); got != want {
			t.Errorf("%s has the coding %q", path, got)
		}
	}
}

// Weir's own live and time-shift MPDs end with the time of the request, and still have one template.
func TestMPDsThatDifferInTheClockShareTemplate(t *testing.T) {
	const mpd = `<MPD><S media="1.m4s%s"/><UTCTiming schemeIdUri="urn:mpeg:dash:utc:direct:2014" ` +
		`value="2026-01-01T00:00:0%d.000Z"/>` + "\n</MPD>\n"
	next, m := newPlaylistHitter("")
	for second := range 3 {
		next.text = fmt.Appendf(nil, mpd, "", second)
		if _, got := getSigned(t, m, "/a.mpd", "x", ""); got != fmt.Sprintf(mpd, "?token=x", second) {
			t.Errorf("got %q", got)
		}
	}
	if n := m.templates.byHash.Len(); n != 1 {
		t.Errorf("%d templates, want 1", n)
	}
	// A host after the clock still keeps the token out of the whole MPD.
	next.text = bytes.Replace(next.text, []byte("</MPD>"), []byte("<BaseURL>//a/</BaseURL></MPD>"), 1)
	if _, got := getSigned(t, m, "/a.mpd", "x", ""); got != string(next.text) {
		t.Errorf("got %q", got)
	}
}
