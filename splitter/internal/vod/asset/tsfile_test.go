package asset

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/vodtest"
)

// A TS file with 188- or 192-byte packets yields the packets of its source, and is opened with two reads.
func TestTSMatchesSource(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	ffmpeg(t, dir, "-f", "lavfi", "-i", "testsrc2=s=96x64:r=25:d=60", "-f", "lavfi", "-i", "sine=r=48000:d=60", "-c:v",
		"libx264", "-preset", "ultrafast", "-bf", "2", "-g", "40", "-c:a", "ac3", "long.mp4")
	want := probePackets(t, filepath.Join(dir, "long.mp4"))
	f := func(name string, args ...string) {
		t.Run(name, func(t *testing.T) {
			d := openFile(t, ffmpeg(t, dir, append(append([]string{"-i", "long.mp4", "-c", "copy"}, args...), name)...))
			asset, err := Open(t.Context(), d)
			proxytest.Must(t, err)
			opened := d.reads
			checkPackets(t, asset, d, want, 0.001)
			if len(asset.Segments) != 8 || asset.Rate != 25 ||
				(asset.Duration()-60*time.Second).Abs() > 100*time.Millisecond || opened > 2 {
				t.Errorf("%d segments, %v fps, %v, read %d times, want 8, 25, 1m, 2 at most", len(asset.Segments),
					asset.Rate, asset.Duration(), opened)
			}
		})
	}
	f("plain.ts", "-output_ts_offset", "95425") // the PTS wraps after 18 s
	f("times.m2ts", "-mpegts_m2ts_mode", "1")
}

// frameNumbers is a SampleSink that records the numbers of vodtest frames.
type frameNumbers struct {
	numbers [2][]int // video, then audio
	dts     [2]int64 // of the first sample
	track   int
}

func (s *frameNumbers) Track(number int, at int64) {
	s.track = number - 1
	s.dts[s.track] = at
}

func (s *frameNumbers) Add(data []byte, _, _ int, _ bool) {
	n := vodtest.TSFrameNumber
	if len(data) < 5 { // inserted silence
		return
	}
	if s.track == 1 {
		n = func(b []byte) int { return int(binary.BigEndian.Uint32(b[1:])) }
	}
	s.numbers[s.track] = append(s.numbers[s.track], n(data))
}

func segmentFrames(t *testing.T, a *Asset, from File, n int) *frameNumbers {
	t.Helper()
	var s frameNumbers
	if err := a.Samples(t.Context(), from, n, &s); err != nil {
		t.Fatalf("segment %d: %v", n, err)
	}
	return &s
}

// A segment of a 4 GB TS file is found in a few reads, despite a variable bitrate and discontinuities. Its contents do
// not depend on earlier seeks.
func TestSeekInLongTS(t *testing.T) {
	t.Parallel()
	f := func(name string, maxReads int, clock func(n int) int64) {
		file := func() *vodtest.TSFile {
			return &vodtest.TSFile{Seconds: 4 * 3600, Late: 1, Clock: clock, Packets: func(n int) int {
				return 250 + n*7919%1500 + n/1800%3*500
			}}
		}
		one, other := file(), file()
		asset, err := Open(t.Context(), one)
		proxytest.Must(t, err)
		opened := len(one.Reads)
		again, err := Open(t.Context(), other)
		proxytest.Must(t, err)
		if len(asset.Segments) != 1800 || asset.Duration() != 4*time.Hour || asset.Version != again.Version ||
			opened > maxReads {
			t.Errorf("%s: %d segments of %v, versions %s and %s, %d reads, want 1800 of 4h, the same, and %d", name,
				len(asset.Segments), asset.Duration(), asset.Version, again.Version, opened, maxReads)
		}
		order := []int{1000, 1001, 1799, 0, 900}
		for _, n := range order {
			segmentFrames(t, again, other, n)
		}
		for _, n := range slices.Backward(order) {
			before := len(one.Reads)
			got := segmentFrames(t, asset, one, n)
			if want := segmentFrames(t, again, other, n); !reflect.DeepEqual(got, want) {
				t.Errorf("%s: segment %d depends on earlier seeks", name, n)
			}
			first, video, audioFrames := 8*n*vodtest.VideoFrameRate, got.numbers[0], got.numbers[1]
			if start := 8 * n * vodtest.AudioFrameRate; n > 0 && audioFrames[0] != start+2 ||
				n < 1799 && len(audioFrames) < 8*vodtest.AudioFrameRate {
				t.Errorf("%s: segment %d has %d audio frames from %d, want %d from %d", name, n, len(audioFrames),
					audioFrames[0], 8*vodtest.AudioFrameRate, start+2)
			}
			if video[0] != first || len(video) != 8*vodtest.VideoFrameRate || got.dts[0] != int64(first)*3600 ||
				len(one.Reads)-before > 9 {
				t.Errorf("%s: segment %d has %d frames from %d, DTS %d, after %d reads, want %d from %d", name, n,
					len(video), video[0], got.dts[0], len(one.Reads)-before, 8*vodtest.VideoFrameRate, first)
			}
		}
	}
	// wraps after about an hour and a half
	f("even", 20, func(n int) int64 { return int64(n+90000) * 90000 & (1<<33 - 1) })
	f("jumps", 120, func(n int) int64 {
		switch {
		case n < 7201:
			return int64(n) * 90000
		case n < 12000:
			return int64(n+50000) * 90000
		}
		return int64(n-11000) * 90000
	})
}

