package frames

import (
	"encoding/binary"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A Packetizer splits the NAL units or audio frames of one track into RTP packets. A packet is valid only during the
// callback that receives it.
type Packetizer struct {
	Type uint8 // RTP payload type
	SSRC uint32
	Most int // largest payload in bytes; Opus and G.711 are never fragmented
	// HeadersAreExtra leaves payload headers out of Most, so that each fragment has that many bytes of the frame.
	HeadersAreExtra bool

	seq uint16
	pkt []byte
}

// startPacket writes the next RTP header. last sets the marker bit.
func (p *Packetizer) startPacket(ts uint32, last bool) {
	kind := p.Type
	if last {
		kind |= 0x80
	}
	p.seq++
	p.pkt = append(p.pkt[:0], 0x80, kind, byte(p.seq>>8), byte(p.seq))
	p.pkt = binary.BigEndian.AppendUint32(p.pkt, ts)
	p.pkt = binary.BigEndian.AppendUint32(p.pkt, p.SSRC)
}

// fragmentSize returns how many bytes of a frame fit behind a payload header.
func (p *Packetizer) fragmentSize(headerSize int) int {
	if p.HeadersAreExtra {
		return p.Most
	}
	return p.Most - headerSize
}

// WriteNAL emits a NAL unit, fragmented if necessary (RFC 6184 §5.8, RFC 7798 §4.4.3). last marks the final unit of a
// frame.
func (p *Packetizer) WriteNAL(c rtp.Codec, unit []byte, ts uint32, last bool, emit func(pkt []byte)) {
	head := codec.NALHeaderLen(c)
	if len(unit) <= head {
		return
	}
	if len(unit) <= p.Most {
		p.startPacket(ts, last)
		p.pkt = append(p.pkt, unit...)
		emit(p.pkt)
		return
	}
	for rest := unit[head:]; len(rest) > 0; {
		n := min(p.fragmentSize(head+1), len(rest))
		p.startPacket(ts, last && n == len(rest))
		p.pkt = codec.AppendFUHeader(p.pkt, c, unit, len(rest) == len(unit)-head, n == len(rest))
		p.pkt = append(p.pkt, rest[:n]...)
		emit(p.pkt)
		rest = rest[n:]
	}
}

// WriteAV1 emits the OBUs of a temporal unit.
func (p *Packetizer) WriteAV1(frame []byte, isKey bool, ts uint32, emit func(pkt []byte)) {
	isPending := false // the last packet needs the marker bit
	codec.PacketizeAV1(frame, isKey, p.fragmentSize(1), func(head, body []byte) {
		if isPending {
			emit(p.pkt)
		}
		p.startPacket(ts, false)
		p.pkt, isPending = append(append(p.pkt, head...), body...), true
	})
	if isPending {
		p.pkt[1] |= 0x80
		emit(p.pkt)
	}
}

// WriteVP9 emits a frame without picture IDs (RFC 9628 §4.2).
func (p *Packetizer) WriteVP9(frame []byte, isKey bool, ts uint32, emit func(pkt []byte)) {
	const isPredicted, startsFrame, endsFrame = 0x40, 0x08, 0x04
	descriptor := byte(startsFrame)
	if !isKey {
		descriptor |= isPredicted
	}
	for len(frame) > 0 {
		n := min(p.fragmentSize(1), len(frame))
		if n == len(frame) {
			descriptor |= endsFrame
		}
		p.startPacket(ts, n == len(frame))
		p.pkt = append(append(p.pkt, descriptor), frame[:n]...)
		emit(p.pkt)
		frame, descriptor = frame[n:], descriptor&^startsFrame
	}
}

// maxSparseSize is the size of the largest frame of a sparse track, in bytes. Such a frame is never fragmented.
const maxSparseSize = 60000

// WriteSparse emits a frame of a sparse track, after its duration in milliseconds in four bytes. It reports false if
// the frame is too large.
func (p *Packetizer) WriteSparse(frame []byte, duration time.Duration, ts uint32, emit func(pkt []byte)) (ok bool) {
	if len(frame) > maxSparseSize {
		return false
	}
	p.startPacket(ts, true)
	p.pkt = append(binary.BigEndian.AppendUint32(p.pkt, uint32(duration.Milliseconds())), frame...)
	emit(p.pkt)
	return true
}

// maxAudioHeader is the length of the longest audio payload header, in bytes.
const maxAudioHeader = 4

// WriteAudio emits an audio frame, fragmented if necessary.
func (p *Packetizer) WriteAudio(audioCodec media.Codec, frame []byte, ts uint32, emit func(pkt []byte)) {
	for audioCodec == media.EAC3 { // each syncframe is fragmented on its own
		h, ok := codec.ParseAC3(frame)
		if !ok || h.Size >= len(frame) {
			break
		}
		p.WriteAudio(media.EAC3, frame[:h.Size], ts, emit)
		if next, ok := codec.ParseAC3(frame[h.Size:]); ok && next.IsPrimary() {
			ts += uint32(h.Samples)
		}
		frame = frame[h.Size:]
	}
	fragmentSize := p.fragmentSize(maxAudioHeader)
	if audioCodec != media.AAC && audioCodec != media.MPEGAudio && audioCodec != media.AC3 && audioCodec != media.EAC3 {
		fragmentSize = max(1, len(frame))
	}
	for at := 0; at < len(frame); at += fragmentSize {
		end := min(at+fragmentSize, len(frame))
		p.startPacket(ts, end == len(frame))
		p.pkt = append(appendAudioHeader(p.pkt, audioCodec, len(frame), at, fragmentSize), frame[at:end]...)
		emit(p.pkt)
	}
}

// appendAudioHeader appends the payload header for the fragment at offset at in a frame of size bytes.
func appendAudioHeader(b []byte, audioCodec media.Codec, size, at, fragmentSize int) []byte {
	switch audioCodec {
	case media.AAC:
		return codec.AppendAACHeader(b, size)
	case media.MPEGAudio:
		return codec.AppendMPEGAudioHeader(b, at)
	case media.AC3:
		return codec.AppendAC3Header(b, size, at, fragmentSize)
	case media.EAC3:
		return codec.AppendEAC3Header(b, size, fragmentSize)
	}
	return b
}
