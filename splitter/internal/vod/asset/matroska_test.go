//go:build e2e

package asset

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
	"weir/splitter/internal/vod/asset/index"
)

// makeMatroska runs ffmpeg in dir, and returns the file that it writes.
func makeMatroska(t testing.TB, dir, args string) []byte {
	t.Helper()
	return readFile(t, ffmpeg(t, dir, strings.Fields(args+" -f matroska out.mkv")...))
}

func openBytes(t testing.TB, f index.File) *index.Asset {
	t.Helper()
	a, err := Open(t.Context(), f)
	proxytest.Must(t, err)
	return a
}

// timelineCheck is a SampleSink that checks that each track continues exactly where it has ended.
type timelineCheck struct {
	t         *testing.T
	ends      [2]int64
	track     int
	isFirst   bool
	durations map[int]int // counts the audio frames
}

func (c *timelineCheck) StartTrack(number int, at int64) {
	c.track, c.isFirst = number-1, true
	if end := c.ends[c.track]; at < 0 || end > 0 && end != at {
		c.t.Errorf("track %d ends at %d, and continues at %d", number, end, at)
	}
	c.ends[c.track] = at
}

func (c *timelineCheck) Add(_ []byte, ticks, ptsOffset int, isKey bool) {
	if ptsOffset < 0 || c.isFirst && !isKey {
		c.t.Errorf("the sample at %d has the PTS offset %d; keyframe: %t", c.ends[c.track], ptsOffset, isKey)
	}
	c.ends[c.track], c.isFirst = c.ends[c.track]+int64(ticks), false
	if c.track == 1 {
		c.durations[ticks]++
	}
}

// checkMatroska compares the segments of a file with its first video and audio as ffprobe reads them.
func checkMatroska(t *testing.T, file []byte) *index.Asset {
	t.Helper()
	a, c := openBytes(t, memoryFile(file)), timelineCheck{t: t, durations: map[int]int{}}
	for n := range a.Segments {
		proxytest.Must(t, a.Samples(t.Context(), memoryFile(file), n, &c))
	}
	if len(c.durations) > 2 { // the last frame lasts until the end
		t.Errorf("the audio frames have these durations: %v", c.durations)
	}
	dir := t.TempDir()
	source, muxed := filepath.Join(dir, "source.mkv"), filepath.Join(dir, "muxed.mp4")
	proxytest.Must(t, os.WriteFile(source, file, 0o600))
	proxytest.Must(t, os.WriteFile(muxed, slices.Concat(a.Head.Bytes, muxAll(t, a, memoryFile(file))), 0o600))
	want, got := probePackets(t, source), probePackets(t, muxed)
	shift := math.NaN()
	for _, typ := range []string{"video", "audio"} {
		if more := len(got[typ]) - len(want[typ]); more < 0 || more > 0 && typ == "video" { // audio may be padded
			t.Fatalf("%d packets of %s, want %d", len(got[typ]), typ, len(want[typ]))
		}
		for i, p := range want[typ] {
			if math.IsNaN(shift) {
				shift = got[typ][i].pts - p.pts
			}
			if late := got[typ][i].pts - p.pts - shift; math.Abs(late) > 0.0021 || got[typ][i].size != p.size {
				t.Fatalf("packet %d of %s is %.4f s late, with %s bytes for %s", i, typ, late, got[typ][i].size, p.size)
			}
		}
	}
	return a
}

const smallSource = "-f lavfi -i testsrc2=s=64x64:r=5:d=9 -f lavfi -i sine=r=48000:d=9 -g 10 "

