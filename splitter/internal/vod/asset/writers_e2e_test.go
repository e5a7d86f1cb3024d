//go:build e2e

package asset

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

func readFile(t testing.TB, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	proxytest.Must(t, err)
	return b
}

// expectSame checks that a file has the same samples and decoder configuration as another.
func expectSame(t *testing.T, name string, file []byte, want *sampleList) {
	t.Helper()
	got := readSamples(t, name, file)
	if got, want := trackFormats(got.asset), trackFormats(want.asset); !slices.Equal(got, want) {
		t.Errorf("%s: the tracks are %v, want %v", name, got, want)
	}
	for i := range got.tracks {
		if !slices.Equal(got.tracks[i], want.tracks[i]) {
			t.Errorf("%s: the %d samples of track %d differ from the %d of the original", name, len(got.tracks[i]), i,
				len(want.tracks[i]))
		}
	}
}

// Boxes that are too short, too long, unknown or inconsistent do not affect playback.
func TestIrregularBoxes(t *testing.T) {
	t.Parallel()
	file := readFile(t, filepath.Join(clipDir(t), "clip.mp4"))
	want := readSamples(t, "clip", file)
	f := func(name, typ string, edit func([]byte) []byte) {
		t.Helper()
		expectSame(t, name, editBoxes(file, typ, edit), want)
	}
	extend := func(name, typ string, more []byte) {
		t.Helper()
		f(name, typ, func(p []byte) []byte { return makeBox(typ, p, more) })
	}
	const types = "moov mvhd trak tkhd elst mdhd hdlr stbl stsd avc1 mp4a stts ctts stss stsc stco"
	for typ := range strings.FieldsSeq(types) {
		extend("zeros after "+typ, typ, make([]byte, 4))
		extend("garbage after "+typ, typ, []byte("\x00\x00\x00\x03garbage!"))
	}
	extend("short colr", "avc1", makeBox("colr", []byte("nclx\x00\x01\x00\x01\x00\x01")))
	extend("empty pasp", "avc1", makeBox("pasp"))
	extend("short btrt", "mp4a", makeBox("btrt", uint32s(1)))
	extend("box that overruns its parent", "trak", []byte("\x7f\x00\x00\x00udta"))
	extend("track without tables", "moov",
		makeBox("trak", makeBox("mdia", makeBox("hdlr", uint32s(0, 0), []byte("vide")))))
	extend("bad avcC extension", "avcC", []byte{0xfd, 0xf8, 0xf8, 9})
	f("short hdlr", "hdlr", func(p []byte) []byte { return makeBox("hdlr", p[:12]) })
	f("short tkhd", "tkhd", func(p []byte) []byte { return makeBox("tkhd", p[:20]) })
	f("long compressor name", "avc1", func(p []byte) []byte { p[42] = 'A'; return makeBox("avc1", p) })
	f("no picture size", "avc1", func(p []byte) []byte { clear(p[24:28]); return makeBox("avc1", p) })
	f("Dolby Vision", "avc1", func(p []byte) []byte { return makeBox("dva1", p) })
	f("wrong entry count", "stsd", func(p []byte) []byte { p[7] = 2; return makeBox("stsd", p) })
	f("wrong entry count", "stco", func(p []byte) []byte { p[5] = 1; return makeBox("stco", p) })
	f("entry number 0", "stsc", func(p []byte) []byte { p[19] = 0; return makeBox("stsc", p) })
	f("wrong descriptor length", "esds", func(p []byte) []byte { p[8] = 0x7f; return makeBox("esds", p) })
	f("stts too short", "stts", func(p []byte) []byte {
		if len(p) == 16 {
			copy(p[8:], uint32s(7))
		}
		return makeBox("stts", p)
	})
	f("compact sizes", "stsz", func(p []byte) []byte {
		compact := slices.Concat(uint32s(0, 16), p[8:12])
		for size := range slices.Chunk(p[12:], 4) {
			compact = append(compact, size[2:]...)
		}
		return makeBox("stz2", compact)
	})
	expectSame(t, "unknown first box", bytes.Replace(file, []byte("ftyp"), []byte("junk"), 1), want)

	// Without a usable stss box, the file plays, but its segments are not independent.
	for _, stss := range [][]byte{nil, makeBox("stss", uint32s(0, 0))} {
		got := readSamples(t, "stss", editBoxes(file, "stss", func([]byte) []byte { return stss }))
		if len(got.tracks[0]) != 500 || !got.tracks[0][0].isKey || stss == nil && got.asset.Keyed {
			t.Errorf("stss %q: %d frames, keyed: %v", stss, len(got.tracks[0]), got.asset.Keyed)
		}
	}
}

