package vod

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

// passthroughMode stands in for the handler chain. It caches nothing.
type passthroughMode struct{ http.RoundTripper }

func (r passthroughMode) ServeRTSP(context.Context, *proxy.RTSPConn) {}

func (r passthroughMode) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	res, err := r.RoundTrip(req)
	if err != nil {
		proxy.Refused(err).WriteHTTP(w)
		return
	}
	defer res.Body.Close()
	maps.Copy(w.Header(), res.Header)
	w.WriteHeader(res.StatusCode)
	io.Copy(w, res.Body) //nolint:errcheck // the client may stop reading
}

func zeroBox(kind string, size int) []byte {
	return append([]byte{byte(size >> 24), byte(size >> 16), byte(size >> 8), byte(size)},
		append([]byte(kind), make([]byte, size-8)...)...)
}

// The log and the status name each track that viewers do not get, once.
func TestDroppedTracksAreNamed(t *testing.T) {
	origin := testMedia(t)
	origin["eac3.mp4"] = bytes.Replace(origin["h265_ac3.mp4"], []byte("ac-3"), []byte("ec-3"), 1)
	origin["dts.mp4"] = bytes.Replace(origin["h265_ac3.mp4"], []byte("ac-3"), []byte("dtsc"), 1)
	core, logged := observer.New(zap.WarnLevel)
	l := libraryOver(t, origin, zap.New(core))
	for _, name := range []string{"/vod/eac3.mp4", "/vod/dts.mp4", "/vod/dts.mp4", "/vod/h265_ac3.mp4"} {
		_, err := l.OpenPresentation(t.Context(), name)
		proxytest.Must(t, err)
	}
	var status live.Status
	l.AddStatus(&status)
	want := []live.VODWarning{
		{Path: "/vod/eac3.mp4", Warning: "the E-AC-3 audio is not supported in RTSP"},
		{Path: "/vod/dts.mp4", Warning: "the DTS audio (dtsc) is not supported"},
	}
	if !slices.Equal(status.VODWarnings, want) || logged.Len() != len(want) {
		t.Errorf("the status has %q, and the log %d warnings", status.VODWarnings, logged.Len())
	}
}

// Browsers get a variant without the audio that they refuse, on demand and on near-VOD channels.
func TestVideoOnlyVariant(t *testing.T) {
	l := libraryOver(t, testMedia(t), proxytest.Logger(t))
	for _, name := range []string{"h265_ac3.ts/index.m3u8", "av1_mp3.mp4/near.m3u8"} {
		dir := "/vod/" + path.Dir(name) + "/"
		_, text := httpGet(t.Context(), l, "/vod/"+name)
		lines := strings.Fields(text)
		_, text = httpGet(t.Context(), l, dir+lines[len(lines)-1])
		_, head := httpGet(t.Context(), l, dir+segmentURI.FindString(text))
		if !regexp.MustCompile(`CODECS="[^,]+"`).MatchString(lines[len(lines)-2]) ||
			!strings.Contains(head, "vide") || strings.Contains(head, "soun") {
			t.Errorf("%s: the last variant, %s, has the init segment %q", name, lines[len(lines)-2:], head)
		}
	}
}
