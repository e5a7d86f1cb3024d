package mpegts

import (
	"time"

	"weir/splitter/chain"
)

// A PacketBurst is a run of TS packets with its send schedule. All viewers share it, so it must not be modified.
type PacketBurst struct {
	chain.Link[PacketBurst]

	Bytes []byte        // whole 188-byte packets
	At    time.Duration // send time of the first packet, on the PCR clock
	Lasts time.Duration // time over which the packets are evenly spread

	// IsPassthrough reports that the packets have their source's PCRs, which are unrelated to At.
	IsPassthrough bool

	offset int64 // bytes of the stream before it
}

func (b *PacketBurst) position() (offset int64, at time.Duration) { return b.offset, b.At }
