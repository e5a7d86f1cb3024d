package hlssource

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"weir/proxy"
	"weir/splitter/internal/live/livetest"
)

// AES-128 segments are decrypted with the playlist's key. Invalid keys are refused, and DRM systems are refused by
// name.
func TestEncryptedSegments(t *testing.T) {
	mux := http.NewServeMux()
	list := func(key string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w,
				"#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:7\n#EXT-X-KEY:%s\n#EXTINF:2,\nseven\n", key)
		}
	}
	file := func(b []byte) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.Write(b) } //nolint:errcheck // the client may have left
	}
	mux.Handle("/open", list(`METHOD=AES-128,URI="key"`))
	mux.Handle("/login", list(`METHOD=AES-128,URI="page"`))
	mux.Handle("/oversized", list(`METHOD=AES-128,URI="long"`))
	mux.Handle("/drm", list(
		"METHOD=SAMPLE-AES,URI=\"skd://1\",KEYFORMAT=\"com.apple.streamingkeydelivery\"\n"+
			"#EXT-X-KEY:METHOD=SAMPLE-AES-CTR,KEYFORMAT=\"urn:uuid:EDEF8BA9-79D6-4ACE-A3C8-27DCD51D21ED\""))
	mux.Handle("/key", file(aesKey))
	mux.Handle("/page", file([]byte("<html>")))
	mux.Handle("/long", file(make([]byte, maxKeyBytes+1)))
	mux.Handle("/seven", file(encryptSegment(livetest.TSPackets(0, 30), aesKey, testIV)))
	server := httptest.NewServer(mux)
	defer server.Close()
	if got, err := readTS(t, server.URL+"/open", 30); err != nil || !slices.Equal(got, livetest.Sequence(0, 30)) {
		t.Errorf("%v, %v", got, err)
	}
	f := func(path, want string) {
		t.Helper()
		_, err := openURL(t, t.Context(), server.URL+path)
		if r := (*proxy.Refusal)(nil); !errors.As(err, &r) || r.Reason != proxy.OriginBad ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
	f("/login", "has 6 bytes")
	if _, err := openURL(t, t.Context(), server.URL+"/oversized"); err == nil ||
		!strings.Contains(err.Error(), "key: too large") {
		t.Errorf("an oversized key: %v", err)
	}
	f("/drm", "SAMPLE-AES for FairPlay, SAMPLE-AES-CTR for Widevine")
}
