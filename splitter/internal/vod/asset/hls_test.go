//go:build e2e

package asset

import (
	"bytes"
	"context"
	"errors"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/asset/index"
)

// dirFile is a PlaylistFile in a directory. It counts the reads of all files opened through it.
type dirFile struct {
	path  string
	reads *int
	size  int64
}

func newDirFile(path string) *dirFile { return &dirFile{path: path, reads: new(int)} }

func (s *dirFile) Size() int64 { return s.size }

func (s *dirFile) Range(_ context.Context, from, to int64) ([]byte, error) {
	*s.reads++
	b, err := os.ReadFile(s.path)
	if err != nil {
		return nil, index.Malformed("%s was not found at the origin", filepath.Base(s.path))
	}
	s.size = int64(len(b))
	return b[min(from, s.size):min(to, s.size)], nil
}

func (s *dirFile) Beside(uri string) (index.File, error) {
	return &dirFile{path: filepath.Join(filepath.Dir(s.path), uri), reads: s.reads}, nil
}

// muxAll returns the concatenated segments of an asset.
func muxAll(t testing.TB, a *index.Asset, from index.File) (b []byte) {
	t.Helper()
	for n := range a.Segments {
		s, err := a.MuxSegment(t.Context(), from, n, index.AllTracks, 0)
		if err != nil {
			t.Fatalf("segment %d: %v", n, err)
		}
		b = append(b, s...)
	}
	return b
}

// makeHLS packages clip.mp4 as HLS in a new subdirectory, and returns the path of the playlist. The multivariant
// playlist, if any, is all.m3u8.
func makeHLS(t testing.TB, dir, name, playlist string, args ...string) string {
	t.Helper()
	proxytest.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	file := "film.m3u8"
	if playlist == "all.m3u8" {
		file = "film%v.m3u8"
	}
	ffmpeg(t, dir, append(append([]string{"-i", "clip.mp4", "-c", "copy", "-f", "hls", "-hls_time", "4",
		"-hls_playlist_type", "vod"}, args...), filepath.Join(name, file))...)
	return filepath.Join(dir, name, playlist)
}

// checkPackets checks that an asset's segments contain the wanted packets, with a PTS error of at most within seconds.
func checkPackets(t testing.TB, asset *index.Asset, from index.File, want map[string][]probedPacket, within float64) {
	t.Helper()
	cut := filepath.Join(t.TempDir(), "cut.mp4")
	proxytest.Must(t, os.WriteFile(cut, append(bytes.Clone(asset.Head.Bytes), muxAll(t, asset, from)...), 0o600))
	got := probePackets(t, cut)
	if len(got["video"]) == 0 {
		t.Error("no video packets")
		return
	}
	off := got["video"][0].pts - want["video"][0].pts
	for _, typ := range []string{"video", "audio"} {
		if len(got[typ]) != len(want[typ]) {
			t.Errorf("%d packets of %s, want %d", len(got[typ]), typ, len(want[typ]))
			continue
		}
		for i, p := range got[typ] {
			if late := p.pts - want[typ][i].pts - off; math.Abs(late) > within {
				t.Errorf("packet %d of %s is %.4f s late", i, typ, late)
				break
			}
		}
	}
}

var separateAudio = []string{
	"-map", "0:v", "-map", "0:a", "-var_stream_map", "v:0,agroup:sound a:0,agroup:sound", "-master_pl_name", "all.m3u8",
}

// An HLS source yields the packets of the file that it was made from, however its segments are stored.
func TestHLSMatchesSource(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	want := probePackets(t, filepath.Join(dir, "clip.mp4"))
	f := func(name, playlist string, args ...string) {
		t.Run(name, func(t *testing.T) {
			from := newDirFile(makeHLS(t, dir, name, playlist, args...))
			asset, err := Open(t.Context(), from)
			proxytest.Must(t, err)
			opened := *from.reads
			checkPackets(t, asset, from, want, 0.001)
			if len(asset.Segments) != 5 || asset.Rate != 25 ||
				(asset.Duration()-20*time.Second).Abs() > 30*time.Millisecond || opened > 9 {
				t.Errorf("%d segments, %v fps, %v, read %d times, want 5, 25, 20s, 9 at most", len(asset.Segments),
					asset.Rate, asset.Duration(), opened)
			}
		})
	}
	f("ts", "film.m3u8", "-output_ts_offset", "95435") // the PTS wraps after 8 s
	f("fmp4", "film.m3u8", "-hls_segment_type", "fmp4", "-hls_flags", "single_file")
	f("apart", "all.m3u8", separateAudio...)
	f("rounded", "all.m3u8", append(separateAudio, "-hls_segment_type", "fmp4", "-hls_flags", "round_durations")...)
}

