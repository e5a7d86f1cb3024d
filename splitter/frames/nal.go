package frames

import (
	"bytes"
	"encoding/binary"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
)

// NALType returns the type of an H.264 or H.265 NAL unit, given its first byte.
func NALType(c rtp.Codec, first byte) byte { return codec.NALType(c, first) }

// addNALs appends the NAL units of a payload (RFC 6184 §5.6 to §5.8, RFC 7798 §4.4), each after its length.
func (u *videoFrameAssembler) addNALs(p []byte) {
	header, aggregation, fragment := 1, byte(24), byte(28)
	if u.codec == rtp.H265 {
		header, aggregation, fragment = 2, 48, 49
	}
	if len(p) <= header {
		return
	}
	switch kind := NALType(u.codec, p[0]); {
	case kind == fragment:
		u.addFragment(p, header)
	case kind < aggregation:
		u.addNAL(p)
	case kind == aggregation:
		for p = p[header:]; len(p) > 2; {
			n := int(binary.BigEndian.Uint16(p))
			if len(p) < 2+n {
				u.lose()
				return
			}
			if n > 0 {
				u.addNAL(p[2 : 2+n])
			}
			p = p[2+n:]
		}
	}
}

func (u *videoFrameAssembler) addNAL(nal []byte) {
	u.beginNAL()
	u.data = append(u.data, nal...)
	u.endNAL()
}

// addFragment appends a fragmentation unit. From the first one it reconstructs the NAL unit header.
func (u *videoFrameAssembler) addFragment(p []byte, header int) {
	flags := p[header]
	nalHeader := [2]byte{p[0]&0xe0 | flags&31}
	if u.codec == rtp.H265 {
		nalHeader = [2]byte{p[0]&0x81 | flags&63<<1, p[1]}
	}
	if flags&0x80 != 0 {
		u.beginNAL()
		u.data = append(u.data, nalHeader[:header]...)
	} else if !u.inFragment { // the first fragment was lost
		u.lose()
		u.damaged = u.damaged || u.isSlice(nalHeader[:])
		return
	}
	u.data = append(u.data, p[header+1:]...)
	if flags&0x40 != 0 {
		u.endNAL()
	}
}

func (u *videoFrameAssembler) isSlice(nal []byte) bool { return codec.IsSlice(u.codec, nal) }

// beginNAL reserves space in the frame for the length prefix of the next NAL unit.
func (u *videoFrameAssembler) beginNAL() {
	if u.inFragment {
		u.lose()
	}
	u.inFragment, u.fragmentStart = true, len(u.data)
	u.data = append(u.data, 0, 0, 0, 0)
}

var startCode = []byte{0, 0, 1}

// endNAL completes the last NAL unit of the frame being assembled. Some cameras send several NAL units as one, joined
// by Annex B start codes; endNAL splits them.
func (u *videoFrameAssembler) endNAL() {
	nal := u.data[u.fragmentStart+4:]
	u.inFragment = false
	if !u.containsStartCode(nal) {
		binary.BigEndian.PutUint32(u.data[u.fragmentStart:], uint32(len(nal)))
		u.noteNAL(nal)
		return
	}
	u.scratch = append(append(u.scratch[:0], startCode...), nal...)
	u.data = u.data[:u.fragmentStart]
	for rest := u.scratch; len(rest) > 0; {
		if nal, rest = codec.CutAnnexB(rest, false); len(nal) > codec.NALHeaderLen(u.codec) {
			u.data = codec.AppendNAL(u.data, nal)
			u.noteNAL(nal)
		}
	}
}

// trustedAfter is how many NAL units must arrive without an Annex B start code before most later ones are no longer
// searched for one.
const trustedAfter = 500

// containsStartCode reports whether a NAL unit contains an Annex B start code. The search reads every byte. Once a
// source has sent trustedAfter units and no start code, filler data and non-keyframe slices are therefore not searched.
func (u *videoFrameAssembler) containsStartCode(nal []byte) bool {
	if u.cleanNALs == trustedAfter && !u.hasStartCodes && nal[0] != 0 &&
		(u.isSlice(nal) && !u.isKey(nal) || codec.IsFiller(u.codec, nal)) {
		return false
	}
	found := bytes.Contains(nal, startCode)
	u.cleanNALs, u.hasStartCodes = min(u.cleanNALs+1, trustedAfter), u.hasStartCodes || found
	return found
}

// isKey reports whether a NAL unit is an IDR slice, or for H.265 also a BLA or CRA slice.
func (u *videoFrameAssembler) isKey(nal []byte) bool {
	kind := NALType(u.codec, nal[0])
	if u.codec == rtp.H265 {
		return kind >= 16 && kind <= 21
	}
	return kind == 5
}

// noteNAL updates the frame's flags and the parameter sets from a complete NAL unit.
func (u *videoFrameAssembler) noteNAL(nal []byte) {
	kind, header := NALType(u.codec, nal[0]), codec.NALHeaderLen(u.codec)
	switch isH265 := u.codec == rtp.H265; {
	case len(nal) <= header:
	case u.isSlice(nal):
		if u.slices++; u.slices == 1 {
			u.hasStart, u.isIntra = nal[header]&0x80 != 0, u.codec.IsIntra(nal) // it starts with its address
		}
		u.key = u.key || u.isKey(nal)
		u.isLeading = u.isLeading || isH265 && (kind == 8 || kind == 9)
	case isH265 && kind >= 32 && kind <= 34, kind == 7, kind == 8:
		u.sets = u.codec.UpdateParameterSets(u.sets, nal)
		u.inBandSets++
	default:
		u.recoveryPoint = u.recoveryPoint || u.codec.IsRecoveryPoint(nal)
	}
}
