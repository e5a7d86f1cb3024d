package admission

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/format/manifesturi"
)

// A template gives the same bytes as rewriting the manifest for each token.
func FuzzTokenTemplate(f *testing.F) {
	f.Add([]byte("#EXTM3U\r\n#EXT-X-MAP:URI=\"i.mp4?a=1\"\nhttp://a/b.ts\nc.ts#d\ne.ts?token=f\ng.ts"), "a+b/&<")
	f.Add([]byte(`<MPD><BaseURL> a.mp4 </BaseURL><Period><S media='1?a&amp;b' index="//a/b"/>`), "x.y")
	f.Add([]byte{}, "x.y")
	c, v := newTemplateCache("token"), tokenAudience{Viewer: &proxy.Viewer{Host: "a"}}
	normalize := func(uri string, _ manifesturi.Base) string { return uri + "!" }
	f.Fuzz(func(t *testing.T, text []byte, token string) {
		for _, isMPD := range []bool{false, false, true, true} { // the second request makes the template
			got, want := c.appendWithToken(nil, text, isMPD, v, token), addToken(text, isMPD, v, "token", token)
			if isMPD { // a template also normalizes the XML of the URLs that are for other viewers
				got, want = manifesturi.ReplaceInMPD(got, normalize), manifesturi.ReplaceInMPD(want, normalize)
			}
			if !bytes.Equal(got, want) {
				t.Errorf("%q became %q, want %q", text, got, want)
			}
		}
	})
}

// A playlistHitter serves one text for every path, with one ETag. It reuses its buffers, as the cache does.
type playlistHitter struct {
	modeFunc
	text     []byte
	response proxy.FastResponse
	open     int // responses that are not done
}

func newPlaylistHitter(text string) (*playlistHitter, *middleware) {
	h := &playlistHitter{text: []byte(text)}
	h.modeFunc = func(w http.ResponseWriter, _ *http.Request) { w.Write(h.text) }
	h.response.Done = func(int64) { h.open-- }
	return h, newMiddleware(h, &Options{TokenTransport: "query"}, newStreamIndex(), neverPlaying)
}

func (h *playlistHitter) Hit(*proxy.FastRequest) *proxy.FastResponse {
	h.open++
	h.response.Header = append(h.response.Header[:0], "HTTP/1.1 200 OK\r\nEtag: \"1\"\r\nContent-Length: 1\r\n\r\n"...)
	h.response.Body = append(h.response.Body[:0], h.text)
	return &h.response
}

func signedRequest(token string) *proxy.FastRequest {
	return &proxy.FastRequest{Path: "/a.m3u8", Viewer: &proxy.Viewer{Grant: &credentials.Grant{Token: token}}}
}

// Each viewer gets its own token in the bytes of its own response, although the URL, ETag and length never change.
func TestHitWithTokenFollowsTheBytes(t *testing.T) {
	next, m := newPlaylistHitter("a.ts\n")
	f := func(text, token, want string) {
		t.Helper()
		copy(next.text, text)
		h := m.hitWithToken(signedRequest(token), token)
		got := string(h.Header) + string(bytes.Join(h.Body, nil))
		h.Done(0)
		want = fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\nCache-Control: private\r\n\r\n%s", len(want), want)
		if got != want || next.open != 0 {
			t.Errorf("got %q, want %q; %d responses are open", got, want, next.open)
		}
	}
	f("a.ts\n", "first", "a.ts?token=first\n")
	f("a.ts\n", "x/y", "a.ts?token=x%2Fy\n")
	f("//ts\n", "first", "//ts\n")
	f("a\nb?\n", "first", "a?token=first\nb?&token=first\n")
	f("a.ts\n", "first", "a.ts?token=first\n")
}

func TestTokenTemplatesAreBounded(t *testing.T) {
	next, m := newPlaylistHitter("")
	heldAfter := func(size, versions, viewers int) (held int) {
		for n := range versions {
			next.text = fmt.Appendf(nil, "#%s\n%d.ts\n", strings.Repeat("a", size), n)
			for range viewers {
				m.hitWithToken(signedRequest("x"), "x").Done(0)
			}
		}
		for _, template := range m.templates.byHash.Values() {
			if template != nil {
				held += len(template.source) + len(template.text)
			}
		}
		if n := m.templates.byHash.Len(); n > maxTemplates {
			t.Errorf("%d templates", n)
		}
		return held
	}
	if held := heldAfter(100, 2*maxTemplates, 1); held != 0 {
		t.Errorf("manifests that were each for one viewer hold %d bytes", held)
	}
	for size, versions := range map[int]int{1: 2 * maxTemplates, 1 << 20: 20} {
		if held := heldAfter(size, versions, 2); held == 0 || held > maxTemplateBytes {
			t.Errorf("the templates have %d bytes", held)
		}
	}
}

func signedPlaylist(segments int) string {
	var b strings.Builder
	b.WriteString("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MAP:URI=\"init.mp4\"\n")
	for n := range segments {
		fmt.Fprintf(&b, "#EXT-X-PROGRAM-DATE-TIME:2026-01-01T%02d:%02d:%02d.000Z\n#EXTINF:2.000,\nseg-%d.m4s\n",
			n/1800, n/30%60, n%30*2, n)
	}
	return b.String()
}

func BenchmarkHitWithToken(b *testing.B) {
	_, m := newPlaylistHitter(signedPlaylist(6))
	token := strings.Repeat("x", 100)
	p := signedRequest(token)
	b.ReportAllocs()
	for b.Loop() {
		m.hitWithToken(p, token).Done(0)
	}
}
