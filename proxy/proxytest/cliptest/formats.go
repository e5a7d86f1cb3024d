package cliptest

import (
	"bytes"
	"encoding/binary"
	"math"
	"os/exec"
	"testing"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpmpeg1video"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
)

// newPacket returns an RTP packet with a minimal header.
func newPacket(track int, seq uint16, ts uint32, payload []byte) Packet {
	raw := make([]byte, 12, 12+len(payload))
	raw[0], raw[1] = 0x80, 96
	binary.BigEndian.PutUint16(raw[2:], seq)
	binary.BigEndian.PutUint32(raw[4:], ts)
	return Packet{Track: track, Raw: append(raw, payload...)}
}

// G711Tone returns the given number of 20 ms packets of a G.711 A-law tone, with a peak amplitude of 10000.
func G711Tone(t testing.TB, packets int) *Clip {
	t.Helper()
	s, err := sdp.Parse([]byte("v=0\r\nm=audio 0 RTP/AVP 8\r\n"))
	proxytest.Must(t, err)
	c := &Clip{Media: s.Media, First: []uint32{0}}
	for i := range packets {
		var tone []byte
		for k := range 160 {
			at := float64(160*i+k) / 8000
			tone = binary.BigEndian.AppendUint16(tone, uint16(int16(10000*math.Sin(2*math.Pi*440*at))))
		}
		coded, err := g711.Alaw(tone).Marshal()
		proxytest.Must(t, err)
		c.Packets = append(c.Packets, newPacket(0, uint16(i), uint32(160*i), coded))
	}
	return c
}

// TransportStream packetizes an MPEG-TS stream at 4 Mbit/s (RFC 2250).
func TransportStream(t testing.TB, stream []byte) *Clip {
	t.Helper()
	s, err := sdp.Parse([]byte("v=0\r\nm=video 0 RTP/AVP 33\r\n"))
	proxytest.Must(t, err)
	c := &Clip{Media: s.Media, First: []uint32{0}}
	for i := 0; len(stream) > 0; i++ {
		n := min(7*188, len(stream))
		c.Packets = append(c.Packets, newPacket(0, uint16(i), uint32(i*7*188*8*90/4000), stream[:n]))
		stream = stream[n:]
	}
	return c
}

// MPEG2Video returns two seconds of MPEG-2 video with B-frames (RFC 2250).
func MPEG2Video(t testing.TB) *Clip {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	stream, err := exec.Command("ffmpeg", "-v", "error", "-f", "lavfi", "-i", "testsrc=size=160x120:rate=25:duration=2",
		"-c:v", "mpeg2video", "-bf", "2", "-g", "12", "-f", "mpeg2video", "-").Output()
	proxytest.Must(t, err)
	s, err := sdp.Parse([]byte("v=0\r\nm=video 0 RTP/AVP 32\r\n"))
	proxytest.Must(t, err)
	c := &Clip{Media: s.Media, First: []uint32{0}}
	e := &rtpmpeg1video.Encoder{PayloadMaxSize: 400}
	proxytest.Must(t, e.Init())
	gopStart, pictureHeader, sequenceHeader := 0, []byte{0, 0, 1, 0}, []byte{0, 0, 1, 0xb3}
	for len(stream) > 0 {
		at := bytes.Index(stream, pictureHeader)
		if bytes.Contains(stream[:at], sequenceHeader) {
			gopStart = len(c.Shown)
		}
		end := len(stream)
		for _, next := range [][]byte{pictureHeader, sequenceHeader} {
			if i := bytes.Index(stream[at+4:], next); i >= 0 {
				end = min(end, at+4+i)
			}
		}
		pts := int64(gopStart+int(binary.BigEndian.Uint16(stream[at+4:])>>6)) * 90000 / 25
		c.Shown = append(c.Shown, pts)
		ps, err := e.Encode(stream[:end])
		proxytest.Must(t, err)
		for _, p := range ps {
			c.Packets = append(c.Packets, newPacket(0, p.SequenceNumber, uint32(pts), p.Payload))
		}
		stream = stream[end:]
	}
	return c
}
