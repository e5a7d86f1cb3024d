package vod

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/asset"
)

// sparseFile is a file of the given size that has zeros after its head.
type sparseFile struct {
	head []byte
	size int64
}

func (f sparseFile) ReadAt(b []byte, offset int64) (int, error) {
	clear(b)
	copy(b, f.head[min(offset, int64(len(f.head))):])
	return len(b), nil
}

// Size implements index.File.
func (f sparseFile) Size() int64 { return f.size }

// Range implements index.File.
func (f sparseFile) Range(_ context.Context, from, to int64) ([]byte, error) {
	b := make([]byte, min(to, f.size)-from)
	_, err := f.ReadAt(b, from)
	return b, err
}

// RoundTrip serves the file at every path.
func (f sparseFile) RoundTrip(req *http.Request) (*http.Response, error) {
	return serveContent(req, f, f.size), nil
}

// twoHourMP4 returns a file with the sample tables of two hours of 4 Mbit/s video with B-frames, and of 128 kbit/s
// AAC. As in ffmpeg's output, the tracks alternate after every video frame.
func twoHourMP4(t testing.TB) sparseFile {
	const frames, headSize = 2 * 3600 * 25, 16 << 20
	small := testMedia(t)["progressive.mp4"]
	parsed, err := box.DecodeBox(0, bytes.NewReader(small[bytes.LastIndex(small, []byte("moov"))-4:]))
	proxytest.Must(t, err)
	moov := parsed.(*box.MoovBox)
	video, audio := moov.Traks[0].Mdia.Minf.Stbl, moov.Traks[1].Mdia.Minf.Stbl
	for _, trak := range moov.Traks {
		s := trak.Mdia.Minf.Stbl
		trak.Mdia.Mdhd.Timescale, trak.Edts.Elst[0].Entries[0] = 48000, box.ElstEntry{}
		*s.Stsz, *s.Stco, *s.Stsc = box.StszBox{}, box.StcoBox{}, box.StscBox{}
	}
	*video.Ctts, *video.Stss = box.CttsBox{}, box.StssBox{}
	random, offset := rand.New(rand.NewPCG(1, 2)), uint32(headSize)
	addChunk := func(s *box.StblBox, samples, minSize, spread uint32) {
		s.Stco.ChunkOffset = append(s.Stco.ChunkOffset, offset)
		if n := len(s.Stsc.Entries); n == 0 || s.Stsc.Entries[n-1].SamplesPerChunk != samples {
			proxytest.Must(t, s.Stsc.AddEntry(uint32(len(s.Stco.ChunkOffset)), samples, 1))
		}
		for range samples {
			size := minSize + random.Uint32N(spread)
			s.Stsz.SampleSize, offset = append(s.Stsz.SampleSize, size), offset+size
			s.Stsz.SampleNumber++
		}
	}
	for n := range uint32(frames) {
		addChunk(video, 1, 5000, 30000)
		addChunk(audio, (n+1)*15/8-n*15/8, 300, 80)
		proxytest.Must(t, video.Ctts.AddSampleCountsAndOffset([]uint32{1}, []int32{1920 * []int32{1, 3, 0, 0}[n%4]}))
		if n%100 == 0 {
			video.Stss.SampleNumber = append(video.Stss.SampleNumber, n+1)
		}
	}
	*video.Stts = box.SttsBox{SampleCount: []uint32{frames}, SampleTimeDelta: []uint32{1920}}
	*audio.Stts = box.SttsBox{SampleCount: []uint32{audio.Stsz.SampleNumber}, SampleTimeDelta: []uint32{1024}}
	var head bytes.Buffer
	proxytest.Must(t, moov.Encode(&head))
	return sparseFile{head.Bytes(), int64(offset)}
}

// With the default memory budget, the indexes of 50 two-hour files stay cached, so each is read once.
func TestIndexCacheScalesWithBudget(t *testing.T) {
	t.Parallel()
	file := twoHourMP4(t)
	l, err := New(Options{Mounts: []string{"/vod/*=/*"}, MemoryBudget: 512 << 20},
		&proxytest.Upstream{RoundTripFunc: file.RoundTrip}, proxytest.Logger(t))
	proxytest.Must(t, err)
	l.cache = l
	open := func(i int) *parsedAsset {
		entry, _ := l.find(fmt.Sprintf("/vod/%d/", i))
		o, _, err := l.open(t.Context(), entry, 0, false)
		proxytest.Must(t, err)
		return o
	}
	first := open(0)
	t.Logf("the moov box has %d bytes, and the index %d", len(file.head), first.asset.Weight)
	if n := l.assets.Capacity / first.asset.Weight; n < 50 {
		t.Fatalf("the cache holds %d indexes of %d bytes, want 50 or more", n, first.asset.Weight)
	}
	count := 50
	if !*exhaustive {
		count = 2
	}
	for i := range count {
		open(i)
	}
	if open(0) != first {
		t.Error("the first index was read again")
	}
}

// BenchmarkOpen reports the cost of opening a two-hour MP4, and the size of its index.
func BenchmarkOpen(b *testing.B) {
	file := twoHourMP4(b)
	b.ReportAllocs()
	for b.Loop() {
		a, err := asset.Open(b.Context(), file)
		proxytest.Must(b, err)
		b.ReportMetric(float64(a.Weight), "index-bytes")
	}
}
