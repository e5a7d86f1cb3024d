//go:build e2e

package asset

import (
	"bytes"
	"context"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/asset/index"
)

// diskFile is a File on disk that counts its reads.
type diskFile struct {
	*os.File
	reads int
}

func openFile(t testing.TB, path string) *diskFile {
	t.Helper()
	f, err := os.Open(path)
	proxytest.Must(t, err)
	t.Cleanup(func() { f.Close() })
	return &diskFile{File: f}
}

func (d *diskFile) Size() int64 {
	s, _ := d.Stat()
	return s.Size()
}

func (d *diskFile) Range(_ context.Context, from, to int64) ([]byte, error) {
	d.reads++
	b := make([]byte, max(0, min(to, d.Size())-from))
	_, err := d.ReadAt(b, from)
	return b, err
}

// ffmpeg runs ffmpeg in dir, and returns the path of the output file.
func ffmpeg(t testing.TB, dir string, args ...string) string {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	cmd := exec.Command("ffmpeg", append([]string{"-nostdin", "-y", "-v", "error"}, args...)...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("ffmpeg %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return filepath.Join(dir, args[len(args)-1])
}

// clipDir returns a directory that contains clip.mp4, whose moov box is last.
func clipDir(t testing.TB) string {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	dir := t.TempDir()
	b, err := clip()
	proxytest.Must(t, err)
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "clip.mp4"), b, 0o600))
	return dir
}

// muxFile opens a file, and returns the asset and its concatenated segments.
func muxFile(t testing.TB, path string) (f *index.Asset, b []byte) {
	t.Helper()
	d := openFile(t, path)
	f, err := Open(t.Context(), d)
	if err != nil {
		t.Fatalf("%s: %v", filepath.Base(path), err)
	}
	for n := range f.Segments {
		s, err := f.MuxSegment(t.Context(), d, n, index.AllTracks, 0)
		if err != nil {
			t.Fatalf("%s: segment %d: %v", filepath.Base(path), n, err)
		}
		b = append(b, s...)
	}
	return f, b
}

// A probedPacket is a packet as ffprobe reports it.
type probedPacket struct {
	pts  float64
	size string
}

// probePackets returns the packets of a file by codec type.
func probePackets(t testing.TB, path string) map[string][]probedPacket {
	t.Helper()
	out, err := exec.Command("ffprobe", "-v", "error", "-show_entries", "packet=codec_type,pts_time,size", "-of",
		"csv=p=0", path).Output()
	proxytest.Must(t, err)
	all := map[string][]probedPacket{}
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimSpace(line), ",")
		if len(fields) < 3 { // side data
			continue
		}
		at, err := strconv.ParseFloat(fields[1], 64)
		proxytest.Must(t, err)
		all[fields[0]] = append(all[fields[0]], probedPacket{at, fields[2]})
	}
	return all
}

// The segments together contain the source's packets, with the same audio and video sync.
func TestSegmentsMatchSource(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	f := func(name string, args ...string) {
		t.Helper()
		at := ffmpeg(t, dir, append(append([]string{"-i", "clip.mp4"}, args...), name)...)
		asset, got := muxFile(t, at)
		cut := filepath.Join(dir, "cut_"+name)
		proxytest.Must(t, os.WriteFile(cut, append(bytes.Clone(asset.Head.Bytes), got...), 0o600))
		off := math.NaN()
		original, copied := probePackets(t, at), probePackets(t, cut)
		for _, typ := range []string{"video", "audio"} {
			want, have := original[typ], copied[typ]
			if len(want) != len(have) {
				t.Errorf("%s: %d packets of %s, want %d", name, len(have), typ, len(want))
				continue
			}
			for i := range want {
				if math.IsNaN(off) {
					off = have[i].pts - want[i].pts
				}
				if late := have[i].pts - want[i].pts - off; math.Abs(late) > 0.001 || have[i].size != want[i].size {
					t.Errorf("%s: packet %d of %s has %s bytes and is %.3f s late, want %s bytes in time", name, i,
						typ, have[i].size, late, want[i].size)
					break
				}
			}
		}
	}
	f("first.mp4", "-c", "copy", "-movflags", "+faststart")
	f("noedits.mp4", "-c", "copy", "-use_editlist", "0")
	f("fragments.mp4", "-c", "copy", "-movflags", "frag_keyframe+empty_moov")
	f("rates.mp4", "-vf", "select='not(mod(n,7))+gt(mod(n,50),20)'", "-fps_mode", "vfr", "-c:v", "libx264", "-preset",
		"ultrafast", "-bf", "3", "-c:a", "copy")
	f("headed.mp4", "-c", "copy", "-movflags", "frag_keyframe") // the first samples are in the moov box
	f("group.mp4", "-an", "-t", "1.5", "-c", "copy", "-movflags", "frag_keyframe")
	f("late.mp4", "-itsoffset", "0.1", "-i", "clip.mp4", "-map", "0:v", "-map", "1:a", "-c", "copy")
}