// Segments need neither EXT-X-MAP nor tfdt boxes, and MPEG-TS segments may have their PSI in EXT-X-MAP.
func TestHLSIrregularSegments(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	want := probePackets(t, filepath.Join(dir, "clip.mp4"))
	const mapTag = "#EXT-X-MAP:URI=\"init.mp4\"\n"
	f := func(name, segmentType string, within float64, tag string, edit func(init, segment []byte) []byte) {
		t.Run(name, func(t *testing.T) {
			list := makeHLS(t, dir, name, "film.m3u8", "-hls_segment_type", segmentType)
			segments, _ := filepath.Glob(filepath.Join(dir, name, "film[0-9].*"))
			init := filepath.Join(dir, name, "init.mp4")
			if segmentType == "mpegts" {
				proxytest.Must(t, os.WriteFile(init, readFile(t, segments[0])[:3*188], 0o600))
			}
			for _, at := range segments {
				proxytest.Must(t, os.WriteFile(at, edit(readFile(t, init), readFile(t, at)), 0o600))
			}
			text := strings.Replace(string(readFile(t, list)), mapTag, "", 1)
			text = strings.Replace(text, "#EXTINF", tag+"#EXTINF", 1)
			proxytest.Must(t, os.WriteFile(list, []byte(text), 0o600))
			from := newDirFile(list)
			asset, err := Open(t.Context(), from)
			proxytest.Must(t, err)
			checkPackets(t, asset, from, want, within)
		})
	}
	f("moov in each", "fmp4", 0.001, "", func(init, segment []byte) []byte { return append(init, segment...) })
	f("init as a segment", "fmp4", 0.001, "#EXTINF:0,\ninit.mp4\n", func(_, segment []byte) []byte { return segment })
	f("no tfdt", "fmp4", 0.07, mapTag, func(_, segment []byte) []byte {
		return bytes.ReplaceAll(segment, []byte("tfdt"), []byte("free"))
	})
	f("PSI apart", "mpegts", 0.001, mapTag, func(_, segment []byte) (media []byte) {
		for packet := range slices.Chunk(segment, 188) {
			if packet[1]&0x1f == 1 { // PIDs 0x100 and 0x101
				media = append(media, packet...)
			}
		}
		return media
	})
}

// A playlist may concatenate streams with unrelated timestamps, each with its own init segment.
func TestHLSDiscontinuity(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	ffmpeg(t, dir, "-stream_loop", "1", "-i", "clip.mp4", "-c", "copy", "twice.mp4")
	want := probePackets(t, filepath.Join(dir, "twice.mp4"))
	f := func(name, mapTag string, args ...string) {
		t.Helper()
		at := makeHLS(t, dir, name, "film.m3u8", args...)
		text, err := os.ReadFile(at)
		proxytest.Must(t, err)
		if b, err := os.ReadFile(filepath.Join(dir, name, "init.mp4")); err == nil {
			proxytest.Must(t, os.WriteFile(filepath.Join(dir, name, "again.mp4"), b, 0o600))
		}
		_, once, _ := bytes.Cut(text, []byte("#EXTINF"))
		again := append([]byte("#EXT-X-DISCONTINUITY\n"+mapTag+"#EXTINF"), once...)
		proxytest.Must(t, os.WriteFile(at, append(bytes.TrimSuffix(text, []byte("#EXT-X-ENDLIST\n")), again...), 0o600))
		from := newDirFile(at)
		asset, err := Open(t.Context(), from)
		proxytest.Must(t, err)
		checkPackets(t, asset, from, want, 0.02) // the audio outlasts the EXTINF durations
		if len(asset.Segments) != 10 {
			t.Errorf("%s: %d segments, want 10", name, len(asset.Segments))
		}
	}
	f("ts", "")
	f("fmp4", "#EXT-X-MAP:URI=\"again.mp4\"\n", "-hls_segment_type", "fmp4")
}

