package frames

import (
	"encoding/binary"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
)

// A Writer puts units of pictures and frames of sound into packets of RTP, as Pictures and Sounds read them. Each track has
// its own, for one goroutine. What it gives is good during the call.
type Packetizer struct {
	Type uint8 // of the payload
	SSRC uint32
	Most int // bytes of a payload; Opus and G.711 are never cut

	seq uint16
	pkt []byte
}

// begin begins a packet. last says that a picture ends with it, or a frame of sound.
func (w *Packetizer) startPacket(ts uint32, last bool) {
	kind := w.Type
	if last {
		kind |= 0x80
	}
	w.seq++
	w.pkt = append(w.pkt[:0], 0x80, kind, byte(w.seq>>8), byte(w.seq))
	w.pkt = binary.BigEndian.AppendUint32(w.pkt, ts)
	w.pkt = binary.BigEndian.AppendUint32(w.pkt, w.SSRC)
}

// Unit gives a unit of a picture, in pieces if it is long (RFC 6184 §5.8, RFC 7798 §4.4.3). last says that the picture ends
// with it.
func (w *Packetizer) WriteNAL(c rtp.Codec, unit []byte, ts uint32, last bool, emit func(pkt []byte)) {
	head := codec.NALHeaderLen(c)
	if len(unit) <= head {
		return
	}
	if len(unit) <= w.Most {
		w.startPacket(ts, last)
		w.pkt = append(w.pkt, unit...)
		emit(w.pkt)
		return
	}
	for rest := unit[head:]; len(rest) > 0; {
		n := min(w.Most-head-1, len(rest))
		w.startPacket(ts, last && n == len(rest))
		w.pkt = codec.AppendFUHeader(w.pkt, c, unit, len(rest) == len(unit)-head, n == len(rest))
		w.pkt = append(w.pkt, rest[:n]...)
		emit(w.pkt)
		rest = rest[n:]
	}
}

// maxHeader is how long what stands before sound in a packet is at most, in bytes.
const maxAudioHeader = 4

// Frame gives a frame of sound, in pieces if it is long.
func (w *Packetizer) WriteAudio(audioCodec AudioCodec, frame []byte, ts uint32, emit func(pkt []byte)) {
	fragmentSize := w.Most - maxAudioHeader
	if audioCodec != AAC && audioCodec != MPEG && audioCodec != AC3 {
		fragmentSize = max(1, len(frame))
	}
	for at := 0; at < len(frame); at += fragmentSize {
		end := min(at+fragmentSize, len(frame))
		w.startPacket(ts, end == len(frame))
		w.pkt = append(appendAudioHeader(w.pkt, audioCodec, len(frame), at, fragmentSize), frame[at:end]...)
		emit(w.pkt)
	}
}

// soundHeader appends what stands before a piece of a frame: the one that begins at a place, where no piece is longer than room.
func appendAudioHeader(b []byte, audioCodec AudioCodec, size, at, fragmentSize int) []byte {
	switch audioCodec {
	case AAC:
		return codec.AppendAACHeader(b, size)
	case MPEG:
		return codec.AppendMPEGAudioHeader(b, at)
	case AC3:
		return codec.AppendAC3Header(b, size, at, fragmentSize)
	}
	return b
}