// Each keyframe of a concatenated file gets the parameter sets of its sample entry.
func TestSeveralSampleEntries(t *testing.T) {
	t.Parallel()
	file := withTwoSampleEntries(t, readFile(t, filepath.Join(clipDir(t), "clip.mp4")), 1, 2)
	got, sets := readSamples(t, "joined", file), map[string]bool{}
	for _, s := range got.tracks[0] {
		if first := slices.Collect(codec.NALUnits([]byte(s.data)))[0]; s.isKey != (first[0]&31 == 7) {
			t.Fatalf("the frame at %.2f s starts with NAL unit type %d", s.pts, first[0]&31)
		} else if s.isKey {
			sets[string(first)] = true
		}
	}
	if len(sets) != 2 || !strings.HasPrefix(got.asset.Head.Codecs, "avc3.") {
		t.Errorf("%s with %d different SPS, want avc3 with 2", got.asset.Head.Codecs, len(sets))
	}
}

func TestQuickTimeSoundDescriptions(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	f := func(encoder, rate, want string) {
		t.Helper()
		file := readFile(t, ffmpeg(t, dir, "-t", "0.3", "-i", "clip.mp4", "-vn", "-c:a", encoder, "-ar", rate, "a.mov"))
		got := readSamples(t, encoder, file).asset
		channels := got.DecoderConfig(0).Channels
		if got.Head.Codecs != want || channels != 1 || bytes.Contains(got.Head.Bytes, []byte("wave")) {
			t.Errorf("%s at %s Hz: %+v, want %s with one channel", encoder, rate, trackFormats(got), want)
		}
	}
	f("aac", "96000", "mp4a.40.2") // version 2
	f("ac3", "48000", "ac-3")      // version 1
	f("mp2", "48000", "mp4a.6B")
}

// decodedFrames returns the PTS of each video frame that ffmpeg decodes from a file, by checksum.
func decodedFrames(t *testing.T, dir string, file []byte) map[string]float64 {
	t.Helper()
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "in.mp4"), file, 0o600))
	out, err := exec.Command("ffmpeg", "-v", "error", "-copyts", "-i", filepath.Join(dir, "in.mp4"), "-an", "-fps_mode",
		"passthrough", "-enc_time_base", "1:12800", "-f", "framecrc", "-").Output()
	proxytest.Must(t, err)
	all := map[string]float64{}
	for line := range strings.Lines(strings.ReplaceAll(string(out), ",", " ")) {
		var dts, pts, duration, size float64
		var sum string
		if _, err := fmt.Sscan(strings.TrimPrefix(line, "0"), &dts, &pts, &duration, &size, &sum); err == nil {
			all[sum] = pts / 12800
		}
	}
	return all
}

