//go:build e2e

package replay

import (
	"bytes"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/codec"
)

// run passes a file to ffmpeg or ffprobe, which must not complain, and returns the lines of its output.
func run(t *testing.T, program string, file []byte, args string) []string {
	t.Helper()
	proxytest.Need(t, program, "ffmpeg")
	cmd := exec.Command(program, append([]string{"-v", "error", "-i", proxytest.File(t, "clip", file)},
		strings.Fields(args)...)...)
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil || complaints.Len() > 0 {
		t.Fatalf("%s: %v\n%s", program, err, &complaints)
	}
	return strings.Fields(string(out))
}

// pictures decodes a file, and returns a checksum of each video frame.
func pictures(t *testing.T, file []byte) (sums []string) {
	t.Helper()
	for _, field := range run(t, "ffmpeg", file, "-map 0:v -fps_mode passthrough -f framemd5 - -map 0:a -f null -") {
		if len(field) == 32 {
			sums = append(sums, field)
		}
	}
	return sums
}

func TestClipsShowTheirRange(t *testing.T) {
	t.Parallel()
	f, s := newFixture(t, 5*time.Minute), embedded(t)
	f.record("main", 0, s[:100], 50, "v", "de", "en")
	f.run++
	f.record("main", 10, s[125:175], 10, "v", "de", "en") // most of these segments start without a keyframe
	all := pictures(t, livetest.Clip(t))
	for _, c := range []struct {
		name            string
		start, duration float64
		isMP4           bool
		want            []string
	}{
		{"MP4 across a gap", 1.4, 10, true, slices.Concat(all[35:100], all[125:160])},
		{"TS across a gap", 1.4, 10, false, slices.Concat(all[25:100], all[125:160])},
		{"MP4 from too early", -100, 101, true, all[:25]},
		{"MP4 from within a gap", 6, 60, true, all[125:175]},
		{"TS from within a long GOP", 10.9, 60, false, all[125:175]},
	} {
		_, file := f.download(f.request(c.start, c.duration, c.isMP4))
		if got := pictures(t, file); !slices.Equal(got, c.want) {
			t.Errorf("%s: %d frames from %d on, want %d", c.name, len(got), slices.Index(all, got[0]), len(c.want))
		}
	}
	_, file := f.download(f.request(1.4, 10, true))
	got := run(t, "ffprobe", file, "-show_entries format=duration:stream=start_time:stream_tags=language -of csv=p=0")
	// The audio before the gap lasts 31 ms longer than its video.
	if want := "0.000000,und 0.000000,deu 0.000000,eng 4.031000"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if string(file[len("....ftypisom....isomiso2mp41...."):][:4]) != "moov" {
		t.Error("moov is not first")
	}
}

func TestClipsFollowNewParameters(t *testing.T) {
	t.Parallel()
	encode := func(video, rtpmap string) source {
		return newSource(t, cliptest.Encode(t, "v=0\r\nm=video 0 RTP/AVP 96\r\na=rtpmap:96 "+rtpmap+"/90000\r\n"+
			"m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/48000/1\r\n"+
			"a=fmtp:97 mode=AAC-hbr;sizelength=13;indexlength=3;indexdeltalength=3;config=1188\r\n",
			"-c:v", video, "-preset", "ultrafast", "-pix_fmt", "yuv420p", "-bf", "2", "-g", "25",
			"-c:a", "aac", "-ar", "48000"))[:25]
	}
	f := newFixture(t, 5*time.Minute)
	for i, s := range []source{embedded(t)[:25], encode("libx264", "H264"), encode("libx265", "H265")} {
		f.run++
		f.record("main", float64(i), s, 25, "v", "de")
	}
	for _, isMP4 := range []bool{true, false} {
		_, file := f.download(f.request(0, 2, isMP4))
		sizes := run(t, "ffprobe", file, "-select_streams v -show_entries frame=width -of default=nw=1:nk=1")
		if len(pictures(t, file)) < 48 || !slices.Equal(slices.Compact(sizes), []string{"640", "160"}) {
			t.Errorf("MP4 %v: widths %v", isMP4, sizes)
		}
	}
	err := f.clips.Serve(t.Context(), f.request(0, 3, true), nil)
	if proxytest.ReasonOf(err) != proxy.UnsupportedCodec {
		t.Errorf("an MP4 with two codecs: %v", err)
	}
	_, ts := f.download(f.request(0, 3, false))
	var versions []byte
	for p := range slices.Chunk(ts, tsrtp.PacketSize) {
		if tsrtp.PID(p) == 0x1000 && codec.TSStartsUnit(p) {
			versions = append(versions, codec.TSPayload(p)[6]>>1&31)
		}
	}
	if versions = slices.Compact(versions); !slices.Equal(versions, []byte{0, 1}) {
		t.Errorf("versions of the PMT: %v", versions)
	}
}

func TestG711ReturnsToPCM(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 5*time.Minute)
	f.record("main", 0, newSource(t, cliptest.G711Tone(t, 100)), 5, "de")
	_, ts := f.download(f.request(0, 1, false))
	got := run(t, "ffprobe", ts, "-show_entries stream=codec_name -of csv=p=0")
	if !strings.HasPrefix(got[0], "s302m") {
		t.Errorf("got %q", got)
	}
}
