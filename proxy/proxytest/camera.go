package proxytest

import (
	"encoding/binary"
	"time"

	"weir/proxy/rtp"
)

// A Camera makes the packets of a live source: pictures of H.264 on track 0, and sound.
type Camera struct {
	Out   func(track int, pkt []byte, now time.Time) // takes each packet
	ID    uint32                                     // the SSRC
	Seq   [3]uint16                                  // of the next packet, by track
	TS    [3]uint32                                  // of the last one
	Sound int                                        // the track of sound
}

// NewCamera makes one with pictures and sound.
func NewCamera(out func(track int, pkt []byte, now time.Time)) *Camera {
	return &Camera{Out: out, ID: 42, Sound: 1}
}

// Renumber has the camera go on as after a restart, with other numbers.
func (c *Camera) Renumber() {
	c.ID++
	for i := range c.Seq {
		c.Seq[i] += 12345
		c.TS[i] += 1 << 30
	}
}

// Send makes a packet of a track. Payload types are 96 for pictures and 97 for sound.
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

// Picture makes a picture of some packets of 1012 bytes, 40 ms behind the last one.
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

// Hear makes a packet of sound, 20 ms behind the last one.
func (c *Camera) SendAudio(now time.Time) {
	c.TS[c.Sound] += 960
	c.Send(c.Sound, now, true, 1, 2, 3, 4)
}
