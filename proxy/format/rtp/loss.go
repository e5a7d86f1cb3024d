package rtp

// maxDropout is the longest gap in sequence numbers that is a loss, and not a restart (compare RFC 3550 §A.1).
const maxDropout = 1000

// A LossCounter counts the packets of one sender, and the gaps in their sequence numbers. Its zero value is ready for
// use.
type LossCounter struct {
	Packets, Lost uint64

	ssrc    uint32
	seq     uint16
	missing int64 // a packet that comes late lowers it again
}

// Observe counts a packet, which must have a whole header.
func (c *LossCounter) Observe(pkt []byte) {
	ssrc, seq := SSRC(pkt), Seq(pkt)
	switch ahead := int64(int16(seq - c.seq)); {
	case ahead == 1, ahead == 0:
	case c.Packets > 0 && ssrc == c.ssrc && max(ahead, -ahead) < maxDropout:
		c.missing += ahead - 1
		c.Lost = uint64(max(int64(c.Lost), c.missing))
	}
	c.ssrc, c.seq = ssrc, seq
	c.Packets++
}

// Restart makes the next packet the first of a new connection.
func (c *LossCounter) Restart() { c.ssrc, c.missing = ^c.ssrc, int64(c.Lost) }
