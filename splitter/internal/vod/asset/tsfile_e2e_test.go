//go:build e2e

package asset

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/splittertest"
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
		var formatErr index.FormatError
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

// A segment of a 4 GB TS file is found in a few reads, despite a variable bitrate and discontinuities. Its contents do
// not depend on earlier seeks.
func TestSeekInLongTS(t *testing.T) {
	t.Parallel()
	f := func(name string, maxReads int, clock func(n int) int64) {
		file := func() *splittertest.TSFile {
			return &splittertest.TSFile{Seconds: 4 * 3600, Late: 1, Clock: clock, Packets: func(n int) int {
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
			first, video, audioFrames := 8*n*splittertest.VideoFrameRate, got.numbers[0], got.numbers[1]
			if start := 8 * n * splittertest.AudioFrameRate; n > 0 && audioFrames[0] != start+2 ||
				n < 1799 && len(audioFrames) < 8*splittertest.AudioFrameRate {
				t.Errorf("%s: segment %d has %d audio frames from %d, want %d from %d", name, n, len(audioFrames),
					audioFrames[0], 8*splittertest.AudioFrameRate, start+2)
			}
			if video[0] != first || len(video) != 8*splittertest.VideoFrameRate || got.dts[0] != int64(first)*3600 ||
				len(one.Reads)-before > 9 {
				t.Errorf("%s: segment %d has %d frames from %d, DTS %d, after %d reads, want %d from %d", name, n,
					len(video), video[0], got.dts[0], len(one.Reads)-before, 8*splittertest.VideoFrameRate, first)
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
		file := &splittertest.TSFile{Seconds: len(clock), Packets: func(n int) int { return packets[min(n, len(clock)-1)] },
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
		if asset.Duration() != time.Duration(len(clock))*time.Second || !isWhole(video, splittertest.VideoFrameRate) ||
			!isWhole(audio, splittertest.AudioFrameRate) {
			t.Errorf("%v: %v with %d video and %d audio frames", parts, asset.Duration(), len(video), len(audio))
		}
	}
	f(part{30, 1300}, part{20, 1300})
	f(part{20, 1300}, part{30, 1300})
	f(part{5, 400}, part{100, 400}, part{3, 400})
	f(part{4, 200}, part{4, 200}, part{9, 200}, part{2, 200}, part{4, 200})
	f(part{31, 600}, part{90, 200}, part{20, 1500})
}
