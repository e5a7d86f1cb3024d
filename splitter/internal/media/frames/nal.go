package frames

import (
	"bytes"
	"encoding/binary"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// addNALs appends the NAL units of a payload, each after its length.
func (a *videoFrameAssembler) addNALs(p []byte) {
	if !codec.SplitNALs(a.codec, p, a.addNALPart) {
		a.lose()
	}
}

func (a *videoFrameAssembler) addNALPart(p codec.NALPart) {
	if p.IsFirst {
		a.beginNAL()
		a.data = append(a.data, p.Header[:p.HeaderLen]...)
	} else if !a.inFragment { // the first fragment was lost
		a.lose()
		a.damaged = a.damaged || a.isSlice(p.Header[:])
		return
	}
	a.data = append(a.data, p.Data...)
	if p.IsLast {
		a.endNAL()
	}
}

func (a *videoFrameAssembler) isSlice(nal []byte) bool { return codec.IsSlice(a.codec, nal) }

// beginNAL reserves space in the frame for the length prefix of the next NAL unit.
func (a *videoFrameAssembler) beginNAL() {
	if a.inFragment {
		a.lose()
	}
	a.inFragment, a.fragmentStart = true, len(a.data)
	a.data = append(a.data, 0, 0, 0, 0)
}

var startCode = []byte{0, 0, 1}

// endNAL completes the last NAL unit of the frame being assembled. Some cameras send several NAL units as one, joined
// by Annex B start codes; endNAL splits them.
func (a *videoFrameAssembler) endNAL() {
	nal := a.data[a.fragmentStart+4:]
	a.inFragment = false
	if !a.containsStartCode(nal) {
		binary.BigEndian.PutUint32(a.data[a.fragmentStart:], uint32(len(nal)))
		a.noteNAL(nal)
		return
	}
	a.scratch = append(append(a.scratch[:0], startCode...), nal...)
	a.data = a.data[:a.fragmentStart]
	for rest := a.scratch; len(rest) > 0; {
		if nal, rest = codec.CutAnnexB(rest, false); len(nal) > codec.NALHeaderLen(a.codec) {
			a.data = codec.AppendNAL(a.data, nal)
			a.noteNAL(nal)
		}
	}
}

// The search for an Annex B start code reads every byte. A source that joins slices does so in most frames. Once it has
// sent trustedAfter NAL units without a start code, only every spotCheckInterval-th slice or filler is searched, apart
// from keyframes.
const (
	trustedAfter      = 25
	spotCheckInterval = 31
)

// containsStartCode reports whether a NAL unit is found to contain an Annex B start code.
func (a *videoFrameAssembler) containsStartCode(nal []byte) bool {
	a.nalCount++
	isTrusted := !a.hasStartCodes && a.nalCount > trustedAfter && a.nalCount%spotCheckInterval != 0
	isBulk := a.isSlice(nal) && !a.isKey(nal) || codec.IsFiller(a.codec, nal)
	if isTrusted && isBulk && nal[0] != 0 {
		return false
	}
	found := bytes.Contains(nal, startCode)
	a.hasStartCodes = a.hasStartCodes || found
	return found
}

// isKey reports whether a NAL unit is an IDR slice, or for H.265 also a BLA or CRA slice.
func (a *videoFrameAssembler) isKey(nal []byte) bool {
	kind := codec.NALType(a.codec, nal[0])
	if a.codec == rtp.H265 {
		return kind >= 16 && kind <= 21
	}
	return kind == 5
}

// noteNAL updates the frame's flags and the parameter sets from a complete NAL unit.
func (a *videoFrameAssembler) noteNAL(nal []byte) {
	kind, header := codec.NALType(a.codec, nal[0]), codec.NALHeaderLen(a.codec)
	switch isH265 := a.codec == rtp.H265; {
	case len(nal) <= header:
	case a.isSlice(nal):
		if a.slices++; a.slices == 1 {
			a.hasStart, a.isIntra = nal[header]&0x80 != 0, a.codec.IsIntra(nal) // it starts with its address
		}
		a.key = a.key || a.isKey(nal)
		a.isLeading = a.isLeading || isH265 && (kind == 8 || kind == 9)
	case isH265 && kind >= 32 && kind <= 34, kind == 7, kind == 8:
		a.sets = a.codec.UpdateParameterSets(a.sets, nal)
		a.inBandSets++
	default:
		a.recoveryPoint = a.recoveryPoint || a.codec.IsRecoveryPoint(nal)
	}
}
