package codec

import (
	"encoding/binary"

	"weir/proxy/format/rtp"
)

// AppendFUHeader appends the RTP payload header for a fragment of a NAL unit (RFC 6184 §5.8, RFC 7798 §4.4.3). The
// fragments leave out the unit's own header.
func AppendFUHeader(b []byte, c rtp.Codec, nal []byte, first, last bool) []byte {
	flags := NALType(c, nal[0])
	if first {
		flags |= 0x80
	}
	if last {
		flags |= 0x40
	}
	if c == rtp.H265 {
		return append(b, nal[0]&0x81|49<<1, nal[1], flags)
	}
	return append(b, nal[0]&0xe0|28, flags)
}

// AppendAACHeader appends the AAC-hbr payload header (RFC 3640 §3.3.6). Every fragment gives the whole frame's size.
func AppendAACHeader(b []byte, frameSize int) []byte {
	return append(b, 0, 16, byte(frameSize>>5), byte(frameSize<<3))
}

// AppendMPEGAudioHeader appends the payload header for the fragment at offset in a frame (RFC 2250 §3.5).
func AppendMPEGAudioHeader(b []byte, offset int) []byte {
	return append(b, 0, 0, byte(offset>>8), byte(offset))
}

// AppendAC3Header appends the payload header for the fragment at offset in a frame that is split into fragments of
// fragmentSize bytes (RFC 4184 §4.1).
func AppendAC3Header(b []byte, frameSize, offset, fragmentSize int) []byte {
	var frameType byte
	switch {
	case offset > 0:
		frameType = 3
	case frameSize <= fragmentSize: // the whole frame
	case 8*fragmentSize >= 5*frameSize: // a decoder can start with the first five eighths
		frameType = 1
	default:
		frameType = 2
	}
	return append(b, frameType, byte((frameSize+fragmentSize-1)/fragmentSize))
}

// AppendEAC3Header is like AppendAC3Header for an E-AC-3 syncframe (RFC 4598 §4.1).
func AppendEAC3Header(b []byte, frameSize, fragmentSize int) []byte {
	fragments := (frameSize + fragmentSize - 1) / fragmentSize
	return append(b, byte(min(fragments-1, 1)), byte(fragments))
}

// AV1 OBU types that are not sent over RTP.
const (
	av1TemporalDelimiter = 2
	av1TileList          = 8
)

// PacketizeAV1 splits a temporal unit into RTP payloads, each a header and a body of up to maxBody bytes. It sends each
// OBU in its own packets, without its size field (RTP payload format for AV1, §4.4).
func PacketizeAV1(frame []byte, isKey bool, maxBody int, emit func(head, body []byte)) {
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
		for at := 0; at < len(unit); at += maxBody {
			part := unit[at:min(at+maxBody, len(unit))]
			descriptor := 0x10 | first
			if at > 0 {
				descriptor |= 0x80
			}
			if at+len(part) < len(unit) {
				descriptor |= 0x40
			}
			emit([]byte{descriptor}, part)
			first = 0
		}
	}
}

// A NALPart is a NAL unit in an RTP payload, or a fragment of one.
type NALPart struct {
	Data            []byte
	IsFirst, IsLast bool // both are set for a whole unit

	// The Data of a fragment lacks the unit's header, which is the first HeaderLen bytes of Header. HeaderLen is 0 for
	// a whole unit.
	Header    [2]byte
	HeaderLen int
}

// SplitNALs passes the parts of a payload of H.264 (RFC 6184 §5.6 to §5.8) or H.265 (RFC 7798 §4.4) to add. It reports
// false if the payload ends inside an aggregated unit, which it leaves out.
func SplitNALs(c rtp.Codec, p []byte, add func(NALPart)) (ok bool) {
	headerLen, aggregation, fragment := 1, byte(24), byte(28)
	if c == rtp.H265 {
		headerLen, aggregation, fragment = 2, 48, 49
	}
	if len(p) <= headerLen {
		return true
	}
	switch kind := NALType(c, p[0]); {
	case kind == fragment:
		flags := p[headerLen]
		header := [2]byte{p[0]&0xe0 | flags&31}
		if c == rtp.H265 {
			header = [2]byte{p[0]&0x81 | flags&63<<1, p[1]}
		}
		add(NALPart{p[headerLen+1:], flags&0x80 != 0, flags&0x40 != 0, header, headerLen})
	case kind < aggregation:
		add(NALPart{Data: p, IsFirst: true, IsLast: true})
	case kind == aggregation:
		return splitAggregation(p[headerLen:], add)
	}
	return true
}

func splitAggregation(p []byte, add func(NALPart)) (ok bool) {
	for len(p) > 2 {
		end := 2 + int(binary.BigEndian.Uint16(p))
		if end > len(p) {
			return false
		}
		if end > 2 {
			add(NALPart{Data: p[2:end], IsFirst: true, IsLast: true})
		}
		p = p[end:]
	}
	return true
}
