package playout

import (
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

func packetizeAV1(frame []byte, isKey bool, emit emitPayloadFunc) {
	codec.PacketizeAV1(frame, isKey, maxPayload, emit)
}
