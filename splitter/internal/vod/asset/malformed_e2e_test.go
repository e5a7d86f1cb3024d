//go:build e2e

package asset

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/asset/index"
)

// A malformed MP4 yields a FormatError that names the defect.
func TestMalformedMP4(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	f := func(name string, file []byte, want string) {
		t.Helper()
		_, err := Open(t.Context(), memoryFile(file))
		var formatErr index.FormatError
		if !errors.As(err, &formatErr) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want a FormatError with %q", name, err, want)
		}
	}
	last := readFile(t, filepath.Join(dir, "clip.mp4"))
	first := readFile(t, ffmpeg(t, dir, "-i", "clip.mp4", "-c", "copy", "-movflags", "+faststart", "first.mp4"))
	pieces := readFile(t, ffmpeg(t, dir, "-i", "clip.mp4", "-c", "copy", "-movflags",
		"frag_keyframe+empty_moov+dash+global_sidx", "pieces.mp4"))
	f("empty", nil, "empty")
	f("text", []byte("<html>Not found.</html>"), "not MP4")
	f("truncated, moov last", last[:len(last)/2], "truncated")
	f("truncated after moov", first[:bytes.Index(first, []byte("mdat"))+9], "truncated")
	f("truncated in the first fragment", pieces[:bytes.Index(pieces, []byte("mdat"))+9], "truncated")
	f("truncated in moov", first[:200], "truncated")
	f("unsupported codecs", bytes.ReplaceAll(bytes.ReplaceAll(last, []byte("avc"), []byte("xvc")), []byte("mp4a"),
		[]byte("xp4a")), "no track has a supported codec; found unknown video (xvc1) and unknown audio (xp4a)")
	f("ALAC", readFile(t, ffmpeg(t, dir, "-t", "0.1", "-i", "clip.mp4", "-vn", "-c:a", "alac", "alac.m4a")),
		"found ALAC audio (alac)")
	f("DRM", editBoxes(last, "avc1", func(p []byte) []byte {
		return makeBox("encv", p, makeBox("sinf", makeBox("schm", uint32s(0), []byte("cbcs"))))
	}), "the video is protected by DRM (cbcs)")
	f("no parameter sets", editBoxes(last, "avcC", func([]byte) []byte { return nil }), "no valid parameter sets")
	f("no init segment", pieces[bytes.Index(pieces, []byte("moof"))-4:], "needs its init segment")
	f("endless edits", editBoxes(last, "elst", func([]byte) []byte {
		return makeBox("elst", uint32s(0, 1000), bytes.Repeat(uint32s(19000, 0, 1<<16), 1000))
	}), "too many samples")
	f("no video stsz", bytes.Replace(last, []byte("stsz"), []byte("xtsz"), 1), "lacks a sample table")
}

// withTwoSampleEntries returns an MP4 with a second video sample entry, as if the output of two encoders had been
// concatenated. first and last select the entries of the first and the last chunks.
func withTwoSampleEntries(t *testing.T, asset []byte, first, last uint32) []byte {
	at := bytes.LastIndex(asset, []byte("moov")) - 4
	parsed, err := box.DecodeBox(0, bytes.NewReader(asset[at:]))
	proxytest.Must(t, err)
	decoded := parsed.(*box.MoovBox)
	s := decoded.Traks[0].Mdia.Minf.Stbl
	sps := append(bytes.Clone(s.Stsd.AvcX.AvcC.SPSnalus[0]), 1)
	other, err := box.CreateAvcC([][]byte{sps}, s.Stsd.AvcX.AvcC.PPSnalus, true)
	proxytest.Must(t, err)
	s.Stsd.AddChild(box.CreateVisualSampleEntryBox("avc1", s.Stsd.AvcX.Width, s.Stsd.AvcX.Height, other))
	chunks := s.Stsc.Entries
	s.Stsc = &box.StscBox{}
	for _, sink := range chunks {
		proxytest.Must(t, s.Stsc.AddEntry(sink.FirstChunk, sink.SamplesPerChunk, first))
	}
	sink := chunks[len(chunks)-1]
	proxytest.Must(t, s.Stsc.AddEntry(sink.FirstChunk+100, sink.SamplesPerChunk, last))
	for i, child := range s.Children {
		if child.Type() == "stsc" {
			s.Children[i] = s.Stsc
		}
	}
	b := bytes.NewBuffer(bytes.Clone(asset[:at]))
	proxytest.Must(t, decoded.Encode(b))
	return b.Bytes()
}