// What an edit list presents plays at the right time. What it hides is not heard, and takes almost no time.
func TestEditLists(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	file := readFile(t, filepath.Join(dir, "clip.mp4"))
	source := decodedFrames(t, dir, file)
	f := func(name string, wantLeadIn time.Duration, edits ...[2]int) { // start and duration, in milliseconds
		t.Helper()
		rates := []int{12800, 44100}
		edited := editBoxes(file, "elst", func(p []byte) []byte {
			list := uint32s(0, len(edits))
			for _, e := range edits {
				list = append(list, uint32s(e[1], int(binary.BigEndian.Uint32(p[12:]))+e[0]*rates[0]/1000, 1<<16)...)
			}
			rates = rates[1:]
			return makeBox("elst", list)
		})
		got := readSamples(t, name, edited)
		a, stream := got.asset, bytes.Clone(got.asset.Head.Bytes)
		for n := range a.Segments {
			segment, err := a.MuxSegment(t.Context(), memoryFile(edited), n, index.AllTracks, 0)
			proxytest.Must(t, err)
			stream = append(stream, segment...)
		}
		played, start := decodedFrames(t, dir, stream), (a.Segments[0].Begins + a.LeadIn).Seconds()
		if heard := got.tracks[1][0].pts - start; a.LeadIn != wantLeadIn || heard < -0.05 || heard > 0 {
			t.Errorf("%s: lead-in %v, want %v; the audio starts at %.3f s", name, a.LeadIn, wantLeadIn, heard)
		}
		for _, e := range edits {
			from, duration := float64(e[0])/1000, float64(e[1])/1000
			for sum, at := range source {
				if at -= from; at > -0.001 && at < duration-0.001 && math.Abs(played[sum]-start-at) > 0.005 {
					t.Fatalf("%s: the frame from %.2f s plays at %.3f s, want %.3f s", name, from+at, played[sum],
						start+at)
				}
			}
			start += duration
		}
		for i, track := range got.tracks {
			if end := track[len(track)-1].pts; math.Abs(end-start) > 0.2 {
				t.Errorf("%s: track %d ends at %.3f s, want %.3f s", name, i, end, start)
			}
			for n, s := range track[1:] {
				if s.dts <= track[n].dts || s.pts < s.dts {
					t.Fatalf("%s: track %d has DTS %f and PTS %f after DTS %f", name, i, s.dts, s.pts, track[n].dts)
				}
			}
		}
	}
	f("from a keyframe", 0, [2]int{4000, 6000})
	f("lead-in", 46*time.Millisecond, [2]int{5800, 6000})
	f("two parts", 0, [2]int{0, 3000}, [2]int{9000, 5000})
	f("reordered parts", 5*time.Millisecond, [2]int{12200, 3000}, [2]int{1000, 2120}, [2]int{3120, 2000})
}

// Audio that precedes the video is kept, and audio that starts late is preceded by silence.
func TestTracksStartApart(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	f := func(name, video, audio string, wantOffset float64, args ...string) {
		t.Helper()
		got := readSamples(t, name, readFile(t, ffmpeg(t, dir, slices.Concat([]string{
			"-i", "clip.mp4", "-itsoffset", "6", "-i", "clip.mp4", "-map", video, "-map", audio, "-c", "copy",
		}, args, []string{name})...)))
		sound := slices.DeleteFunc(slices.Clone(got.tracks[1]), func(s timedSample) bool {
			return s.data == string(mp4.SilentMono)
		})
		if offset := sound[0].pts - got.tracks[0][0].pts; len(sound) < 862 || math.Abs(offset-wantOffset) > 0.05 {
			t.Errorf("%s: %d audio frames start %.3f s after the video, want 862 and %v s", name, len(sound),
				offset, wantOffset)
		}
		if gap := got.tracks[1][0].pts - got.asset.Segments[0].Begins.Seconds(); math.Abs(gap) > 0.05 {
			t.Errorf("%s: the audio starts %.3f s into the first segment", name, gap)
		}
		if d := got.asset.Duration().Seconds(); math.Abs(d-26) > 0.2 {
			t.Errorf("%s lasts %.3f s, want 26 s", name, d)
		}
		for n, s := range got.tracks[1][1:] {
			if step := s.dts - got.tracks[1][n].dts; step <= 0 || step > 1025/44100. {
				t.Fatalf("%s: the audio has a step of %.3f s at %.3f s", name, step, s.dts)
			}
		}
	}
	f("late-audio.mp4", "0:v", "1:a", 6)
	f("late-video.mp4", "1:v", "0:a", -6)
	f("late-video-mfra.mp4", "1:v", "0:a", -6, "-movflags", "frag_keyframe+delay_moov")
	f("late-video-sidx.mp4", "1:v", "0:a", -6, "-movflags", "frag_keyframe+delay_moov+global_sidx")
}

