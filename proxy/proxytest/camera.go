package proxytest

import (
	"encoding/binary"
	"time"

	"weir/proxy/format/rtp"
)

// A Camera generates the RTP packets of a live source, with H.264 video on track 0 and an audio track.
type Camera struct {
	Out   func(track int, pkt []byte, now time.Time) // receives each packet
	ID    uint32                                     // the SSRC
	Seq   [3]uint16                                  // next sequence number, by track
	TS    [3]uint32                                  // last timestamp, by track
	Sound int                                        // index of the audio track
}

// NewCamera returns a Camera with audio on track 1.
func NewCamera(out func(track int, pkt []byte, now time.Time)) *Camera {
	return &Camera{Out: out, ID: 42, Sound: 1}
}

// Renumber simulates a restart by changing the SSRC, sequence numbers and timestamps.
func (c *Camera) Renumber() {
	c.ID++
	for i := range c.Seq {
		c.Seq[i] += 12345
		c.TS[i] += 1 << 30
	}
}

// Send emits one packet on a track. The payload type is 96 for video and 97 for audio.
func (c *Camera) Send(track int, now time.Time, marker bool, payload ...byte) {
	b := make([]byte, rtp.HeaderLen, rtp.HeaderLen+len(payload))
	b[0], b[1] = 0x80, 96
	if track == c.Sound {
		b[1] = 97
	}
	if marker {
		b[1] |= 0x80
	}
	binary.BigEndian.PutUint16(b[2:], c.Seq[track])
	binary.BigEndian.PutUint32(b[4:], c.TS[track])
	binary.BigEndian.PutUint32(b[8:], c.ID)
	c.Out(track, append(b, payload...), now)
	c.Seq[track]++
}

// SendFrame emits a video frame in the given number of 1,012-byte packets, 40 ms after the previous frame.
func (c *Camera) SendFrame(key bool, packets int, now time.Time) {
	c.TS[0] += 3600
	for n := range packets {
		p := make([]byte, 1000)
		p[0] = 0x41
		if key {
			p[0] = 0x65
		}
		c.Send(0, now, n == packets-1, p...)
	}
}

// SendAudio emits an audio packet, 20 ms after the previous one.
func (c *Camera) SendAudio(now time.Time) {
	c.TS[c.Sound] += 960
	c.Send(c.Sound, now, true, 1, 2, 3, 4)
}
