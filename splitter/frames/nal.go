package frames

import (
	"encoding/binary"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
)

// units gathers the units of a picture out of packets (RFC 6184 §5.6 to §5.8, RFC 7798 §4.4) and
// writes each behind its length, as MP4 has them. Its data is used anew for the next picture.
type nalAssembler struct {
	codec         rtp.Codec
	data          []byte
	fragmentStart int  // where a unit begins that comes in pieces; -1: none does
	key           bool // a decoder can begin with the picture
	recoveryPoint bool // a decoder that begins with it has whole pictures soon: it is refreshed bit by bit
	isLeading     bool // the picture needs others from before the last key frame (H.265's RASL)
	hasSlice      bool // a part of the picture itself has come: before it are sets and the like
}

// reset begins another picture.
func (u *nalAssembler) reset() {
	*u = nalAssembler{codec: u.codec, data: u.data[:0], fragmentStart: -1}
}

// maxPicture is how long a picture may be, in bytes. Sources whose clock stands still never begin another one.
const maxFrameSize = 16 << 20

// add takes the payload of a packet. follows says that none is missing before it.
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

// Kind is the type of a unit by its first byte.
func NALType(c rtp.Codec, first byte) byte { return codec.NALType(c, first) }

// whole reports whether payloads of a kind hold whole units: one, or several behind their lengths.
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

// piece takes a part of a unit, of which the first has the rest of its header.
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
		return // its beginning is lost
	}
	u.data = append(u.data, p[header+1:]...)
	if flags&0x40 != 0 {
		binary.BigEndian.PutUint32(u.data[u.fragmentStart:], uint32(len(u.data)-u.fragmentStart-4))
		u.fragmentStart = -1
	}
}

// end ends a picture. A unit that is still open has no length, and readers of data trust the lengths.
func (u *nalAssembler) end() {
	if u.codec != rtp.MPEG { // which has no lengths
		u.dropFragment()
	}
}

// drop forgets a unit whose end has not come.
func (u *nalAssembler) dropFragment() {
	if u.fragmentStart >= 0 {
		u.data, u.fragmentStart = u.data[:u.fragmentStart], -1
	}
}

// note learns from the type of a unit what the picture is.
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
