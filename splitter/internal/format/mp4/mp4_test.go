//go:build e2e

package mp4

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/bluenviron/mediacommon/v2/pkg/formats/fmp4"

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
)

// With B-frames, every frame keeps the encoder's PTS, DTS increases, and all frames decode.
func TestPTSAndDTSWithBFrames(t *testing.T) {
	f := func(name, description string, args ...string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cliptest.Encode(t, description, args...)
			file := packageAll(t, c, c.Media)
			pts, dts := sampleTimes(t, file, 1)
			want := c.Shown[:len(c.Shown)-1] // the last frame is still waiting for its duration
			for i, first := 0, c.Shown[0]; i < len(want); i++ {
				want[i] += frames.TimelineStart - first
			}
			if !slices.Equal(pts, want) {
				t.Errorf("PTS are %v, want %v", pts, want)
			}
			for i := 1; i < len(dts); i++ {
				if dts[i] <= dts[i-1] || dts[i] > pts[i] {
					t.Errorf("frame %d has DTS %d, after %d, and PTS %d", i, dts[i], dts[i-1], pts[i])
				}
			}
			if n := bytes.Count(decode(t, file, "-map", "0:v", "-fps_mode", "passthrough", "-f", "framemd5", "-"),
				[]byte("\n0,")); n != len(want) {
				t.Errorf("%d frames of %d can be decoded", n, len(want))
			}
		})
	}
	f("H.264", h264SDP, "-c:v", "libx264", "-bf", "3", "-x264-params", "b-adapt=0", "-g", "25", "-an")
	f("H.264 without B-frames, with audio", h264SDP+aacSDP, "-c:v", "libx264", "-bf", "0", "-g", "25", "-c:a", "aac")
	f("H.265", h265SDP, "-c:v", "libx265", "-x265-params", "log-level=none", "-g", "25", "-tag:v", "hvc1", "-an")
	f("Opus", h264SDP+opusSDP, "-c:v", "libx264", "-bf", "2", "-g", "25", "-c:a", "libopus")
}

// sampleTimes returns the PTS and DTS of a track's samples.
func sampleTimes(t testing.TB, file []byte, track int) (pts, dts []int64) {
	t.Helper()
	var parts fmp4.Parts
	proxytest.Must(t, parts.Unmarshal(file[bytes.Index(file, []byte("moof"))-4:]))
	for _, p := range parts {
		for _, tr := range p.Tracks {
			if at := int64(tr.BaseTime); tr.ID == track {
				for _, s := range tr.Samples {
					dts, pts = append(dts, at), append(pts, at+int64(s.PTSOffset))
					at += int64(s.Duration)
				}
			}
		}
	}
	return pts, dts
}

// A source outage of four seconds leaves a gap in the timeline, not a frame of that duration.
func TestGap(t *testing.T) {
	t.Parallel()
	const afterGap = 4 * 90000
	c := cliptest.Encode(t, h264SDP, "-c:v", "libx264", "-bf", "2", "-g", "25", "-an")
	for _, p := range c.Packets {
		if p.At >= 1 {
			ts := binary.BigEndian.Uint32(p.Raw[4:])
			binary.BigEndian.PutUint32(p.Raw[4:], ts+afterGap)
		}
	}
	file := packageAll(t, c, c.Media)
	_, dts := sampleTimes(t, file, 1)
	for i := 1; i < len(dts); i++ {
		if step := dts[i] - dts[i-1]; i != 25 && step != 3600 || i == 25 && step < afterGap {
			t.Errorf("the DTS of frame %d is %d ticks after the previous one", i, step)
		}
	}
	if last := videoDuration(t, file, 24); last != 3600 {
		t.Errorf("the last frame before the gap lasts %d ticks, want 3600", last)
	}
	decode(t, file, "-f", "null", "-")
}

// videoDuration returns the duration of the video frame in fragment i.
func videoDuration(t testing.TB, file []byte, i int) uint32 {
	t.Helper()
	var parts fmp4.Parts
	proxytest.Must(t, parts.Unmarshal(file[bytes.Index(file, []byte("moof"))-4:]))
	return parts[i].Tracks[0].Samples[0].Duration
}

// A new viewer starts at the newest keyframe, and a viewer that is far behind skips to it.
func TestStart(t *testing.T) {
	t.Parallel()
	c := cliptest.Encode(t, h264SDP, "-c:v", "libx264", "-bf", "0", "-g", "10", "-an")
	p, err := newFed(c, c.Media)
	proxytest.Must(t, err)
	early := make(chan *Fragment)
	go func() { early <- p.Start(t.Context()) }()
	for p.Work(1) {
	}
	if f := <-early; f == nil || !f.Key {
		t.Error("a viewer that joined before the first frame does not start at a keyframe")
	}
	late := p.Start(t.Context())
	if late.number != 41 {
		t.Errorf("a viewer that joins after 49 frames starts at fragment %d, want 41", late.number)
	}
	if f := p.Skip(late); f != late {
		t.Error("a viewer in the newest GOP skips")
	}
	behind := &Fragment{Begins: late.Begins - 6*time.Second}
	if f := p.Skip(behind); f != late {
		t.Error("a viewer six seconds behind does not skip to the newest keyframe")
	}
}
