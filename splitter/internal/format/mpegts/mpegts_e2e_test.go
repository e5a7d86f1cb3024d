//go:build e2e

package mpegts

import (
	"bytes"
	"encoding/binary"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/media/frames"
)

const (
	h264SDP = "v=0\r\nm=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\n"
	h265SDP = "v=0\r\nm=video 0 RTP/AVP 96\r\na=rtpmap:96 H265/90000\r\n"
	aacSDP  = "m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/44100/1\r\na=fmtp:97 " +
		"sizelength=13;indexlength=3;indexdeltalength=3;config=1208\r\n"
	opusSDP = "m=audio 0 RTP/AVP 97\r\na=rtpmap:97 opus/48000/2\r\n"
	mp3SDP  = "m=audio 0 RTP/AVP 14\r\n"
	ac3SDP  = "m=audio 0 RTP/AVP 97\r\na=rtpmap:97 AC3/44100/1\r\n"
)

func writeFile(t testing.TB, all []*PacketBurst) (name string) {
	t.Helper()
	var file []byte
	for _, b := range all {
		file = append(file, b.Bytes...)
	}
	name = filepath.Join(t.TempDir(), "film.ts")
	proxytest.Must(t, os.WriteFile(name, file, 0o644))
	return name
}

// run runs a program and returns its output. Anything on stderr fails the test.
func run(t testing.TB, args ...string) string {
	t.Helper()
	proxytest.Need(t, args[0], "ffmpeg")
	cmd := exec.Command(args[0], args[1:]...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil || stderr.Len() > 0 {
		t.Errorf("%s: %v\n%s", args[0], err, stderr.Bytes())
	}
	return string(out)
}

// probeTimes returns the PTS and DTS of a track's packets in seconds, as ffprobe reads them.
func probeTimes(t testing.TB, file, track string) (pts, dts []float64) {
	t.Helper()
	for line := range strings.Lines(run(t, "ffprobe", "-v", "warning", "-select_streams", track, "-show_entries",
		"packet=pts_time,dts_time", "-of", "csv=p=0", file)) {
		f := strings.Split(strings.TrimSpace(line), ",")
		if len(f) < 2 { // side data
			continue
		}
		at, err := strconv.ParseFloat(f[0], 64)
		proxytest.Must(t, err)
		before, err := strconv.ParseFloat(f[1], 64)
		proxytest.Must(t, err)
		pts, dts = append(pts, at), append(dts, before)
	}
	return pts, dts
}

// All frames decode with the encoder's PTS, B-frames included, and audio is within 20 ms of sync. The same holds after
// demultiplexing and multiplexing again.
func TestStream(t *testing.T) {
	f := func(name, description string, args ...string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cliptest.Encode(t, description, args...)
			file := writeFile(t, packageAll(t, c))
			t.Run("made", func(t *testing.T) { checkStream(t, c, file, 1) })
			t.Run("taken apart", func(t *testing.T) {
				checkStream(t, c, writeFile(t, packageAll(t, demuxFile(t, file))), 3)
			})
		})
	}
	f("H.264, AAC", h264SDP+aacSDP, "-c:v", "libx264", "-bf", "3", "-x264-params", "b-adapt=0", "-g",
		"25", "-c:a", "aac")
	f("H.265, MP3", h265SDP+mp3SDP, "-c:v", "libx265", "-x265-params", "log-level=none", "-g", "25", "-tag:v", "hvc1",
		"-c:a", "libmp3lame")
	f("Opus", h264SDP+opusSDP, "-c:v", "libx264", "-bf", "0", "-g", "25", "-c:a", "libopus")
	f("AC-3", h264SDP+ac3SDP, "-c:v", "libx264", "-bf", "0", "-g", "25", "-c:a", "ac3")
}

// A viewer can start in a stream that uses intra refresh and has no keyframe after the first.
func TestIntraRefresh(t *testing.T) {
	t.Parallel()
	c := cliptest.Encode(t, h264SDP, "-vf", "setpts=20*PTS", "-r", "2.5", "-c:v", "libx264", "-bf", "0",
		"-x264-params", "intra-refresh=1:keyint=10", "-an")
	c.Next = slices.IndexFunc(c.Packets, func(p cliptest.Packet) bool {
		return rtp.H264.IsRecoveryPoint(rtp.Payload(p.Raw))
	})
	videoFrames := run(t, "ffmpeg", "-v", "warning", "-i", writeFile(t, packageAll(t, c)), "-map", "0", "-fps_mode",
		"passthrough", "-f", "framemd5", "-")
	if n := strings.Count(videoFrames, "\n0,"); n < 40 {
		t.Errorf("%d of 100 frames can be decoded", n)
	}
}

// MPEG-2 video with B-frames is multiplexed with correct timestamps.
func TestMPEG2Video(t *testing.T) {
	t.Parallel()
	c := cliptest.MPEG2Video(t)
	checkStream(t, c, writeFile(t, packageAll(t, c)), 1)
}