func TestMatroskaMatchesSource(t *testing.T) {
	t.Parallel()
	f := func(name, args, codecs string, segments int) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := makeMatroska(t, clipDir(t), args)
			a := checkMatroska(t, file)
			if !strings.HasPrefix(a.Head.Codecs, strings.Split(codecs, "*")[0]) || a.Warnings() != nil ||
				!strings.HasSuffix(a.Head.Codecs, strings.Split(codecs, "*")[1]) || len(a.Segments) != segments {
				t.Errorf("%s in %d segments; warnings: %q", a.Head.Codecs, len(a.Segments), a.Warnings())
			}
			if segments < 5 {
				pipe(t, slices.Concat(a.Head.Bytes, muxAll(t, a, memoryFile(file))), "-i - -f null")
			}
		})
	}
	f("B-frames", "-i clip.mp4 -c copy", "avc1*mp4a.40.2", 5)
	f("no Cues", "-i clip.mp4 -c copy -live 1", "avc1*mp4a.40.2", 5)
	f("Cues first", "-i clip.mp4 -c copy -reserve_index_space 1000 -output_ts_offset 3600", "avc1*mp4a.40.2", 5)
	f("audio only", "-i clip.mp4 -c copy -vn -cluster_time_limit 2100", "mp4a*", 5)
	f("open GOP", smallSource+"-c:v libx265 -x265-params log-level=none:scenecut=0:b-adapt=0 -c:a eac3", "hvc1*ec-3", 3)
	f("VP9", smallSource+"-c:v libvpx-vp9 -deadline realtime -c:a libopus -ac 6 -compression_level 0", "vp09*Opus", 3)
	f("AV1", smallSource+"-c:v libaom-av1 -usage realtime -cpu-used 8 -c:a flac", "av01*fLaC", 3)
	f("variable rate", smallSource+`-vf select=lt(mod(n\,7)\,4) -vsync vfr -g 5 -c:a ac3`, "avc1*ac-3", 3)
	f("MP2", smallSource+"-c:a mp2 -ar 44100", "avc1*mp4a.6B", 3)
}

func TestMatroskaFromGStreamer(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "gst-launch-1.0", "gstreamer1.0-tools")
	dir := clipDir(t)
	for _, streamable := range []string{"false", "true"} { // true gives unknown sizes and no Cues
		cmd := exec.Command("gst-launch-1.0", strings.Fields("-q filesrc location=clip.mp4 ! qtdemux name=d "+
			"d.video_0 ! queue ! matroskamux name=m streamable="+streamable+" ! filesink location=out.mkv "+
			"d.audio_0 ! queue ! m.audio_0")...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if a := checkMatroska(t, readFile(t, filepath.Join(dir, "out.mkv"))); len(a.Segments) != 5 {
			t.Errorf("%d segments, want 5", len(a.Segments))
		}
	}
}

// countingFile counts the bytes that are read.
type countingFile struct {
	memoryFile
	bytes int
}

func (f *countingFile) Range(ctx context.Context, from, to int64) ([]byte, error) {
	b, err := f.memoryFile.Range(ctx, from, to)
	f.bytes += len(b)
	return b, err
}

const testSRT = "1\n00:00:01,000 --> 00:00:02,000\nfirst\n\n2\n00:00:03,000 --> 00:00:17,000\n<i>long</i>\n\n"

// cueTexts returns the subtitles of segment n, with their start relative to that of the asset.
func cueTexts(t *testing.T, a *index.Asset, f index.File, x *index.Alternate, n int) (text string) {
	t.Helper()
	cues, err := x.Cues(t.Context(), f, n)
	proxytest.Must(t, err)
	for _, c := range subtitle.Overlapping(cues, a.Segments[n].Begins, a.Segments[n].End()) {
		text += fmt.Sprint((c.Start - a.Segments[0].Begins).Round(100*time.Millisecond), " ", c.Text, ";")
	}
	return text
}

func TestLargeMatroska(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "a.srt"), []byte(testSRT), 0o600))
	// 100 s, which PCM inflates to 38 MB
	const args = "-stream_loop 4 -i clip.mp4 -f lavfi -i anullsrc=r=96000:d=100 -i a.srt -map 0 -map 1 -map 2 " +
		"-c copy -c:a:1 pcm_s16le"
	indexed := makeMatroska(t, dir, args)
	want := readSamples(t, "indexed", indexed)
	f := func(name string, file []byte, maxOpen, maxSeek int) {
		counter := &countingFile{memoryFile: file}
		a := openBytes(t, counter)
		opened, n := counter.bytes, len(a.Segments)*2/3
		segment, err := a.MuxSegment(t.Context(), counter, n, index.AllTracks, 0)
		proxytest.Must(t, err)
		t.Logf("%s: of %d bytes, opening reads %d, and a seek %d", name, len(file), opened, counter.bytes-opened)
		if opened > maxOpen || counter.bytes-opened > maxSeek || a.Duration().Round(time.Second) != 100*time.Second {
			t.Errorf("%s: too much is read, or the duration is %v", name, a.Duration())
		}

		got := readSamples(t, name, file)
		inOrder, err := got.asset.MuxSegment(t.Context(), counter, n, index.AllTracks, 0)
		if err != nil || !bytes.Equal(inOrder, segment) || got.asset.Version != a.Version {
			t.Errorf("%s: the segment depends on what was read before it: %v", name, err)
		}
		if !slices.Equal(got.tracks[0], want.tracks[0]) {
			t.Errorf("%s: the video differs", name)
		}
		isSame := func(a, b timedSample) bool { return a.data == b.data && math.Abs(a.pts-b.pts) < 0.02 }
		if n := len(want.tracks[1]) - 5; !slices.EqualFunc(got.tracks[1][:n], want.tracks[1][:n], isSame) {
			t.Errorf("%s: the audio differs", name)
		}
		c := timelineCheck{t: t, durations: map[int]int{}}
		for n := range a.Segments {
			proxytest.Must(t, a.Samples(t.Context(), counter, n, &c))
		}
		if got := cueTexts(t, a, counter, &a.Alternates[0], 1); got != "3s <i>long</i>;" {
			t.Errorf("%s: the second segment has the subtitles %q", name, got)
		}
	}
	f("indexed", indexed, index.PeekSize+100<<10, 2<<20)
	f("piped", makeMatroska(t, dir, args+" -live 1"), 2*index.PeekSize, 20<<20)
	f("killed", indexed[:bytes.LastIndex(indexed, []byte("\x1c\x53\xbb\x6b"))-100], 2*index.PeekSize, 20<<20)
}

