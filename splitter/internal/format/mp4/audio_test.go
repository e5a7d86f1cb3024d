//go:build e2e

package mp4

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
)

// When audio stops, as with a muted microphone, silence is added up to the newest video frame so that playback
// continues.
func TestSilenceFillsMissingAudio(t *testing.T) {
	f := func(name, description string, args ...string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cliptest.Encode(t, h264SDP+description,
				append([]string{"-c:v", "libx264", "-bf", "0", "-g", "25"}, args...)...)
			c.Packets = slices.DeleteFunc(c.Packets, func(p cliptest.Packet) bool { return p.Track == 1 && p.At > 0.5 })
			file := packageAll(t, c, c.Media)
			video, _ := sampleTimes(t, file, 1)
			audio, _ := sampleTimes(t, file, 2)
			end, of := float64(audio[len(audio)-1])/float64(c.Media[1].ClockRate), float64(video[len(video)-1])/90000
			if end < of-0.03 {
				t.Errorf("audio ends at %.3f s, video at %.3f s", end, of)
			}
			decode(t, file, "-f", "null", "-")
		})
	}
	f("AAC", aacSDP, "-c:a", "aac")
	f("AAC stereo", "m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/44100/2\r\na=fmtp:97 "+
		"sizelength=13;indexlength=3;indexdeltalength=3;config=1210\r\n",
		"-c:a", "aac", "-ac", "2")
	f("Opus", opusSDP, "-c:a", "libopus")
}

// MP3 is packaged in an audio-only stream, but left out next to video, which browsers would otherwise refuse.
func TestMP3OnlyWithoutVideo(t *testing.T) {
	t.Parallel()
	const mp3SDP = "m=audio 0 RTP/AVP 14\r\na=rtpmap:14 MPA/90000\r\n"
	c := cliptest.Encode(t, "v=0\r\n"+mp3SDP, "-vn", "-c:a", "libmp3lame")
	if audio := decode(t, packageAll(t, c, c.Media), "-f", "s16le", "-ac", "1", "-ar", "44100",
		"-"); len(audio) < 2*44100 {
		t.Errorf("%d bytes of audio", len(audio))
	}
	s, err := sdp.Parse([]byte(h264SDP + mp3SDP))
	proxytest.Must(t, err)
	p, err := newFed(c, s.Media)
	proxytest.Must(t, err)
	if p.audio != nil {
		t.Error("MP3 was packaged next to video")
	}
}

// G.711 decodes from the MP4 to exactly the source's samples.
func TestG711IsLossless(t *testing.T) {
	f := func(encoding string, dts func([]byte) []byte) {
		t.Helper()
		s, err := sdp.Parse([]byte("v=0\r\nm=audio 0 RTP/AVP 96\r\na=rtpmap:96 " + encoding + "/8000\r\n"))
		proxytest.Must(t, err)
		c := &cliptest.Clip{Media: s.Media, First: []uint32{0}}
		var sent []byte
		for i := range 100 {
			raw := append([]byte{0x80, 96}, make([]byte, 10)...)
			binary.BigEndian.PutUint32(raw[4:], uint32(160*i))
			for range 160 {
				sent = append(sent, byte(len(sent)*7))
			}
			c.Packets = append(c.Packets, cliptest.Packet{Raw: append(raw, sent[160*i:]...)})
		}
		got := decode(t, packageAll(t, c, c.Media), "-f", "s16be", "-")
		if want := dts(sent); len(got) < len(want)*9/10 || !bytes.Equal(got, want[:len(got)]) {
			t.Errorf("%s: %d bytes that differ from the %d of the source", encoding, len(got), len(want))
		}
	}
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	f("PCMU", func(b []byte) []byte { var c g711.Mulaw; c.Unmarshal(b); return c })
	f("PCMA", func(b []byte) []byte { var c g711.Alaw; c.Unmarshal(b); return c })
}