// A clip cut from a concatenated file may use only the last sample entry, which then goes in the init segment.
func TestUsedSampleEntryIsSelected(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	b, err := clip()
	proxytest.Must(t, err)
	first, err := Open(t.Context(), memoryFile(b))
	proxytest.Must(t, err)
	last, err := Open(t.Context(), memoryFile(withTwoSampleEntries(t, b, 2, 2)))
	proxytest.Must(t, err)
	if bytes.Equal(first.Head.Bytes, last.Head.Bytes) {
		t.Error("the init segment has a sample entry that no sample uses")
	}
}

// A file with a single keyframe is divided into segments of index.MaxKeyframeWait.
func TestSingleKeyframe(t *testing.T) {
	t.Parallel()
	asset, _ := muxFile(t, ffmpeg(t, clipDir(t), "-f", "lavfi", "-i", "testsrc2=s=96x64:r=10:d=50", "-c:v", "libx264",
		"-preset", "ultrafast", "-g", "9999", "-sc_threshold", "0", "one.mp4"))
	if len(asset.Segments) != 3 || asset.Keyed || asset.MaxSegmentDuration() != index.MaxKeyframeWait {
		t.Errorf("%d segments of up to %v, keyed: %v, want 3 of up to 20s, false", len(asset.Segments),
			asset.MaxSegmentDuration(), asset.Keyed)
	}
}

// silenceCounter is a SampleSink that counts inserted frames of mono AAC.
type silenceCounter int

func (*silenceCounter) StartTrack(int, int64) {}

func (c *silenceCounter) Add(data []byte, _, _ int, _ bool) {
	if len(data) < 5 {
		*c++
	}
}

// Video that lasts for days, as in a corrupt file, gets a bounded amount of silence, in total and per segment.
func TestSilenceIsBounded(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	b, err := clip()
	proxytest.Must(t, err)
	b = bytes.ReplaceAll(b, []byte("edts"), []byte("free")) // the edit lists would end the tracks earlier
	at := bytes.Index(b, []byte("stts")) + 12               // the video track's only entry
	binary.BigEndian.PutUint32(b[at+4:], 1<<31/500)
	asset, err := Open(t.Context(), memoryFile(b))
	proxytest.Must(t, err)
	const maxSilentFrames = 1_000_000
	total, largest := 0, 0
	for n := range asset.Segments {
		var silent silenceCounter
		proxytest.Must(t, asset.Samples(t.Context(), memoryFile(b), n, &silent))
		total, largest = total+int(silent), max(largest, int(silent))
	}
	if total == 0 || total > maxSilentFrames || largest > index.MaxSegmentSilence {
		t.Errorf("%d silent frames, and %d in one segment", total, largest)
	}
}

// A file with 64-bit chunk offsets yields the same segments as a small one.
func TestOffsetsBeyond4GB(t *testing.T) {
	t.Parallel()
	const before = 10 << 30
	dir := clipDir(t)
	_, want := muxFile(t, filepath.Join(dir, "clip.mp4"))
	small, err := os.ReadFile(filepath.Join(dir, "clip.mp4"))
	proxytest.Must(t, err)
	at := bytes.LastIndex(small, []byte("moov")) - 4
	parsed, err := box.DecodeBox(0, bytes.NewReader(small[at:]))
	proxytest.Must(t, err)
	moov := parsed.(*box.MoovBox)
	for _, trak := range moov.Traks {
		s := trak.Mdia.Minf.Stbl
		far := &box.Co64Box{}
		for _, offset := range s.Stco.ChunkOffset {
			far.ChunkOffset = append(far.ChunkOffset, before+uint64(offset))
		}
		for i, child := range s.Children {
			if child == box.Box(s.Stco) {
				s.Children[i] = far
			}
		}
	}
	large, err := os.Create(filepath.Join(dir, "large.mp4"))
	proxytest.Must(t, err)
	defer large.Close()
	_, err = large.Write(binary.BigEndian.AppendUint64([]byte("\x00\x00\x00\x01free"), before))
	proxytest.Must(t, err)
	_, err = large.WriteAt(small[:at], before)
	proxytest.Must(t, err)
	_, err = large.Seek(before+int64(at), 0)
	proxytest.Must(t, err)
	proxytest.Must(t, moov.Encode(large))
	if _, got := muxFile(t, large.Name()); !bytes.Equal(got, want) {
		t.Errorf("the %d bytes of segments differ from the %d of the small file", len(got), len(want))
	}
}
