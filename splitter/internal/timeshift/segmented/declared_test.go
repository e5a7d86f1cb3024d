package segmented

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/dash"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/vod"
)

// anamorphicPQ is the SPS of HDR video with 64x48 pixels, whose aspect ratio is 4:3.
const anamorphicPQ = "Z0LACtkEew5qBCAEgAAAAwCAAAAZB4kTJA=="

var (
	declaration = regexp.MustCompile(`(?m)^(#EXT-X-(MEDIA|STREAM-INF):|<(Adapt|Repr|Label|Role|Access|Suppl|Audio)).*`)
	// packaging matches what depends on the names and the form of segments.
	packaging = regexp.MustCompile(
		`[ ,](id|URI|bandwidth|segmentAlignment|startWithSAP)=".*?"|[A-Z-]*BANDWIDTH=\d+,|000/1000`)
)

func declarations(manifests string) string {
	return packaging.ReplaceAllString(strings.Join(declaration.FindAllString(manifests, -1), "\n"), "")
}

// One program is declared alike as a live stream, a ladder, a file and a recording.
func TestAllKindsDeclareTheSame(t *testing.T) {
	simulate(t, time.Minute, func(t *testing.T, e *edge) {
		s, ladder, ctx := e.connect(anamorphicPQ, aac("en"), aac("de")), hls.NewLadder(hls.Options{}), t.Context()
		defer s.disconnect()
		ladder.ChooseTargets([]hls.Cadence{{Frame: frameInterval, GOP: s.gop}})
		s.copyTo(ladder.Member("video-1", 0), s.tracks[:1])
		s.copyTo(ladder.Member(hls.AudioMember, 0), s.tracks[1:])
		s.play(9)
		ladder.Open()
		ladderMPD := e.text(dash.NewLadder(ladder, "").Manifest(ctx))

		live := declarations(s.manifests())
		for _, want := range []string{"RANGE=PQ", `Characteristics" value="16"`, `sar="4:3"`, "Deutsch", "RATE=25.0"} {
			find(t, live, want)
		}
		for kind, manifests := range map[string]string{
			"ladder": e.text(ladder.Index(ctx, hls.StandardPlaylist)) + ladderMPD,
			"file":   vodManifests(t, s.file()),
			"past":   e.index(View{}) + e.mpd(View{}),
		} {
			if got := declarations(manifests); got != live {
				t.Errorf("the %s has\n%s\nand the live stream\n%s", kind, got, live)
			}
		}
	})
}

// All manifests have the rate that the source declares during a still scene, and then follow a higher peak.
func TestBitRatesAfterStillScene(t *testing.T) {
	simulate(t, time.Minute, func(t *testing.T, e *edge) {
		s := e.connect(small)
		s.disconnect()
		s.tracks[0].BitRate = 400_000
		s.record(hls.New(muxerOptions()), 0)
		defer s.disconnect()
		check := func(least, most int) {
			t.Helper()
			text := s.manifests() + e.index(View{}) + e.mpd(View{})
			rate, _ := strconv.Atoi(find(t, text, `BANDWIDTH=(\d+)`))
			declared := regexp.MustCompile(fmt.Sprint(`(?i)bandwidth="?`, rate)).FindAllString(text, -1)
			if rate < least || rate > most || len(declared) != 4 {
				t.Errorf("want one rate from %d to %d in all of\n%s", least, most, text)
			}
		}
		s.play(7)
		check(400_000, 400_000)
		s.padding = 4000
		s.play(13)
		check(800_000, 920_000)
	})
}

// The playlist of the whole window starts at the last change of codecs, but a player that has it keeps its segments.
func TestWindowStartsAtChangeOfCodecs(t *testing.T) {
	simulate(t, time.Minute, func(t *testing.T, e *edge) {
		s := e.connect(small, aac(""))
		s.play(10)
		s.disconnect()
		earlier := e.variant(View{})
		s = e.connect(small)
		defer s.disconnect()
		s.play(20)
		find(t, e.index(View{}), `CODECS="avc1\.\w+"`)
		for playlist, want := range map[string]float64{earlier: 0, e.variant(View{}): 10} {
			if got := e.shown(files(e.get(playlist))[0]); got != want {
				t.Errorf("%s starts at %v s, want %v s", playlist, got, want)
			}
		}
	})
}

// manifests returns the live multivariant playlist and MPD.
func (s *source) manifests() string {
	ctx := s.t.Context()
	return s.text(s.muxer.Index(ctx, hls.StandardPlaylist)) + s.text(dash.New(s.muxer, "").Manifest(ctx))
}

// copyTo sends some of the tracks to another muxer too.
func (s *source) copyTo(m *hls.Muxer, tracks []media.Track) {
	packager, err := mp4.NewProgramPackager(tracks)
	proxytest.Must(s.t, err)
	last := packager.Newest()
	s.copies = append(s.copies, func(f *media.Frame) {
		if slices.Contains(tracks, s.tracks[f.Track]) {
			packager.WriteFrame(f)
		}
		for next := last.After(); next != nil; next = next.After() {
			m.Add(next)
			last = next
		}
	})
}

// file returns the first recorded segment as an MP4 file.
func (s *source) file() []byte {
	all, err := View{}.all(s.t.Context(), s.snapshot(), timeshift.MainRendition)
	proxytest.Must(s.t, err)
	content, err := s.snapshot().Read(s.t.Context(), all[0])
	proxytest.Must(s.t, err)
	var index mp4.FileIndex
	var data []byte
	for i, t := range all[0].Format.Tracks {
		frames := t.Init.Frames(content[i])
		proxytest.Must(s.t, index.Add(t.Key, t.Language, t.Init, frames))
		for _, f := range frames {
			data = append(data, f.Data...)
		}
	}
	start := time.Duration(all[0].Start.UnixNano())
	return append(index.Header(start, start+all[0].Duration), data...)
}

// vodManifests returns the multivariant playlist and the MPD of a file.
func vodManifests(t *testing.T, file []byte) (text string) {
	path := filepath.Join(t.TempDir(), "a.mp4")
	proxytest.Must(t, os.WriteFile(path, file, 0o600))
	proxytest.Must(t, os.Chtimes(path, time.Time{}, time.Now().Add(-time.Hour)))
	options := vod.Options{Mounts: []string{"/vod=file://" + filepath.Dir(path)}}
	l, err := vod.New(options, &proxytest.Upstream{}, zap.NewNop())
	proxytest.Must(t, err)
	for _, name := range []string{"index.m3u8", "manifest.mpd"} {
		req := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/vod/a.mp4/"+name, nil)
		res, err := l.Fetch(req, proxy.FetchOptions{})
		proxytest.Must(t, err)
		text += proxytest.ReadAll(t, res.Body)
		res.Body.Close()
	}
	return text
}