// Recordings that all start with the same timestamp play one after the other, whatever their lengths and bitrates.
func TestJoinedRecordings(t *testing.T) {
	t.Parallel()
	type part struct{ seconds, packets int } // packets per second
	f := func(parts ...part) {
		t.Helper()
		var clock, packets []int
		for _, p := range parts {
			for n := range p.seconds {
				clock, packets = append(clock, n), append(packets, p.packets)
			}
		}
		file := &vodtest.TSFile{Seconds: len(clock), Packets: func(n int) int { return packets[min(n, len(clock)-1)] },
			Clock: func(n int) int64 { return int64(clock[n]+1) * 90000 }}
		asset, err := Open(t.Context(), file)
		proxytest.Must(t, err)
		var video, audio []int
		for n := range asset.Segments {
			got := segmentFrames(t, asset, file, n)
			video, audio = append(video, got.numbers[0]...), append(audio, got.numbers[1]...)
		}
		isWhole := func(all []int, rate int) bool {
			return len(all) == len(clock)*rate && slices.IsSorted(all) && len(slices.Compact(all)) == len(clock)*rate
		}
		if asset.Duration() != time.Duration(len(clock))*time.Second || !isWhole(video, vodtest.VideoFrameRate) ||
			!isWhole(audio, vodtest.AudioFrameRate) {
			t.Errorf("%v: %v with %d video and %d audio frames", parts, asset.Duration(), len(video), len(audio))
		}
	}
	f(part{30, 1300}, part{20, 1300})
	f(part{20, 1300}, part{30, 1300})
	f(part{5, 400}, part{100, 400}, part{3, 400})
	f(part{4, 200}, part{4, 200}, part{9, 200}, part{2, 200}, part{4, 200})
	f(part{31, 600}, part{90, 200}, part{20, 1500})
}

// A file may have a recorder's header before its first packet, and garbage between packets.
func TestTSWithGarbage(t *testing.T) {
	t.Parallel()
	whole := &vodtest.TSFile{Seconds: 4, Packets: func(int) int { return 200 },
		Clock: func(n int) int64 { return int64(n) * 90000 }}
	ts, err := whole.Range(t.Context(), 0, whole.Size())
	proxytest.Must(t, err)
	garbage := bytes.Repeat([]byte("Garbage"), 999)
	file := memoryFile(slices.Concat(garbage, ts[:400*188], garbage[1:], ts[400*188:]))
	asset, err := Open(t.Context(), file)
	proxytest.Must(t, err)
	if got := segmentFrames(t, asset, file, 0).numbers[0]; len(got) != 4*vodtest.VideoFrameRate {
		t.Errorf("%d frames, want all", len(got))
	}
}