// Fragments play whatever their index and their end, and without tfdt boxes.
func TestIrregularFragments(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	fragmented := func(flags string, args ...string) []byte {
		return readFile(t, ffmpeg(t, dir, slices.Concat([]string{"-i", "clip.mp4", "-c", "copy", "-movflags", flags},
			args, []string{"f.mp4"})...))
	}
	withoutTfdt := func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("tfdt"), []byte("free")) }
	indexed, plain := fragmented("frag_keyframe+empty_moov"), fragmented("frag_keyframe+empty_moov+skip_trailer")
	want := readSamples(t, "tidy", indexed)
	expectSame(t, "no tfdt", withoutTfdt(plain), want)
	expectSame(t, "no tfdt, with mfra", withoutTfdt(indexed), want)
	at := bytes.LastIndex(indexed, []byte("mfra")) - 4
	expectSame(t, "no tfdt, too large to scan",
		slices.Concat(withoutTfdt(indexed[:at]), makeBox("free", make([]byte, 33<<20)), indexed[at:]), want)
	expectSame(t, "garbage at the end", append(bytes.Clone(plain), "\x00\x00\x00\x02garbage"...), want)
	expectSame(t, "no tfdt after samples in moov", withoutTfdt(fragmented("frag_keyframe")),
		readSamples(t, "samples in moov", fragmented("frag_keyframe")))
	got := readSamples(t, "interrupted", plain[:len(plain)-100])
	if !slices.Equal(got.tracks[0], want.tracks[0][:450]) {
		t.Errorf("an interrupted recording has %d frames, want the 450 of its complete fragments", len(got.tracks[0]))
	}
	var video mp4.FragmentBuilder
	video.StartTrack(1, 0)
	video.Add([]byte(want.tracks[0][0].data), 512, 0, true)
	got = readSamples(t, "no audio", append(bytes.Clone(want.asset.Head.Bytes), video.Fragment(1)...))
	if len(got.asset.Head.Configs()) != 1 {
		t.Errorf("a file without audio samples has the codecs %s", got.asset.Head.Codecs)
	}
	for name, file := range map[string][]byte{
		"sidx":                  fragmented("empty_moov+dash+global_sidx", "-frag_duration", "700000"),
		"mfra":                  fragmented("empty_moov", "-frag_duration", "700000"),
		"a fragment per sample": fragmented("empty_moov+frag_every_frame+skip_trailer"),
	} {
		got := readSamples(t, name, file)
		isKeyed := !slices.ContainsFunc(got.asset.Segments[1:], func(s index.Segment) bool {
			return !slices.ContainsFunc(got.tracks[0], func(x timedSample) bool {
				return x.isKey && math.Abs(x.pts-s.Begins.Seconds()) < 0.001
			})
		})
		if len(got.tracks[0]) != 500 || len(got.tracks[1]) != len(want.tracks[1]) || !isKeyed || !got.asset.Keyed {
			t.Errorf("%s: %d and %d frames in the segments %v; they start with keyframes: %v", name, len(got.tracks[0]),
				len(got.tracks[1]), got.asset.Segments, isKeyed)
		}
	}
}

// A file that has its index but only half of its media plays that half, with a warning.
func TestTruncatedFilePlaysInPart(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	for _, flags := range []string{"faststart", "frag_keyframe+empty_moov+dash+global_sidx"} {
		file := readFile(t, ffmpeg(t, dir, "-i", "clip.mp4", "-c", "copy", "-movflags", flags, "whole.mp4"))
		want, got := readSamples(t, flags, file).tracks[0], readSamples(t, flags, file[:len(file)/2])
		if n := len(got.tracks[0]); n < 200 || !slices.Equal(got.tracks[0], want[:n]) ||
			!slices.Contains(got.asset.Warnings(), index.TruncationWarning) {
			t.Errorf("%s: %d frames and the warnings %q", flags, n, got.asset.Warnings())
		}
	}
}

// Segments that start with an open GOP are not called independent.
func TestOpenGOPIsDependent(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	ffmpeg(t, dir, "-t", "9", "-i", "clip.mp4", "-an", "-c:v", "libx264", "-preset", "ultrafast", "-x264-params",
		"open-gop=1:bframes=3:b-adapt=0:keyint=50:scenecut=0", "open.mp4")
	ffmpeg(t, dir, "-i", "open.mp4", "-c", "copy", "-movflags", "frag_keyframe+empty_moov", "fragments.mp4")
	for _, name := range []string{"open.mp4", "fragments.mp4"} {
		if a, _ := muxFile(t, filepath.Join(dir, name)); a.Keyed || !a.Dependent {
			t.Errorf("%s is called independent", name)
		}
	}
}

// trackFormats returns what a decoder needs to know about each track.
func trackFormats(a *index.Asset) (all []string) {
	for i, t := range a.Head.Configs() {
		all = append(all, fmt.Sprint(t.CodecString, " ", t.ClockRate, a.DecoderConfig(i)))
	}
	return all
}