// Segments end between keyframes that are far apart, whether the file is scanned or searched.
func TestMatroskaWithLongGOP(t *testing.T) {
	t.Parallel()
	for rate, segments := range map[int]int{8000: 3, 96000: 6} {
		file := makeMatroska(t, t.TempDir(), fmt.Sprintf("-f lavfi -i testsrc2=s=32x32:r=5:d=58 "+
			"-f lavfi -i anullsrc=r=%d:d=58 -g 1000 -sc_threshold 0 -c:a pcm_s16le", rate))
		l := readSamples(t, "long GOP", file)
		video := l.tracks[0]
		if len(video) != 290 || len(l.asset.Segments) != segments || l.asset.Keyed {
			t.Fatalf("%d frames in the segments %v", len(video), l.asset.Segments)
		}
		for i, s := range video {
			if math.Abs(s.dts-float64(i)/5) > 0.001 || s.pts < s.dts {
				t.Fatalf("frame %d has the DTS %f and the PTS %f", i, s.dts, s.pts)
			}
		}
	}
}

// muxedFile is a MuxedFile that has one segment.
type muxedFile struct {
	index.File
	segment []byte
}

func (f muxedFile) MuxedSegment(context.Context, int) []byte { return f.segment }

func TestMatroskaAlternates(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "a.srt"), []byte(testSRT), 0o600))
	file := memoryFile(makeMatroska(t, dir, "-i clip.mp4 -i a.srt -itsoffset 9 -t 2 -i clip.mp4 -c copy -strict -2 "+
		"-map 0:v -map 0:a -map 2:a -map 0:a -map 2:a -map 1 -map 1 -map 1 -map 0:v -c:a:0 ac3 -c:a:3 dca "+
		"-c:s:1 ass -c:s:2 webvtt -metadata:s:a:0 language=ger -metadata:s:a:1 language=fre "+
		"-metadata:s:a:1 title=Doublage -disposition:a:0 default -disposition:a:1 0 -disposition:a:2 default "+
		"-disposition:s:1 forced -metadata:s:a:2 language=eng"))
	a := openBytes(t, file)
	var got []string
	for _, x := range a.TrackInfos() {
		fields := strings.Fields(fmt.Sprintln(x.Kind, x.Language, x.Role, x.Label, x.Omission))
		got = append(got, strings.Join(fields, " "))
	}
	want := []string{
		"video", "audio de", "audio en", "audio fr Doublage", "text", "text forced-subtitle", "text",
		"audio the DTS audio " + index.Unsupported, "video the H.264 video " + index.SecondVideo,
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	for i := range a.Alternates {
		x, c := &a.Alternates[i], timelineCheck{t: t, durations: map[int]int{}}
		var texts []string
		for n := range a.Segments {
			if x.Kind == media.Text {
				texts = append(texts, strings.NewReplacer("<i>", "", "</i>", "").Replace(cueTexts(t, a, file, x, n)))
			} else {
				parts, err := a.MuxAudio(t.Context(), file, n, x)
				proxytest.Must(t, err)
				proxytest.Must(t, a.Samples(t.Context(), muxedFile{file, bytes.Join(parts, nil)}, n, &c))
			}
		}
		if x.Kind == media.Text && strings.Join(texts, "") != "1s first;"+strings.Repeat("3s long;", 5) {
			t.Errorf("%s: %q", x.Format, texts)
		}
		if x.Kind == media.Audio && c.ends[0]/int64(x.ClockRate) != 20 {
			t.Errorf("%s ends at %d", x.Format, c.ends[0])
		}
	}
}