// A gap of minutes in a TS file is filled with the last keyframe, because players stall without video.
func TestGapInTSFreezesVideo(t *testing.T) {
	t.Parallel()
	file := &vodtest.TSFile{Seconds: 3600, Packets: func(n int) int { return 1000 + n%100 }, Clock: func(n int) int64 {
		return int64(n+n/2005*100) * 90000
	}}
	asset, err := Open(t.Context(), file)
	proxytest.Must(t, err)
	f := func(n, first, count int) {
		t.Helper()
		got := segmentFrames(t, asset, file, n)
		if video := got.numbers[0]; len(video) != count || video[0] != first*vodtest.VideoFrameRate {
			t.Errorf("segment %d has %d frames from %v, want %d from %d", n, len(video), video[0], count,
				first*vodtest.VideoFrameRate)
		}
	}
	f(249, 1992, 8*vodtest.VideoFrameRate)
	f(255, 2004, 1) // in the middle of the gap
	f(264, 2012, 8*vodtest.VideoFrameRate)
}

// An unplayable TS file yields a FormatError that names the defect. A truncated one plays up to its end.
func TestMalformedTS(t *testing.T) {
	t.Parallel()
	dir := clipDir(t)
	read := func(args ...string) []byte {
		b, err := os.ReadFile(ffmpeg(t, dir, append([]string{"-i", "clip.mp4", "-c", "copy"}, args...)...))
		proxytest.Must(t, err)
		return b
	}
	f := func(name string, file []byte, want string) {
		t.Helper()
		_, err := Open(t.Context(), memoryFile(file))
		var formatErr FormatError
		if !errors.As(err, &formatErr) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want a FormatError with %q", name, err, want)
		}
	}
	whole := read("film.ts")
	f("no keyframes", read("-bsf:v", "h264_mp4toannexb,filter_units=remove_types=5", "unkeyed.ts"),
		"the video has no keyframe")
	f("scrambled", []byte(scrambled(string(whole))),
		"the transport stream has no supported tracks, or is encrypted")
	f("garbage at the end", append(bytes.Clone(whole), bytes.Repeat([]byte{9}, 100<<20)...), "no frames in the last")
	half := append(memoryFile(whole[:len(whole)/2/188*188+100]), make([]byte, 4<<20)...) // preallocated by the recorder
	asset, err := Open(t.Context(), half)
	proxytest.Must(t, err)
	muxAll(t, asset, half)
	if asset.Duration() < 9*time.Second || asset.Duration() > 11*time.Second {
		t.Errorf("duration %v, want about 10s", asset.Duration())
	}
}

// packagedTS presents a TSFile as an HLS playlist with two-second segments.
type packagedTS struct {
	*vodtest.TSFile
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

func (p *packagedTS) Beside(uri string) (File, error) {
	n, err := strconv.Atoi(strings.TrimSuffix(uri, ".ts"))
	return &packagedTS{p.TSFile, "", p.reads, n}, err
}

// A four-hour playlist is opened by reading only its text and its first and last segments. Audio that is muxed late, as
// broadcasters do, ends up in the segment of its video.
func TestLongPlaylist(t *testing.T) {
	t.Parallel()
	file := &vodtest.TSFile{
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
	if video := got.numbers[0]; video[0] != 10000*vodtest.VideoFrameRate || len(video) != 2*vodtest.VideoFrameRate ||
		got.dts[0] != int64(video[0])*3600 {
		t.Errorf("segment 5000 has %d frames from %d, DTS %d", len(video), video[0], got.dts[0])
	}
	// the keyframe's PTS is 40 ms after its DTS
	if audioFrames, first := got.numbers[1], 10000*vodtest.AudioFrameRate+2; audioFrames[0] != first ||
		len(audioFrames) != 2*vodtest.AudioFrameRate {
		t.Errorf("segment 5000 has %d audio frames from %d, want %d from %d", len(audioFrames), audioFrames[0],
			2*vodtest.AudioFrameRate, first)
	}
}