// The position of the moov box, the kind of fragment index and unused tracks do not affect the segments.
func TestLayoutDoesNotChangeSegments(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	f := func(like, name string, args ...string) {
		t.Helper()
		original, want := muxFile(t, filepath.Join(dir, like))
		asset, got := muxFile(t, ffmpeg(t, dir, append(append([]string{"-i", "clip.mp4"}, args...), name)...))
		if !bytes.Equal(got, want) {
			t.Errorf("%s: its %d bytes differ from the %d of %s", name, len(got), len(want), like)
		}
		if asset.Head.Type != original.Head.Type {
			t.Errorf("%s: %s, want %s as in %s", name, asset.Head.Type, original.Head.Type, like)
		}
		if n := len(asset.Segments); n != 5 || !asset.Keyed || asset.Rate != 25 {
			t.Errorf("%s: %d segments, %.3f fps, keyed: %v, want 5, 25, true", name, n, asset.Rate, asset.Keyed)
		}
	}
	f("clip.mp4", "first.mp4", "-c", "copy", "-movflags", "+faststart")
	f("clip.mp4", "quicktime.mov", "-c", "copy")
	f("clip.mp4", "three.mp4", "-map", "0:v", "-map", "0:v", "-map", "0:v", "-map", "0:a", "-c", "copy")
	// has an mfra box
	ffmpeg(t, dir, "-i", "clip.mp4", "-c", "copy", "-movflags", "frag_keyframe+empty_moov", "frames.mp4")
	f("frames.mp4", "none.mp4", "-c", "copy", "-movflags", "frag_keyframe+empty_moov+skip_trailer")
	f("frames.mp4", "bases.mp4", "-c", "copy", "-movflags", "frag_keyframe+empty_moov+default_base_moof")
	f("frames.mp4", "segments.mp4", "-c", "copy", "-movflags", "frag_keyframe+empty_moov+dash+global_sidx")
}

// A long MP4 is opened with two reads, and a segment takes one more.
func TestOpenTakesTwoReads(t *testing.T) {
	t.Parallel()
	d := openFile(t, ffmpeg(t, clipDir(t), "-stream_loop", "120", "-i", "clip.mp4", "-c", "copy", "-movflags",
		"+faststart", "long.mp4"))
	f, err := Open(t.Context(), d)
	proxytest.Must(t, err)
	opened := d.reads
	_, err = f.MuxSegment(t.Context(), d, 300, index.AllTracks, 0)
	proxytest.Must(t, err)
	if opened > 2 || d.reads > opened+1 || f.Weight > 3<<20 {
		t.Errorf("%d reads to open, %d for a segment, %d bytes of index; want 2, 1 and under 3 MiB", opened,
			d.reads-opened, f.Weight)
	}
}