func TestMatroskaBitrateLeavesOutOmittedAudio(t *testing.T) {
	t.Parallel()
	const args = "-t 4 -i clip.mp4 -map 0 -c copy"
	dir := clipDir(t)
	_, want := openBytes(t, memoryFile(makeMatroska(t, dir, args))).Bitrates()
	_, got := openBytes(t, memoryFile(makeMatroska(t, dir, args+" -map 0:a -c:a:1 dca -strict -2"))).Bitrates()
	if got < want*3/4 || got > want*3/2 {
		t.Errorf("%d bit/s with DTS, and %d without", got, want)
	}
}

func TestMatroskaPicture(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := makeMatroska(t, dir, "-f lavfi -i testsrc2=s=64x64:d=0.1 -c:v libvpx-vp9 -aspect 16:9 "+
		"-color_primaries bt2020 -color_trc smpte2084 -colorspace bt2020nc")
	a := openBytes(t, memoryFile(file))
	pasp := append([]byte("pasp"), uint32s(16, 9)...)
	if a.Video.Transfer != 16 || !bytes.Contains(a.Head.Bytes, pasp) {
		t.Errorf("the format is %+v, and the init segment %q", a.Video, a.Head.Bytes)
	}
	_, err := Open(t.Context(), memoryFile(makeMatroska(t, dir, "-f lavfi -i testsrc2=s=64x64:d=0.1 -c:v libvpx")))
	if err != index.FormatError("no video or audio track can be played; the VP8 video is not supported") {
		t.Errorf("VP8: %v", err)
	}
}

func TestDamagedMatroska(t *testing.T) {
	t.Parallel()
	file := makeMatroska(t, clipDir(t), "-i clip.mp4 -c copy")
	f := func(name string, file []byte, minFrames int, warning string) {
		l := readSamples(t, name, file)
		if n := len(l.tracks[0]); n < minFrames || !slices.Contains(l.asset.Warnings(), warning) {
			t.Errorf("%s: %d frames, and the warnings %q", name, n, l.asset.Warnings())
		}
	}
	half := len(file) / 2
	f("truncated", file[:half], 230, index.TruncationWarning)
	f("hole", slices.Concat(file[:half], make([]byte, 5000), file[half+5000:]), 400,
		"the file is damaged; some frames are left out")
	_, err := Open(t.Context(), memoryFile(file[:bytes.Index(file, []byte("\x1f\x43\xb6\x75"))]))
	if err == nil || !strings.Contains(err.Error(), index.NoEarlyFrames) {
		t.Errorf("only a header: %v", err)
	}

	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		b := bytes.Clone(file)
		for _, at := range []int{random.IntN(1000), len(b) - 1 - random.IntN(300), random.IntN(len(b))} {
			b[at] ^= 1 << random.IntN(8)
		}
		readEverything(t, b)
	}
}

// readEverything reads the start of all tracks of a file, which may fail.
func readEverything(t *testing.T, file memoryFile) {
	a, err := Open(t.Context(), file)
	if err != nil {
		return
	}
	for n := range min(len(a.Segments), 6) {
		a.MuxSegmentParts(t.Context(), file, n, index.AllTracks, 0) //nolint:errcheck // errors are expected
		for i := range a.Alternates {
			if x := &a.Alternates[i]; x.Kind == media.Text {
				x.Cues(t.Context(), file, n) //nolint:errcheck // likewise
			} else {
				a.MuxAudio(t.Context(), file, n, x) //nolint:errcheck // likewise
			}
		}
	}
}

func FuzzMatroska(f *testing.F) {
	dir := f.TempDir()
	proxytest.Must(f, os.WriteFile(filepath.Join(dir, "a.srt"), []byte(testSRT), 0o600))
	f.Add(makeMatroska(f, dir, "-f lavfi -i color=s=16x16:r=1:d=9 -f lavfi -i anullsrc=r=8000:d=0.2 -i a.srt -g 4 "+
		"-map 0 -map 0 -map 1 -map 1 -map 1 -map 1 -map 2 -c:v:1 libvpx-vp9 -c:a:0 aac -c:a:1 libopus -c:a:2 flac "+
		"-c:a:3 libmp3lame"))
	f.Fuzz(func(t *testing.T, file []byte) { readEverything(t, file) })
}