// checkStream checks that a TS file has the clip's frames at the right times, except for the last frames, which the
// muxer still holds.
func checkStream(t *testing.T, c *cliptest.Clip, file string, last int) {
	t.Helper()
	pts, dts := probeTimes(t, file, "v")
	want := c.Shown[:len(c.Shown)-last]
	if len(pts) != len(want) {
		t.Fatalf("%d frames, want %d", len(pts), len(want))
	}
	begins := pts[0] - float64(want[0])/90000
	for i, at := range pts {
		if off := at - begins - float64(want[i])/90000; math.Abs(off) > 0.0001 {
			t.Errorf("the PTS of frame %d is %.4f s late", i, off)
		}
		if i > 0 && dts[i] <= dts[i-1] || dts[i] > at {
			t.Errorf("frame %d has DTS %v and PTS %v", i, dts[i], at)
		}
	}
	if len(c.Media) > 1 {
		checkAudio(t, c, file, begins)
	}
	videoFrames := run(t, "ffmpeg", "-v", "warning", "-i", file, "-map", "0", "-fps_mode", "passthrough", "-f",
		"framemd5", "-")
	if n := strings.Count(videoFrames, "\n0,"); n != len(want) {
		t.Errorf("%d frames of %d can be decoded", n, len(want))
	}
}

// checkAudio checks that few audio frames are missing, and that each is within 20 ms of its true PTS.
func checkAudio(t *testing.T, c *cliptest.Clip, file string, begins float64) {
	t.Helper()
	pts, _ := probeTimes(t, file, "a")
	var want []float64
	for _, p := range c.Packets {
		if at := float64(int32(binary.BigEndian.Uint32(p.Raw[4:])-c.First[1])) / float64(
			c.Media[1].ClockRate); p.Track == 1 && (len(want) == 0 || at > want[len(want)-1]) {
			want = append(want, at)
		}
	}
	if len(pts) < len(want)*9/10 {
		t.Errorf("%d audio frames, want about %d", len(pts), len(want))
	}
	for _, at := range pts {
		i, _ := slices.BinarySearch(want, at-begins-0.02)
		if i == len(want) || want[i] > at-begins+0.02 {
			t.Errorf("audio at %.3f s matches no source frame", at-begins)
		}
	}
}

// G.711 is converted to SMPTE 302M with the right length and level.
func TestG711AsS302M(t *testing.T) {
	t.Parallel()
	c := cliptest.G711Tone(t, 100)
	audio := run(t, "ffmpeg", "-v", "warning", "-i", writeFile(t, packageAll(t, c)), "-ar", "8000", "-ac", "1",
		"-f", "s16le", "-")
	if n := len(audio) / 2; n < 100*160*9/10 {
		t.Errorf("%d samples, want about %d", n, 100*160)
	}
	loudest := 0
	for i := 0; i+1 < len(audio); i += 2 {
		loudest = max(loudest, int(int16(binary.LittleEndian.Uint16([]byte(audio[i:])))))
	}
	if loudest < 8000 || loudest > 12000 {
		t.Errorf("a tone that reaches 10000 reaches %d", loudest)
	}
}

// Each PCR equals its packet's send time, and PCRs are at most 100 ms apart (§2.7.2).
func TestPCR(t *testing.T) {
	t.Parallel()
	f := func(name, rate string) {
		c := cliptest.Encode(t, h264SDP+aacSDP, "-c:v", "libx264", "-bf", "2", "-g", "25", "-c:a", "aac", "-r", rate)
		last := time.Duration(-1)
		for i, b := range packageAll(t, c) {
			n := len(b.Bytes) / packetSize
			for k := range n {
				p := b.Bytes[k*packetSize:][:packetSize]
				if !hasPCR(p) {
					continue
				}
				at, due := readPCR(p), b.At+b.Lasts*time.Duration(k)/time.Duration(n)
				if off := at - due; off.Abs() > time.Microsecond {
					t.Errorf("%s: a PCR in burst %d is off by %v", name, i, off)
				}
				if step := at - last; last >= 0 && (step <= 0 || step > 100*time.Millisecond) {
					t.Errorf("%s: %v between two PCRs at burst %d", name, step, i)
				}
				last = at
			}
		}
		if last < 0 {
			t.Errorf("%s: there is no PCR", name)
		}
	}
	f("25 fps", "25")
	f("5 fps", "5")
}

// Continuity counters have no gaps, which players would treat as damage. PCR-only packets do not increment them.
func TestContinuityCounters(t *testing.T) {
	t.Parallel()
	// small frames, with PCR-only packets among them
	c := cliptest.Encode(t, h264SDP, "-c:v", "libx264", "-bf", "0", "-r", "5", "-an")
	last := map[uint16]byte{}
	for i, b := range packageAll(t, c) {
		for p := range slices.Chunk(b.Bytes, packetSize) {
			before, known := last[pidOf(p)]
			if p[3]&0x10 != 0 {
				before = (before + 1) & 15
			}
			if last[pidOf(p)] = p[3] & 15; known && p[3]&15 != before {
				t.Errorf("burst %d: PID %#x has continuity counter %d, want %d", i, pidOf(p), p[3]&15, before)
			}
		}
	}
}