// Codecs in MPEG-TS get the same codec strings as in MP4, and the segments decode.
func TestTSCodecStrings(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	f := func(name, codecs string, args ...string) {
		t.Run(name, func(t *testing.T) {
			ffmpeg(t, dir, append(append([]string{"-i", "clip.mp4", "-t", "3"}, args...), name+".ts")...)
			ffmpeg(t, dir, "-i", name+".ts", "-c", "copy", name+".mp4")
			want := probePackets(t, filepath.Join(dir, name+".mp4"))
			proxytest.Must(t, os.WriteFile(filepath.Join(dir, name+".m3u8"),
				[]byte("#EXTM3U\n#EXT-X-TARGETDURATION:3\n#EXTINF:3,\n"+name+".ts\n#EXT-X-ENDLIST\n"), 0o600))
			from := newDirFile(filepath.Join(dir, name+".m3u8"))
			asset, err := Open(t.Context(), from)
			proxytest.Must(t, err)
			checkPackets(t, asset, from, want, 0.001)
			file := append(bytes.Clone(asset.Head.Bytes), muxAll(t, asset, from)...)
			decode := exec.Command("ffmpeg", "-nostdin", "-v", "error", "-i", "-", "-f", "null", "-")
			decode.Stdin = bytes.NewReader(file)
			if out, err := decode.CombinedOutput(); err != nil || len(out) > 0 {
				t.Errorf("decoding failed: %v\n%.500s", err, out)
			}
			if asset.Head.Codecs != codecs {
				t.Errorf("codecs %s, want %s", asset.Head.Codecs, codecs)
			}
		})
	}
	f("new", "hvc1.1.6.L30.90,ac-3", "-c:v", "libx265", "-preset", "ultrafast", "-x265-params",
		"log-level=error", "-c:a", "ac3")
	f("mp3", "avc1.4D400A,mp4a.6B", "-c:v", "copy", "-c:a", "libmp3lame")
	f("opus", "avc1.4D400A,Opus", "-c:v", "copy", "-c:a", "libopus")
}

// A malformed or unsupported playlist yields a FormatError that names the defect.
func TestMalformedHLS(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	at := makeHLS(t, dir, "ts", "film.m3u8")
	read := func(path string) string {
		b, err := os.ReadFile(path)
		proxytest.Must(t, err)
		return string(b)
	}
	ffmpeg(t, dir, "-i", "clip.mp4", "-c", "copy", "-bsf:v", "h264_mp4toannexb,filter_units=remove_types=5",
		"ts/unkeyed.ts")
	whole, first := read(at), read(filepath.Join(dir, "ts", "film0.ts"))
	f := func(name, text, want string) {
		t.Helper()
		at := filepath.Join(dir, "ts", "broken.m3u8")
		proxytest.Must(t, os.WriteFile(at, []byte(text), 0o600))
		from := newDirFile(at)
		asset, err := Open(t.Context(), from)
		for n := 0; err == nil && n < len(asset.Segments); n++ {
			_, err = asset.MuxSegment(t.Context(), from, n, index.AllTracks, 0)
		}
		var formatErr index.FormatError
		if !errors.As(err, &formatErr) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want a FormatError with %q", name, err, want)
		}
	}
	put := func(name, content string) string {
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, "ts", name), []byte(content), 0o600))
		return strings.Replace(whole, "film0.ts", name, 1)
	}
	f("no ENDLIST", strings.TrimSuffix(strings.Replace(whole, "TYPE:VOD", "TYPE:EVENT", 1), "#EXT-X-ENDLIST\n"),
		"no EXT-X-ENDLIST")
	f("without segments", "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-ENDLIST\n", "no segments")
	f("without variants", "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",URI=\"film.m3u8\"\n", "no variants")
	f("plain M3U", "#EXTM3U\n#EXTINF:9,\nsong.mp3\n", "cannot parse")
	f("the first segment is missing", strings.Replace(whole, "film0.ts", "none.ts", 1), "none.ts was not found")
	f("another segment is missing", strings.Replace(whole, "film2.ts", "none.ts", 1), "none.ts was not found")
	f("a variant is missing", "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nnone.m3u8\n", "none.m3u8 was not found")
	f("encrypted", strings.Replace(whole, "#EXTINF", "#EXT-X-KEY:METHOD=AES-128,URI=\"key\"\n#EXTINF", 1),
		"encrypted (AES-128)")
	f("empty segment", put("empty.ts", ""), "empty.ts is empty")
	f("text", put("text.ts", "<html>Not found.</html>"), "text.ts: the transport stream has no supported")
	f("no keyframes", strings.Replace(whole, "film0.ts", "unkeyed.ts", 1), "unkeyed.ts: the video has no keyframe")
	f("scrambled", put("scrambled.ts", scrambled(first)),
		"scrambled.ts: the transport stream has no supported tracks, or is encrypted")
	f("truncated range", strings.Replace(whole, "film0.ts", "#EXT-X-BYTERANGE:100000000@0\nfilm0.ts", 1),
		"too large: 100000000 bytes")
	f("a range beyond the end", strings.Replace(whole, "film0.ts", "#EXT-X-BYTERANGE:10000000@0\nfilm0.ts", 1),
		"film0.ts: the file is truncated")
	head := func(name string) string {
		return strings.Replace(whole, "#EXTINF", "#EXT-X-MAP:URI=\""+name+"\"\n#EXTINF", 1)
	}
	f("EXT-X-MAP for some segments", strings.Replace(whole, "film3.ts", "film3.ts\n#EXT-X-MAP:URI=\"../clip.mp4\"", 1),
		"only some segments have an init segment")
	ffmpeg(t, dir, "-i", "clip.mp4", "-t", "1", "-s", "32x32", "small.mp4")
	f("resolution change", strings.Replace(head("../clip.mp4"), "film3.ts",
		"film3.ts\n#EXT-X-MAP:URI=\"../small.mp4\"", 1), "small.mp4 (EXT-X-MAP) differ in codec or resolution")
	f("zero durations", regexp.MustCompile("#EXTINF:.*").ReplaceAllString(whole, "#EXTINF:0,"), "all EXTINF durations")
}

