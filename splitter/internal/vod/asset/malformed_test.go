package asset

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/vodtest"
)

// memoryFile is a File in memory.
type memoryFile []byte

func (m memoryFile) Size() int64 { return int64(len(m)) }

func (m memoryFile) Range(_ context.Context, from, to int64) ([]byte, error) {
	return m[min(from, m.Size()):min(to, m.Size())], nil
}

// A malformed MP4 yields a FormatError that names the defect.
func TestMalformedMP4(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	f := func(name string, file []byte, want string) {
		t.Helper()
		_, err := Open(t.Context(), memoryFile(file))
		var formatErr FormatError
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

// A file with a single keyframe is divided into segments of maxKeyframeWait.
func TestSingleKeyframe(t *testing.T) {
	t.Parallel()
	asset, _ := muxFile(t, ffmpeg(t, clipDir(t), "-f", "lavfi", "-i", "testsrc2=s=96x64:r=10:d=50", "-c:v", "libx264",
		"-preset", "ultrafast", "-g", "9999", "-sc_threshold", "0", "one.mp4"))
	if len(asset.Segments) != 3 || asset.Keyed || asset.MaxSegmentDuration() != maxKeyframeWait {
		t.Errorf("%d segments of up to %v, keyed: %v, want 3 of up to 20s, false", len(asset.Segments),
			asset.MaxSegmentDuration(), asset.Keyed)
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
	var total, largest uint32
	for _, run := range asset.reader.(compactSampleIndex)[1].runs {
		total, largest = total+uint32(run.silence), max(largest, uint32(run.silence))
	}
	if total == 0 || total > maxSilentFrames || largest > maxSegmentSilence {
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

// Any file is either opened or refused, without a panic.
func FuzzOpen(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x10ftypisom\x00\x00\x02\x00\x00\x00\x00\x08moov"))
	if b, err := clip(); err == nil {
		f.Add(b[bytes.LastIndex(b, []byte("moov"))-4:])
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		asset, err := Open(t.Context(), memoryFile(file))
		if err != nil {
			return
		}
		for n := range min(len(asset.Segments), 20) {
			asset.MuxSegment(t.Context(), memoryFile(file), n, AllTracks, 0) //nolint:errcheck // errors are expected
		}
	})
}

// sparseFragments is a file of identical fragments that lie far apart.
type sparseFragments struct {
	head, fragment []byte
	stride, count  int64
	reads          int
}

func (w *sparseFragments) Size() int64 { return int64(len(w.head)) + w.stride*w.count }

func (w *sparseFragments) Range(_ context.Context, from, to int64) ([]byte, error) {
	w.reads++
	b := make([]byte, min(to, w.Size())-from)
	put := func(at int64, what []byte) {
		if at < to && at+int64(len(what)) > from {
			copy(b[max(0, at-from):], what[max(0, from-at):])
		}
	}
	put(0, w.head)
	for n := range w.count {
		put(int64(len(w.head))+n*w.stride, w.fragment)
	}
	return b, nil
}

// A large file with many fragments and no index is refused after a few reads.
func TestUnindexedFragmentsAreRefusedEarly(t *testing.T) {
	b := vodtest.FragmentedMP4(1)
	moof, mdat := bytes.Index(b, []byte("moof"))-4, bytes.Index(b, []byte("mdat"))-4
	w := &sparseFragments{head: b[:moof], fragment: b[moof:], stride: 20 << 20, count: 1000}
	binary.BigEndian.PutUint32(b[mdat:], uint32(w.stride)-uint32(mdat-moof))
	_, err := Open(t.Context(), w)
	if formatErr := FormatError(""); !errors.As(err, &formatErr) || !strings.Contains(err.Error(), "no index") ||
		w.reads > 15 {
		t.Errorf("%v after %d reads, want a FormatError after 15 at most", err, w.reads)
	}
}

// A few bytes of trun boxes can declare any number of samples. The segment is refused before they are allocated.
func TestSegmentSampleLimit(t *testing.T) {
	file := vodtest.FragmentedMP4(1)
	a, err := Open(t.Context(), memoryFile(file))
	proxytest.Must(t, err)
	trun := []byte("\x00\x00\x00\x10trun\x00\x00\x00\x00\x00\x00\x04\x00") // 1024 samples with default values
	moof := makeBox("moof", makeBox("traf", append(makeBox("tfhd", []byte{0, 0, 0, 0, 0, 0, 0, 1}),
		bytes.Repeat(trun, maxSegmentSamples/1024+1)...)))
	copy(file[bytes.Index(file, []byte("moof"))-4:], moof)
	_, err = a.MuxSegment(t.Context(), memoryFile(file), 0, AllTracks, 0)
	if !strings.Contains(fmt.Sprint(err), "too many samples") {
		t.Errorf("got %v", err)
	}
}

func TestLimitedSinkStopsAtItsLimits(t *testing.T) {
	for size, fit := range map[int]int{0: maxSegmentSamples, 1 << 20: maxSegmentSize >> 20} {
		sink, data := sizeLimitedSink{SampleSink: &frameNumbers{}}, make([]byte, size)
		sink.samples, sink.bytes = fit-1, int64((fit-1)*size)
		if sink.Add(nil, 1, 0, true); sink.isExceeded() {
			t.Errorf("%d samples of %d bytes are refused", fit, size)
		}
		sink.bytes += int64(size)
		if sink.Add(data, 1, 0, true); !sink.isExceeded() {
			t.Errorf("%d samples of %d bytes are accepted", fit+1, size)
		}
	}
}