// readPCR returns the PCR of a packet.
func readPCR(p []byte) time.Duration {
	steps := (uint64(binary.BigEndian.Uint32(p[6:]))<<1|uint64(p[10]>>7))*300 +
		uint64(binary.BigEndian.Uint16(p[10:])&0x1ff)
	return time.Duration(steps) * 1000 / 27
}

// A new viewer starts at the PSI before the newest keyframe, and a viewer that is far behind skips there.
func TestStart(t *testing.T) {
	t.Parallel()
	c := cliptest.Encode(t, h264SDP, "-c:v", "libx264", "-bf", "0", "-g", "10", "-an")
	p, err := newFed(c, c.Media)
	proxytest.Must(t, err)
	early := make(chan *PacketBurst)
	go func() { early <- p.Start(t.Context()) }()
	for p.Work(1) {
	}
	first := <-early
	for name, b := range map[string]*PacketBurst{"early": first, "late": p.Start(t.Context())} {
		if b == nil || !slices.Equal(b.Bytes[:3], []byte{0x47, 0x40, 0}) || b.Bytes[2*packetSize+5]&0x40 == 0 {
			t.Errorf("the %s viewer does not start with PSI and a keyframe", name)
		}
	}
	late := p.Start(t.Context())
	if got := (late.At - duration(frames.TimelineStart) + muxDelay).Round(
		time.Millisecond); got != 1600*time.Millisecond {
		t.Errorf("a viewer that joins after 49 frames starts at %v, want 1.6 s", got)
	}
	if b := p.Skip(late); b != late {
		t.Error("a viewer in the newest GOP skips")
	}
	if b := p.Skip(&PacketBurst{At: late.At - 6*time.Second, offset: -1}); b != late {
		t.Error("a viewer six seconds behind does not skip to the newest keyframe")
	}
}

// A flow that is already MPEG-TS passes byte for byte, and players start at the PSI before a keyframe.
func TestPassthrough(t *testing.T) {
	t.Parallel()
	mux := packageAll(t, cliptest.Encode(t, h264SDP+aacSDP, "-c:v", "libx264", "-bf", "0", "-g", "10", "-c:a", "aac"))
	var file []byte
	for _, b := range mux {
		file = append(file, b.Bytes...)
	}
	c := cliptest.TransportStream(t, file)
	var got []byte
	p, err := newFed(c, c.Media)
	proxytest.Must(t, err)
	first := p.tracker.Newest()
	for p.Work(1) {
	}
	begins := p.Start(t.Context())
	p.Close()
	for b := first.Next(t.Context()); b != nil; b = b.Next(t.Context()) {
		got = append(got, b.Bytes...)
	}
	if !bytes.Equal(got, file) {
		t.Errorf("%d bytes come out as %d others", len(file), len(got))
	}
	if !slices.Equal(begins.Bytes[:3], []byte{0x47, 0x40, 0}) || begins.Bytes[2*packetSize+5]&0x40 == 0 {
		t.Error("a player does not start with PSI and a keyframe")
	}
}

// BenchmarkPackage measures packaging two seconds of 25 fps video with audio. The cost is independent of the number of
// viewers.
func BenchmarkPackage(b *testing.B) {
	c := cliptest.Encode(b, h264SDP+aacSDP, "-c:v", "libx264", "-bf", "0", "-g", "50", "-b:v", "4M", "-minrate", "4M",
		"-maxrate", "4M", "-bufsize", "4M", "-x264-params", "nal-hrd=cbr", "-c:a", "aac")
	size := 0
	for _, p := range c.Packets {
		size += len(p.Raw)
	}
	b.SetBytes(int64(size))
	b.ReportAllocs()
	for b.Loop() {
		c.Next = 0
		p, err := newFed(c, c.Media)
		if err != nil {
			b.Fatal(err)
		}
		for p.Work(1 << 20) {
		}
	}
}

// With Gather set, the same bytes come in fewer bursts, and each keyframe still starts a burst.
func TestGather(t *testing.T) {
	t.Parallel()
	c := cliptest.Encode(t, h264SDP+aacSDP, "-c:v", "libx264", "-bf", "0", "-g", "13", "-c:a", "aac")
	f := func(gather time.Duration) (stream []byte, n, keys int) {
		c.Next = 0
		p, err := newFed(c, c.Media)
		proxytest.Must(t, err)
		p.Gather = gather
		first := p.tracker.Newest()
		for p.Work(1000) {
		}
		p.Close()
		for b := first.Next(t.Context()); b != nil; b = b.Next(t.Context()) {
			if n++; bytes.HasPrefix(b.Bytes, []byte{0x47, 0x40, 0}) && b.Bytes[2*packetSize+5]&0x40 != 0 {
				keys++
			}
			stream = append(stream, b.Bytes...)
		}
		return stream, n, keys
	}
	all, videoFrames, _ := f(0)
	some, n, keys := f(200 * time.Millisecond)
	if !bytes.HasPrefix(all, some) || len(some) < len(all)*8/10 {
		t.Error("Gather changes the stream's bytes")
	}
	if n > videoFrames/3 || keys != 4 {
		t.Errorf("%d bursts of %d frames, %d of them with keyframes, want 4", n, videoFrames, keys)
	}
}
