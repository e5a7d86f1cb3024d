package muxtest

import (
	"bytes"
	"crypto/sha256"
	"encoding/xml"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/dash"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// Output bytes are a contract: edges of different releases serve the same stream, and the DASH period ID is a
// checksum of the init segment. The golden files hold playlists and manifests as text, and digests of all media.
func TestGolden(t *testing.T) {
	ts, err := os.ReadFile("../../../../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	clips := map[string]cliptest.Clip{"demuxed": demux(ts), "passthrough": *cliptest.TransportStream(t, ts)}
	for _, s := range streams {
		clips[s.name] = *generate(t, 7, s.tracks...)
	}
	for name, c := range clips {
		var got string
		synctest.Test(t, func(t *testing.T) { got = render(t, c) }) // manifests contain the time
		file := "testdata/" + name + ".golden"
		if *update {
			proxytest.Must(t, os.WriteFile(file, []byte(got), 0o644))
		}
		want, err := os.ReadFile(file)
		proxytest.Must(t, err)
		if got != string(want) {
			t.Errorf("the output differs from %s:\n%s", file, got)
		}
	}
}

// muxerID matches the random part of segment names.
var muxerID = regexp.MustCompile(`(weir_|weir_dash_)[0-9a-f]{8}_`)

// render lists every output of a clip.
func render(t *testing.T, c cliptest.Clip) string {
	var out strings.Builder
	digest := func(name string, b []byte) {
		if len(b) > 0 {
			fmt.Fprintf(&out, "== %s: %d bytes, %.8x\n", name, len(b), sha256.Sum256(b))
		}
	}
	bursts, schedule := muxTS(c), []byte(nil)
	for _, b := range bursts {
		schedule = fmt.Appendln(schedule, len(b.Bytes), b.At, b.Lasts)
	}
	digest("TS", joinBursts(bursts))
	digest("TS schedule", schedule)
	digest("AAC", muxRadio(c, ".aac"))
	digest("MP3", muxRadio(c, ".mp3"))
	fragments, m := muxMP4(c)
	if m == nil {
		return out.String()
	}
	file := bytes.Clone(fragments[0].Head.Bytes)
	for _, f := range fragments {
		file = append(file, f.Bytes...)
		m.Add(f)
	}
	digest(fragments[0].Head.Type, file)
	digest("snapshot", fragments[0].Snapshot())
	out.Write(body(t)(m.Index(t.Context(), hls.LowLatencyPlaylist)))
	out.Write(body(t)(m.Get(t.Context(), hls.StandardPlaylist, nil)))
	out.Write(fetchHLS(t, m, digest))
	out.Write(fetchDASH(t, dash.New(m, ""), digest))
	return muxerID.ReplaceAllString(out.String(), "${1}ID_")
}

// body returns a function that returns the body of a response, and fails the test on an error.
func body(t testing.TB) func(*hls.Response, error) []byte {
	return func(r *hls.Response, err error) []byte {
		t.Helper()
		proxytest.Must(t, err)
		return bytes.Join(r.Pieces, nil)
	}
}

var mediaName = regexp.MustCompile(`weir_\w+\.(mp4|m4s|mp3)`)

// fetchHLS returns the low-latency playlist, and passes each file that it lists to visit.
func fetchHLS(t testing.TB, m *hls.Muxer, visit func(name string, file []byte)) []byte {
	playlist := body(t)(m.Get(canceled(), hls.LowLatencyPlaylist, nil))
	listed, _, _ := strings.Cut(string(playlist), "#EXT-X-PRELOAD-HINT")
	for _, name := range mediaName.FindAllString(listed, -1) {
		visit(name, body(t)(m.Get(canceled(), name, nil)))
	}
	return playlist
}

// fetchDASH returns the manifest, and passes each file that it lists to visit.
func fetchDASH(t testing.TB, m *dash.Muxer, visit func(name string, file []byte)) []byte {
	manifest := body(t)(m.Manifest(canceled()))
	var mpd struct {
		Templates []struct {
			Init  string `xml:"initialization,attr"`
			Media string `xml:"media,attr"`
			S     []struct {
				T string `xml:"t,attr"`
			} `xml:"SegmentTimeline>S"`
		} `xml:"Period>AdaptationSet>Representation>SegmentTemplate"`
	}
	proxytest.Must(t, xml.Unmarshal(manifest, &mpd))
	for _, x := range mpd.Templates {
		visit(x.Init, body(t)(m.Get(canceled(), x.Init)))
		for _, s := range x.S {
			name := strings.Replace(x.Media, "$Time$", s.T, 1)
			visit(name, body(t)(m.Get(canceled(), name)))
		}
	}
	return manifest
}
