package frames

import (
	"encoding/binary"

	"weir/proxy/rtp"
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
func (w *Packetizer) begin(ts uint32, last bool) {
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
func (w *Packetizer) WriteNAL(codec rtp.Codec, unit []byte, ts uint32, last bool, give func(pkt []byte)) {
	head := 1
	if codec == rtp.H265 {
		head = 2
	}
	if len(unit) <= head {
		return
	}
	if len(unit) <= w.Most {
		w.begin(ts, last)
		w.pkt = append(w.pkt, unit...)
		give(w.pkt)
		return
	}
	kind, first := unit[0]&31, []byte{unit[0]&0xe0 | 28}
	if codec == rtp.H265 {
		kind, first = unit[0]>>1&63, []byte{unit[0]&0x81 | 49<<1, unit[1]}
	}
	mark := byte(0x80)
	for unit = unit[head:]; len(unit) > 0; mark = 0 {
		n := min(w.Most-head-1, len(unit))
		if n == len(unit) {
			mark |= 0x40
		}
		w.begin(ts, last && n == len(unit))
		w.pkt = append(append(append(w.pkt, first...), mark|kind), unit[:n]...)
		give(w.pkt)
		unit = unit[n:]
	}
}

// maxHeader is how long what stands before sound in a packet is at most, in bytes.
const maxHeader = 4

// Frame gives a frame of sound, in pieces if it is long.
func (w *Packetizer) WriteAudio(voice AudioCodec, frame []byte, ts uint32, give func(pkt []byte)) {
	room := w.Most - maxHeader
	if voice != AAC && voice != MPEG && voice != AC3 {
		room = max(1, len(frame))
	}
	for at := 0; at < len(frame); at += room {
		end := min(at+room, len(frame))
		w.begin(ts, end == len(frame))
		w.pkt = append(soundHeader(w.pkt, voice, len(frame), at, room), frame[at:end]...)
		give(w.pkt)
	}
}

// soundHeader appends what stands before a piece of a frame: the one that begins at a place, where no piece is longer than room.
func soundHeader(b []byte, voice AudioCodec, size, at, room int) []byte {
	switch voice {
	case AAC: // RFC 3640 §3.3.6: the size of the whole frame, in 13 bits
		return append(b, 0, 16, byte(size>>5), byte(size<<3))
	case MPEG: // RFC 2250 §3.5
		return append(b, 0, 0, byte(at>>8), byte(at))
	case AC3: // RFC 4184 §4.1: whole, the first piece with five eighths or more, or with less, or another one
		kind := 0
		switch {
		case at > 0:
			kind = 3
		case room < size && 8*room >= 5*size:
			kind = 1
		case room < size:
			kind = 2
		}
		return append(b, byte(kind), byte((size+room-1)/room))
	}
	return b
}
