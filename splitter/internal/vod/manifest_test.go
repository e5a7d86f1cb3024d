package vod

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.uber.org/zap"
)

// The manifests state the video range, the bandwidth of each track, and where a trimmed file starts.
func TestManifestsDescribeTheFile(t *testing.T) {
	origin := testMedia(t)
	f := func(file []byte, name string, want ...string) {
		t.Helper()
		origin["a.mp4"] = file
		_, body := httpGet(t.Context(), libraryOver(t, origin, zap.NewNop()), "/vod/a.mp4/"+name)
		for _, text := range want {
			if !strings.Contains(body, text) {
				t.Errorf("%s lacks %s:\n%s", name, text, body)
			}
		}
	}
	patch := func(typ string, offset int, with string) []byte {
		b := bytes.Clone(origin["progressive.mp4"])
		copy(b[bytes.Index(b, []byte(typ))+offset:], with)
		return b
	}
	hdr := patch("btrt", 0, "colrnclx\x00\x09\x00\x10\x00\x09")
	f(hdr, "index.m3u8", ",VIDEO-RANGE=PQ\n")
	f(hdr, "manifest.mpd", `TransferCharacteristics" value="16"`, `bandwidth="923" codecs="avc1`,
		`bandwidth="1472" codecs="mp4a`)
	trimmed := patch("elst", 16, "\x00\x00\x50\x00") // hides three frames
	f(trimmed, "film_0.m3u8", "#EXT-X-START:TIME-OFFSET=0.003,PRECISE=YES\n")
	f(trimmed, "manifest.mpd", `presentationTimeOffset="128"`, `<S t="125"`)
}

// failingOrigin responds to the requests for one file with a status code.
type failingOrigin struct {
	memoryOrigin
	name   string
	status int
}

func (o failingOrigin) RoundTrip(req *http.Request) (*http.Response, error) {
	if strings.HasSuffix(req.URL.Path, o.name) {
		return errorResponse(o.status, "Failed.").toHTTP(req), nil
	}
	return o.memoryOrigin.RoundTrip(req)
}

// A manifest that lacks a variant because its origin has failed is cached only briefly.
func TestIncompleteManifestExpiresSoon(t *testing.T) {
	media := testMedia(t)
	media["all.m3u8"] = []byte(
		"#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nts.m3u8\n#EXT-X-STREAM-INF:BANDWIDTH=2\nfmp4.m3u8\n")
	for status, want := range map[int]string{404: "max-age=60", 500: "max-age=1", 503: "max-age=1"} {
		l := libraryOver(t, failingOrigin{media, "init.mp4", status}, zap.NewNop())
		for _, name := range []string{"index.m3u8", "manifest.mpd"} {
			w := httptest.NewRecorder()
			passthroughMode{l}.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/vod/all.m3u8/"+name, nil))
			if got := w.Header().Get("Cache-Control"); w.Code != http.StatusOK || !strings.HasSuffix(got, want) {
				t.Errorf("%s after %d: %d with %q, want 200 with %s", name, status, w.Code, got, want)
			}
		}
	}
}