// Audio that ends before the video is padded with silence, so that players do not stall.
func TestShortAudioIsPadded(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	asset, segments := muxFile(t, ffmpeg(t, dir, "-i", "clip.mp4", "-t", "9", "-i", "clip.mp4", "-map", "0:v", "-map",
		"1:a", "-c", "copy", "short.mp4"))
	cut := filepath.Join(dir, "cut.mp4")
	proxytest.Must(t, os.WriteFile(cut, append(bytes.Clone(asset.Head.Bytes), segments...), 0o600))
	audio := probePackets(t, cut)["audio"]
	for i, p := range audio[1:] {
		if step := p.pts - audio[i].pts; math.Abs(step-1024/44100.) > 0.001 {
			t.Errorf("at %.3f s the next audio frame follows after %.3f s", audio[i].pts, step)
		}
	}
	if end := audio[len(audio)-1].pts; end < 20 {
		t.Errorf("the audio ends at %.3f s, before the video", end)
	}
}

// Across a loop, every track continues after its own end. Browsers drop video if the audio DTS goes backward.
func TestLoopKeepsDTSIncreasing(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	for _, path := range []string{
		filepath.Join(dir, "clip.mp4"),
		ffmpeg(t, dir, "-i", "clip.mp4", "-c", "copy", "-movflags", "frag_keyframe+empty_moov", "pieces.mp4"),
	} {
		d := openFile(t, path)
		f, err := Open(t.Context(), d)
		proxytest.Must(t, err)
		last, err := f.MuxSegment(t.Context(), d, len(f.Segments)-1, index.AllTracks, 7*f.Loop)
		proxytest.Must(t, err)
		next, err := f.MuxSegment(t.Context(), d, 0, index.AllTracks, 8*f.Loop)
		proxytest.Must(t, err)
		for i, track := range f.Head.Configs() {
			at, duration := f.Head.SplitTracks(last)[i].Span()
			again, _ := f.Head.SplitTracks(next)[i].Span()
			if gap := float64(again-at-duration) / float64(track.ClockRate); gap < 0 || gap > 0.1 {
				t.Errorf("%s: %s has a gap of %.4f s at the loop point", filepath.Base(path), track.CodecString, gap)
			}
		}
	}
}

// Phones store video in sensor orientation with a rotation matrix, which the init segments must keep.
func TestRotationMatrixIsKept(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	b, err := clip()
	proxytest.Must(t, err)
	b = bytes.Clone(b)
	rotated := []byte("\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\xff\xff\x00\x00\x00\x00" +
		"\x00\x00\x00\x00\x00\x00\x00\x40\x00\x00\x00\x00\x00\x00\x40\x00\x00\x00")
	copy(b[bytes.Index(b, []byte("tkhd"))+44:], rotated)
	asset, err := Open(t.Context(), memoryFile(b))
	proxytest.Must(t, err)
	if !bytes.Contains(asset.Head.Bytes, rotated) || !bytes.Contains(asset.Head.Track(0).Bytes, rotated) {
		t.Error("an init segment lacks the rotation matrix")
	}
}

// Audio that outlasts the video does not extend a fragmented MP4.
func TestTrailingAudioKeepsDuration(t *testing.T) {
	t.Parallel()
	asset, _ := muxFile(t, ffmpeg(t, clipDir(t), "-t", "9", "-i", "clip.mp4", "-i", "clip.mp4", "-map", "0:v", "-map",
		"1:a", "-c", "copy",
		"-movflags", "frag_keyframe+empty_moov+skip_trailer", "-frag_duration", "1000000", "sound.mp4"))
	if duration := asset.Duration().Seconds(); math.Abs(duration-9) > 0.5 {
		t.Errorf("duration %.2f s, want about 9 s", duration)
	}
}

// AAC is selected over AC-3 and E-AC-3, whatever the track order.
func TestCommonAudioCodecIsPreferred(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	f := func(name, first string) {
		t.Helper()
		asset, _ := muxFile(t, ffmpeg(t, dir, "-i", "clip.mp4", "-map", "0:v", "-map", "0:a", "-map", "0:a", "-c",
			"copy", "-c:a:0", first, name))
		if codecs := asset.Head.Codecs; !strings.HasSuffix(codecs, ",mp4a.40.2") {
			t.Errorf("%s: codecs %s, want AAC instead of %s", name, codecs, first)
		}
	}
	f("ac3.mp4", "ac3")
	f("eac3.mp4", "eac3")
	f("ac3.ts", "ac3")
}
