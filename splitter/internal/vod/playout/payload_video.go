package playout

import (
	"encoding/binary"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
)

// nalPacketizer returns the packetizer for H.264 or H.265. It sends the parameter sets before every keyframe, because
// a viewer that joins a multicast group may have no other source for them.
func nalPacketizer(c rtp.Codec, sets [][]byte) func(frame []byte, isKey bool, emit emitPayloadFunc) {
	return func(frame []byte, isKey bool, emit emitPayloadFunc) {
		if isKey && !codec.HasSPS(c, frame) {
			for _, nal := range sets {
				packetizeNAL(c, nal, emit)
			}
		}
		for nal := range codec.NALUnits(frame) {
			if len(nal) > codec.NALHeaderLen(c) && !codec.IsDelimiter(c, nal) && !codec.IsFiller(c, nal) {
				packetizeNAL(c, nal, emit)
			}
		}
	}
}

// packetizeNAL emits a NAL unit as one packet, or as fragmentation units if it is too large.
func packetizeNAL(c rtp.Codec, nal []byte, emit emitPayloadFunc) {
	if len(nal) <= maxPayload {
		emit(nil, nal)
		return
	}
	body := nal[codec.NALHeaderLen(c):]
	fragment(body, func(at int, part []byte) {
		emit(codec.AppendFUHeader(nil, c, nal, at == 0, at+len(part) == len(body)), part)
	})
}

// AV1 OBU types that are not sent over RTP.
const (
	av1TemporalDelimiter = 2
	av1TileList          = 8
)

// packetizeAV1 sends each OBU in its own packets, without its size field (RTP payload format for AV1, §4.4).
func packetizeAV1(frame []byte, isKey bool, emit emitPayloadFunc) {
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
		fragment(unit, func(at int, part []byte) {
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