// scrambled sets the scrambling bit on all media packets of a transport stream.
func scrambled(ts string) string {
	b := []byte(ts)
	for p := b; len(p) >= 188; p = p[188:] {
		if p[1]&0x1f == 1 { // ffmpeg's PIDs start at 0x100
			p[3] |= 0x80
		}
	}
	return string(b)
}

// Segments play in playlist order even if their timestamps restart without EXT-X-DISCONTINUITY, or are absent.
func TestHLSWithoutContinuousTimestamps(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	f := func(name, prefix string, args ...string) {
		t.Helper()
		ffmpeg(t, dir, slices.Concat([]string{"-i", "clip.mp4", "-c", "copy"}, args, []string{
			"-f", "segment", "-segment_time", "4", "-segment_list", name + ".m3u8", "%d." + name,
		})...)
		segments, _ := filepath.Glob(filepath.Join(dir, "?."+name))
		for _, path := range segments {
			proxytest.Must(t, os.WriteFile(path, append([]byte(prefix), readFile(t, path)...), 0o600))
		}
		from := newDirFile(filepath.Join(dir, name+".m3u8"))
		a, err := Open(t.Context(), from)
		proxytest.Must(t, err)
		got, want := &sampleList{asset: a}, readSamples(t, name, readFile(t, filepath.Join(dir, "clip.mp4")))
		for n := range a.Segments {
			proxytest.Must(t, a.Samples(t.Context(), from, n, got))
		}
		for i := range a.Head.Configs() {
			x, y := got.tracks[i], want.tracks[2-len(a.Head.Configs())+i]
			if len(x) != len(y) {
				t.Fatalf("%s: track %d has %d samples, want %d", name, i, len(x), len(y))
			}
			for n := range x {
				if off := x[n].dts - x[0].dts - (y[n].dts - y[0].dts); math.Abs(off) > 0.1 {
					t.Fatalf("%s: sample %d of track %d is %.3f s off", name, n, i, off)
				}
			}
		}
	}
	f("reset.ts", "", "-reset_timestamps", "1")
	f("bare.aac", "", "-vn")
	f("tagged.m2ts", "ID3\x04\x00\x00\x00\x00\x00\x00", "-reset_timestamps", "1")
}

func TestHLSWithEmptyLastSegment(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	at := makeHLS(t, dir, "ts", "film.m3u8")
	psi := readFile(t, filepath.Join(dir, "ts", "film0.ts"))[:3*188]
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "ts", "psi.ts"), psi, 0o600))
	whole, want := string(readFile(t, at)), probePackets(t, filepath.Join(dir, "clip.mp4"))
	for _, tag := range []string{"", "#EXT-X-DISCONTINUITY\n"} {
		text := strings.Replace(whole, "#EXT-X-ENDLIST", tag+"#EXTINF:0,\npsi.ts\n#EXT-X-ENDLIST", 1)
		proxytest.Must(t, os.WriteFile(at, []byte(text), 0o600))
		from := newDirFile(at)
		a, err := Open(t.Context(), from)
		proxytest.Must(t, err)
		checkPackets(t, a, from, want, 0.002)
	}
}
