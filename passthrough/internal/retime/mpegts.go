package retime

import (
	"bytes"
	"crypto/subtle"
	"encoding/binary"
	"io"
	"slices"
)

// The layouts are those of ISO/IEC 13818-1 §2.4.3, and of SCTE 35 §9.6.

const (
	packetSize    = 188
	syncByte      = 0x47
	timestampSize = 5
)

// A packet is one whole transport packet.
type packet []byte

func isTransportStream(head []byte) bool {
	for p := range slices.Chunk(head, packetSize) {
		if p[0] != syncByte {
			return false
		}
	}
	return len(head) >= 2*packetSize
}

func (p packet) pid() uint16         { return binary.BigEndian.Uint16(p[1:]) & 0x1fff }
func (p packet) isUnitStart() bool   { return p[1]&0x40 != 0 }
func (p packet) hasAdaptation() bool { return p[3]&0x20 != 0 }

// payload returns nil if p has none, or is scrambled.
func (p packet) payload() []byte {
	start := 4
	if p.hasAdaptation() {
		start += 1 + int(p[4])
	}
	if p[3]&0xd0 != 0x10 || start >= packetSize {
		return nil
	}
	return p[start:]
}

// pcr returns the five bytes that begin with the base of the PCR, or nil.
func (p packet) pcr() []byte {
	if !p.hasAdaptation() || p[4] < 7 || p[5]&0x10 == 0 {
		return nil
	}
	return p[6:11]
}

// timestamps returns the PTS and DTS fields of a PES packet that starts in p.
func (p packet) timestamps() []byte {
	const flagsAt, fieldsAt = 7, 9
	b := p.payload()
	isPES := p.isUnitStart() && len(b) >= fieldsAt && bytes.HasPrefix(b, []byte{0, 0, 1})
	if !isPES || b[6]&0xc0 != 0x80 {
		return nil
	}
	count := [4]int{0, 0, 1, 2}[b[flagsAt]>>6]
	count = min(count, (len(b)-fieldsAt)/timestampSize)
	return b[fieldsAt : fieldsAt+count*timestampSize]
}

func read40(b []byte) uint64 { return uint64(b[0])<<32 | uint64(binary.BigEndian.Uint32(b[1:])) }

func write40(b []byte, v uint64) {
	b[0] = byte(v >> 32)
	binary.BigEndian.PutUint32(b[1:], uint32(v))
}

// timestampBits are those of a PTS or DTS field that are not markers.
const timestampBits = 7<<33 | 0x7fff<<17 | 0x7fff<<1

func readTimestamp(field []byte) Ticks {
	v := read40(field) & timestampBits
	return Ticks(v>>33<<30 | v>>17&0x7fff<<15 | v>>1&0x7fff)
}

func writeTimestamp(field []byte, t Ticks) {
	v := uint64(t>>30&7<<33 | t>>15&0x7fff<<17 | t&0x7fff<<1)
	write40(field, read40(field)&^timestampBits|v)
}

func firstTimestamp(head []byte) (t Ticks, ok bool) {
	for ; len(head) >= packetSize; head = head[packetSize:] {
		if fields := packet(head[:packetSize]).timestamps(); len(fields) > 0 {
			return readTimestamp(fields[len(fields)-timestampSize:]), true
		}
	}
	return 0, false
}

// A packetShifter reads MPEG-TS with shifted timestamps.
type packetShifter struct {
	in  io.Reader
	by  Ticks
	err error

	buffer  [128 * packetSize]byte
	ready   []byte // shifted, and not yet read
	partial []byte // the start of the next packet

	// spliceMask is XORed with the rest of the SCTE-35 section on splicePID.
	spliceMask []byte
	splicePID  uint16
}

// Read implements [io.Reader].
func (s *packetShifter) Read(b []byte) (int, error) {
	for len(s.ready) == 0 {
		if s.err != nil {
			return 0, s.err
		}
		s.fill()
	}
	n := copy(b, s.ready)
	s.ready = s.ready[n:]
	return n, nil
}

func (s *packetShifter) fill() {
	kept := copy(s.buffer[:], s.partial)
	n, err := s.in.Read(s.buffer[kept:])
	n += kept
	whole := n - n%packetSize
	for p := range slices.Chunk(s.buffer[:whole], packetSize) {
		if p[0] == syncByte {
			s.shift(p)
		}
	}
	if err != nil {
		whole = n
	}
	s.ready, s.partial = s.buffer[:whole], s.buffer[whole:n]
	s.err = err
}

func (s *packetShifter) shift(p packet) {
	if field := p.pcr(); field != nil {
		write40(field, read40(field)+uint64(s.by)<<7)
	}
	for field := range slices.Chunk(p.timestamps(), timestampSize) {
		writeTimestamp(field, readTimestamp(field)+s.by)
	}
	b := p.payload()
	if p.isUnitStart() && len(b) > 0 && int(b[0]) < len(b) {
		section := b[1+int(b[0]):]
		if mask := spliceMask(section, s.by); mask != nil {
			s.spliceMask, s.splicePID = mask, p.pid()
			b = section
		}
	}
	if p.pid() == s.splicePID {
		s.spliceMask = s.spliceMask[subtle.XORBytes(b, b, s.spliceMask):]
	}
}

// spliceMask returns the bits that change in the splice_info_section that begins with b, or nil if it is none. They
// are those of pts_adjustment and of the CRC. That is linear, so the rest of the section need not be known.
func spliceMask(b []byte, by Ticks) []byte {
	const tableID, adjustmentAt, minSize, crcSize = 0xfc, 4, 20, 4
	if len(b) < adjustmentAt+timestampSize || b[0] != tableID || b[1]&0xc0 != 0 {
		return nil
	}
	size := 3 + int(binary.BigEndian.Uint16(b[1:])&0xfff)
	if size < minSize {
		return nil
	}
	mask, old := make([]byte, size), read40(b[adjustmentAt:])
	write40(mask[adjustmentAt:], (old^(old+uint64(by)))&tickMask)
	binary.BigEndian.PutUint32(mask[size-crcSize:], updateCRC(0, mask[:size-crcSize]))
	return mask
}

func updateCRC(crc uint32, b []byte) uint32 {
	for _, c := range b {
		crc ^= uint32(c) << 24
		for range 8 {
			crc = crc<<1 ^ crc>>31*0x04c11db7
		}
	}
	return crc
}
