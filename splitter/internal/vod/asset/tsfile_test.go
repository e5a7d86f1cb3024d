package asset

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/splittertest"
)

// frameNumbers is a SampleSink that records the numbers of splittertest frames.
type frameNumbers struct {
	numbers [2][]int // video, then audio
	dts     [2]int64 // of the first sample
	track   int
}

func (s *frameNumbers) StartTrack(number int, at int64) {
	s.track = number - 1
	s.dts[s.track] = at
}

func (s *frameNumbers) Add(data []byte, _, _ int, _ bool) {
	n := splittertest.TSFrameNumber
	if len(data) < 5 { // inserted silence
		return
	}
	if s.track == 1 {
		n = func(b []byte) int { return int(binary.BigEndian.Uint32(b[1:])) }
	}
	s.numbers[s.track] = append(s.numbers[s.track], n(data))
}

func segmentFrames(t *testing.T, a *index.Asset, from index.File, n int) *frameNumbers {
	t.Helper()
	var s frameNumbers
	if err := a.Samples(t.Context(), from, n, &s); err != nil {
		t.Fatalf("segment %d: %v", n, err)
	}
	return &s
}

// A file may have a recorder's header before its first packet, and garbage between packets.
func TestTSWithGarbage(t *testing.T) {
	t.Parallel()
	whole := &splittertest.TSFile{Seconds: 4, Packets: func(int) int { return 200 },
		Clock: func(n int) int64 { return int64(n) * 90000 }}
	ts, err := whole.Range(t.Context(), 0, whole.Size())
	proxytest.Must(t, err)
	garbage := bytes.Repeat([]byte("Garbage"), 999)
	file := memoryFile(slices.Concat(garbage, ts[:400*188], garbage[1:], ts[400*188:]))
	asset, err := Open(t.Context(), file)
	proxytest.Must(t, err)
	if got := segmentFrames(t, asset, file, 0).numbers[0]; len(got) != 4*splittertest.VideoFrameRate {
		t.Errorf("%d frames, want all", len(got))
	}
}

// A gap of minutes in a TS file is filled with the last keyframe, because players stall without video.
func TestGapInTSFreezesVideo(t *testing.T) {
	t.Parallel()
	file := &splittertest.TSFile{Seconds: 3600, Packets: func(n int) int { return 1000 + n%100 },
		Clock: func(n int) int64 {
			return int64(n+n/2005*100) * 90000
		}}
	asset, err := Open(t.Context(), file)
	proxytest.Must(t, err)
	f := func(n, first, count int) {
		t.Helper()
		got := segmentFrames(t, asset, file, n)
		if video := got.numbers[0]; len(video) != count || video[0] != first*splittertest.VideoFrameRate {
			t.Errorf("segment %d has %d frames from %v, want %d from %d", n, len(video), video[0], count,
				first*splittertest.VideoFrameRate)
		}
	}
	f(249, 1992, 8*splittertest.VideoFrameRate)
	f(255, 2004, 1) // in the middle of the gap
	f(264, 2012, 8*splittertest.VideoFrameRate)
}

// packagedTS presents a TSFile as an HLS playlist with two-second segments.
type packagedTS struct {
	*splittertest.TSFile
	text  string
	reads *int
	first int // the segment's first second
}

func (p *packagedTS) Size() int64 {
	if p.text != "" {
		return int64(len(p.text))
	}
	return 2000 * 188
}

func (p *packagedTS) Range(ctx context.Context, from, to int64) ([]byte, error) {
	*p.reads++
	if to = min(to, p.Size()); p.text != "" {
		return []byte(p.text[from:to]), nil
	}
	start := int64(p.first) * 1000 * 188
	return p.TSFile.Range(ctx, start+from, start+to)
}

func (p *packagedTS) Beside(uri string) (index.File, error) {
	n, err := strconv.Atoi(strings.TrimSuffix(uri, ".ts"))
	return &packagedTS{p.TSFile, "", p.reads, n}, err
}

// A four-hour playlist is opened by reading only its text and its first and last segments. Audio that is muxed late, as
// broadcasters do, ends up in the segment of its video.
func TestLongPlaylist(t *testing.T) {
	t.Parallel()
	file := &splittertest.TSFile{
		Seconds: 4 * 3600, Late: 1, Packets: func(int) int { return 1000 }, Clock: func(n int) int64 {
			return int64(n+90000) * 90000 & (1<<33 - 1)
		},
	}
	text := "#EXTM3U\n#EXT-X-TARGETDURATION:2\n"
	for n := range file.Seconds / 2 {
		text += fmt.Sprintf("#EXTINF:2.0,\n%d.ts\n", 2*n)
	}
	from := &packagedTS{file, text + "#EXT-X-ENDLIST\n", new(int), 0}
	asset, err := Open(t.Context(), from)
	proxytest.Must(t, err)
	opened := *from.reads
	got := segmentFrames(t, asset, from, 5000)
	if len(asset.Segments) != 7200 || asset.Duration() != 4*time.Hour || asset.Weight > 2<<20 || opened != 3 ||
		*from.reads != 5 {
		t.Errorf("%d segments, %v, %d bytes, %d+%d reads; want 7200, 4h, at most 2 MiB, 3+2", len(asset.Segments),
			asset.Duration(), asset.Weight, opened, *from.reads-opened)
	}
	if video := got.numbers[0]; video[0] != 10000*splittertest.VideoFrameRate ||
		len(video) != 2*splittertest.VideoFrameRate || got.dts[0] != int64(video[0])*3600 {
		t.Errorf("segment 5000 has %d frames from %d, DTS %d", len(video), video[0], got.dts[0])
	}
	// the keyframe's PTS is 40 ms after its DTS
	if audioFrames, first := got.numbers[1], 10000*splittertest.AudioFrameRate+2; audioFrames[0] != first ||
		len(audioFrames) != 2*splittertest.AudioFrameRate {
		t.Errorf("segment 5000 has %d audio frames from %d, want %d from %d", len(audioFrames), audioFrames[0],
			2*splittertest.AudioFrameRate, first)
	}
}
