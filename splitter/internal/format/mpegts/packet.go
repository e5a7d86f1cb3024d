package mpegts

import (
	"bytes"
	"encoding/binary"
	"time"

	"weir/splitter/internal/media/codec"
)

// Sizes of a TS packet, its header, and its payload without an adaptation field.
const (
	packetSize  = 188
	headerSize  = 4
	payloadSize = packetSize - headerSize
)

// Null is a null packet, used to pad a stream to a constant bit rate.
var Null = [packetSize]byte(append([]byte{0x47, 0x1f, 0xff, 0x10}, stuffing...))

// stuffing fills the rest of a packet.
var stuffing = bytes.Repeat([]byte{0xff}, payloadSize)

// Restamp sets the PCR of a packet to at, if the packet has one.
func Restamp(packet []byte, at time.Duration) {
	if hasPCR(packet) {
		putPCR(packet, at)
	}
}

// pidOf returns the PID of a TS packet.
func pidOf(p []byte) uint16 { return binary.BigEndian.Uint16(p[1:]) & 0x1fff }

// hasPCR reports whether a packet has a program clock reference (§2.4.3.5).
func hasPCR(p []byte) bool { return p[3]&0x20 != 0 && p[4] >= 7 && p[5]&0x10 != 0 }

// putPCR writes a PCR: a 33-bit base at 90 kHz and a 9-bit extension at 27 MHz.
func putPCR(p []byte, at time.Duration) {
	steps := uint64(at/time.Second)*27_000_000 + uint64(at%time.Second)*27/1000
	base := steps / 300 & (1<<33 - 1)
	binary.BigEndian.PutUint32(p[6:], uint32(base>>1))
	binary.BigEndian.PutUint16(p[10:], uint16(base&1)<<15|0x7e00|uint16(steps%300))
}

// A pidWriter writes the TS packets of one PID and keeps its continuity counter (§2.4.3.3).
type pidWriter struct {
	pid        uint16
	continuity byte // for the next packet with a payload
	version    byte // version_number of its sections
}

// adaptationFlags select the adaptation field of a PES packet's first TS packet.
type adaptationFlags struct {
	pcr bool // reserve a PCR, to be stamped later
	key bool // set random_access_indicator
}

// appendPES appends head followed by data as TS packets, with stuffing in the last.
func (c *pidWriter) appendPES(b, head, data []byte, s adaptationFlags) []byte {
	first := byte(0x40)
	for left := len(head) + len(data); left > 0; {
		at, room := len(b), payloadSize
		b = append(b, 0x47, first|byte(c.pid>>8), byte(c.pid), 0x10|c.continuity)
		c.continuity = (c.continuity + 1) & 15
		if first != 0 && (s.pcr || s.key) {
			b = s.appendAdaptationField(b)
			room = packetSize - (len(b) - at)
		}
		if left < room {
			b = appendStuffing(b, at, room-left)
			room = left
		}
		n := min(room, len(head))
		b = append(append(b, head[:n]...), data[:room-n]...)
		head, data = head[n:], data[room-n:]
		left -= room
		first = 0
	}
	return b
}

// appendAdaptationField appends the adaptation field for s to the TS header at the end of b.
func (s adaptationFlags) appendAdaptationField(b []byte) []byte {
	b[len(b)-1] |= 0x20
	flags := byte(0)
	if s.key {
		flags = 0x40
	}
	if s.pcr {
		return append(b, 7, flags|0x10, 0, 0, 0, 0, 0, 0)
	}
	return append(b, 1, flags)
}

// appendStuffing grows the adaptation field of the packet at offset at by n bytes. The payload must not have been
// appended yet.
func appendStuffing(b []byte, at, n int) []byte {
	if b[at+3]&0x20 == 0 {
		b[at+3] |= 0x20
		b = append(b, byte(n-1))
		if n--; n == 0 {
			return b
		}
		b = append(b, 0)
		n--
	} else {
		b[at+headerSize] += byte(n)
	}
	return append(b, stuffing[:n]...)
}

// appendPCRPacket appends a packet that has a PCR and no payload.
func (c *pidWriter) appendPCRPacket(b []byte) []byte {
	b = append(b, 0x47, byte(c.pid>>8), byte(c.pid), 0x20|(c.continuity-1)&15, packetSize-headerSize-1, 0x10)
	return append(b, stuffing[2:]...)
}

// appendPESHeader appends a PES header with 90 kHz timestamps (§2.4.3.6). n is the payload length. It is 0 for video,
// whose frames can exceed the 16-bit length field.
func appendPESHeader(b []byte, id byte, n int, pts, dts int64) []byte {
	kinds, length := byte(0x80), 5
	if dts != pts {
		kinds, length = 0xc0, 10
	}
	if n > 0 {
		n += 3 + length
	}
	b = append(b, 0, 0, 1, id, byte(n>>8), byte(n), 0x84, kinds, byte(length))
	b = appendTimestamp(b, kinds>>2, pts)
	if dts != pts {
		b = appendTimestamp(b, 0x10, dts)
	}
	return b
}

func appendTimestamp(b []byte, mark byte, at int64) []byte {
	return append(b, mark|byte(at>>29)&0x0e|1, byte(at>>22), byte(at>>14)|1, byte(at>>7), byte(at<<1)|1)
}

// appendSection appends a PSI section (§2.4.4), and fills its last TS packet.
func (c *pidWriter) appendSection(b []byte, id byte, number uint16, body []byte) []byte {
	t := binary.BigEndian.AppendUint16([]byte{0, id}, 0xb000|uint16(5+len(body)+4))
	t = append(binary.BigEndian.AppendUint16(t, number), 0xc1|c.version&31<<1, 0, 0)
	t = append(t, body...)
	t = binary.BigEndian.AppendUint32(t, codec.SectionCRC(t[1:]))
	for len(t)%payloadSize != 0 {
		t = append(t, 0xff)
	}
	return c.appendPES(b, t, nil, adaptationFlags{})
}
