package playout

import "encoding/binary"

// A coding is what H.264 and H.265 differ in: the header of a unit, and of a part of one.
type coding struct {
	header  int // bytes
	set     byte
	skips   []byte                          // units that only say where a picture begins, or fill it up
	kind    func(unit []byte) byte          // of a unit
	partial func(unit []byte) (head []byte) // stands before the parts of a unit
}

var h264 = coding{1, 7, []byte{9, 12},
	func(unit []byte) byte { return unit[0] & 31 },
	func(unit []byte) []byte { return []byte{unit[0]&0xe0 | 28} }} // RFC 6184 §5.8

var h265 = coding{2, 33, []byte{35, 38},
	func(unit []byte) byte { return unit[0] >> 1 & 63 },
	func(unit []byte) []byte { return []byte{unit[0]&0x81 | 49<<1, unit[1]} }} // RFC 7798 §4.4.3

// cutter cuts pictures. Key frames have the parameter sets before them: who joins a group by multicast knows nothing else.
func (c coding) cutter(sets [][]byte) func(frame []byte, isKey bool, emit emitFunc) {
	return func(frame []byte, isKey bool, emit emitFunc) {
		if isKey && !c.has(frame, c.set) {
			for _, s := range sets {
				c.unit(s, emit)
			}
		}
		c.units(frame, func(unit []byte) {
			if k := c.kind(unit); k != c.skips[0] && k != c.skips[1] {
				c.unit(unit, emit)
			}
		})
	}
}

// units gives those of a picture, as far as it is whole.
func (c coding) units(frame []byte, do func(unit []byte)) {
	for len(frame) > 4 {
		n := min(uint64(binary.BigEndian.Uint32(frame)), uint64(len(frame)-4))
		if unit := frame[4 : 4+n]; len(unit) > c.header {
			do(unit)
		}
		frame = frame[4+n:]
	}
}

func (c coding) has(frame []byte, kind byte) (has bool) {
	c.units(frame, func(unit []byte) { has = has || c.kind(unit) == kind })
	return has
}

// unit gives one, in parts if it is long.
func (c coding) unit(unit []byte, emit emitFunc) {
	if len(unit) <= maxPayload {
		emit(nil, unit)
		return
	}
	body := unit[c.header:]
	fragment(body, func(_, at int, part []byte) {
		descriptor := c.kind(unit)
		if at == 0 {
			descriptor |= 0x80
		}
		if at+len(part) == len(body) {
			descriptor |= 0x40
		}
		emit(append(c.partial(unit), descriptor), part)
	})
}

// AV1 OBU types that are not sent over RTP.
const (
	av1TemporalDelimiter = 2
	av1TileList          = 8
)

// packetizeAV1 sends each OBU in its own packets, without its size field (RTP payload format for AV1, §4.4).
func packetizeAV1(frame []byte, isKey bool, emit emitFunc) {
	first := byte(0)
	if isKey {
		first = 0x08
	}
	for len(frame) > 1 {
		kind, head := frame[0]>>3&15, []byte{frame[0] &^ 2}
		rest := frame[1:]
		if frame[0]&4 != 0 {
			head, rest = append(head, rest[0]), rest[1:]
		}
		size := uint64(len(rest))
		if frame[0]&2 != 0 {
			n, length := binary.Uvarint(rest)
			if length <= 0 {
				return
			}
			rest = rest[length:]
			size = min(n, uint64(len(rest)))
		}
		body := rest[:size]
		frame = rest[size:]
		if kind == av1TemporalDelimiter || kind == av1TileList {
			continue
		}
		unit := append(head, body...)
		fragment(unit, func(_, at int, part []byte) {
			descriptor := 0x10 | first
			if at > 0 {
				descriptor |= 0x80
			}
			if at+len(part) < len(unit) {
				descriptor |= 0x40
			}
			emit([]byte{descriptor}, part)
			first = 0
		})
	}
}
