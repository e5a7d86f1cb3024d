package frames

import (
	"encoding/binary"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
)

// A nalAssembler collects the NAL units of one frame from RTP payloads (RFC 6184 §5.6 to §5.8, RFC 7798 §4.4), each
// after its length as in MP4. It reuses its buffer for the next frame.
type nalAssembler struct {
	codec         rtp.Codec
	data          []byte
	fragmentStart int  // offset in data of an unfinished fragmented unit, or -1
	key           bool // the frame is a keyframe
	recoveryPoint bool // the frame starts an intra refresh
	isLeading     bool // the frame may refer to frames before the last keyframe (H.265 RASL)
	hasSlice      bool // a slice has arrived, not just parameter sets or SEI
}

// reset starts a new frame.
func (u *nalAssembler) reset() {
	*u = nalAssembler{codec: u.codec, data: u.data[:0], fragmentStart: -1}
}

// maxFrameSize bounds a video frame, in bytes. A source whose timestamps stand still never starts a new frame.
const maxFrameSize = 16 << 20

// add appends an RTP payload. contiguous is false if packets were lost before it.
func (u *nalAssembler) add(p []byte, contiguous bool) {
	if len(u.data) > maxFrameSize {
		return
	}
	if u.codec == rtp.MPEG {
		u.addMPEG2(p, contiguous)
		return
	}
	if !contiguous {
		u.dropFragment()
	}
	header := codec.NALHeaderLen(u.codec)
	if len(p) <= header {
		return
	}
	kind := NALType(u.codec, p[0])
	if !u.isUnfragmented(kind) {
		u.addFragment(p, header, kind)
		return
	}
	u.dropFragment()
	if kind != 24 && kind != 48 {
		u.addNAL(p)
		return
	}
	for p = p[header:]; len(p) > 2; {
		n := int(binary.BigEndian.Uint16(p))
		if n == 0 || len(p) < 2+n {
			return
		}
		u.addNAL(p[2 : 2+n])
		p = p[2+n:]
	}
}

// NALType returns the type of an H.264 or H.265 NAL unit, given its first byte.
func NALType(c rtp.Codec, first byte) byte { return codec.NALType(c, first) }

// isUnfragmented reports whether a payload of the given type is a single NAL unit or an aggregation packet.
func (u *nalAssembler) isUnfragmented(kind byte) bool {
	if u.codec == rtp.H265 {
		return kind <= 48
	}
	return kind <= 24
}

func (u *nalAssembler) addNAL(b []byte) {
	u.noteType(NALType(u.codec, b[0]))
	u.recoveryPoint = u.recoveryPoint || u.codec.IsRecoveryPoint(b)
	u.data = codec.AppendNAL(u.data, b)
}

// addFragment appends a fragmentation unit. From the first one it reconstructs the NAL unit header.
func (u *nalAssembler) addFragment(p []byte, header int, kind byte) {
	if kind != 28 && kind != 49 || len(p) < header+2 {
		return
	}
	flags := p[header]
	if flags&0x80 != 0 {
		u.dropFragment()
		u.fragmentStart = len(u.data)
		u.data = append(u.data, 0, 0, 0, 0)
		if u.codec == rtp.H265 {
			u.noteType(flags & 63)
			u.data = append(u.data, p[0]&0x81|flags&63<<1, p[1])
		} else {
			u.noteType(flags & 31)
			u.data = append(u.data, p[0]&0xe0|flags&31)
		}
	}
	if u.fragmentStart < 0 {
		return // the first fragment was lost
	}
	u.data = append(u.data, p[header+1:]...)
	if flags&0x40 != 0 {
		binary.BigEndian.PutUint32(u.data[u.fragmentStart:], uint32(len(u.data)-u.fragmentStart-4))
		u.fragmentStart = -1
	}
}

// end finishes the frame. It drops an unfinished NAL unit, which has no length yet, because consumers trust the
// lengths.
func (u *nalAssembler) end() {
	if u.codec != rtp.MPEG { // MPEG video has no length prefixes
		u.dropFragment()
	}
}

// dropFragment removes an unfinished fragmented NAL unit.
func (u *nalAssembler) dropFragment() {
	if u.fragmentStart >= 0 {
		u.data, u.fragmentStart = u.data[:u.fragmentStart], -1
	}
}

// noteType updates the frame's flags from the type of one of its NAL units.
func (u *nalAssembler) noteType(kind byte) {
	if u.codec == rtp.H265 {
		u.hasSlice = u.hasSlice || kind < 32
		u.key = u.key || kind >= 16 && kind <= 21
		u.isLeading = u.isLeading || kind == 8 || kind == 9
		return
	}
	u.hasSlice = u.hasSlice || kind >= 1 && kind <= 5
	u.key = u.key || kind == 5
}
