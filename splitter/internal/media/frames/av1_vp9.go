package frames

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpav1"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpvp9"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/vp9"
	pion "github.com/pion/rtp"

	"weir/splitter/internal/media/codec"
)

// fragmentOverhead is the memory that gortsplib's decoders take for a fragment besides its data, in bytes.
const fragmentOverhead = 64

// decoderPacket returns an RTP packet with payload p that is safe to pass to gortsplib's depacketizers, which keep
// references to payloads.
func decoderPacket(p []byte, seq uint16, marker bool) *pion.Packet {
	return &pion.Packet{Header: pion.Header{SequenceNumber: seq, Marker: marker}, Payload: bytes.Clone(p)}
}

// OBU types (AV1 §6.2.2).
const (
	obuSequenceHeader    = 1
	obuTemporalDelimiter = 2
	obuFrameHeader       = 3
	obuTileGroup         = 4
	obuFrame             = 6
	obuTileList          = 8
	obuPadding           = 15
)

// addAV1 appends the OBUs that a payload completes. The decoder sees a marker bit on every packet, because it would
// otherwise refuse temporal units of more than ten OBUs.
func (a *videoFrameAssembler) addAV1(p []byte, seq uint16) {
	const continues, isContinued = 0x80, 0x40 // the Z and Y bits
	if a.inFragment && p[0]&continues == 0 {
		a.lose()
	}
	a.buffered += len(p) + fragmentOverhead
	obus, err := a.av1.Decode(decoderPacket(p, seq, true))
	if err != nil && !errors.Is(err, rtpav1.ErrMorePacketsNeeded) {
		a.lose()
		a.damaged = true
		return
	}
	for _, obu := range obus {
		a.addOBU(obu)
	}
	a.inFragment, a.fragmentStart = p[0]&isContinued != 0, len(a.data)
}

// maxSequenceHeader bounds an AV1 sequence header, in bytes. The syntax allows about 400.
const maxSequenceHeader = 1024

// addOBU appends an OBU as MP4 requires it: a keyframe has a sequence header, and there are no delimiters.
func (a *videoFrameAssembler) addOBU(obu []byte) {
	payload := codec.OBUPayload(obu)
	if len(payload) == 0 {
		return
	}
	switch kind := obu[0] >> 3 & 15; kind {
	case obuTemporalDelimiter, obuTileList, obuPadding:
		return
	case obuSequenceHeader:
		if len(obu) <= maxSequenceHeader {
			a.sets = [][]byte{codec.AppendOBU(nil, obu)}
			a.inBandSets++
		}
	case obuFrameHeader, obuTileGroup, obuFrame:
		if a.slices++; a.slices > 1 {
			break
		}
		a.key = kind != obuTileGroup && payload[0]>>4 == 1 // not show_existing_frame, KEY_FRAME, show_frame
		a.hasStart = a.key
		if a.key && len(a.sets) > 0 && !bytes.Contains(a.data, a.sets[0]) {
			a.data = append(bytes.Clone(a.sets[0]), a.data...)
		}
	}
	a.data = codec.AppendOBU(a.data, obu)
}

// maxSuperframe is the largest number of frames in a VP9 superframe.
const maxSuperframe = 8

// addVP9 appends the frame that a payload completes (RFC 9628).
func (a *videoFrameAssembler) addVP9(p []byte, seq uint16) {
	const begins = 0x08 // the B bit
	if a.inFragment && p[0]&begins != 0 {
		a.lose()
	}
	a.buffered += len(p) + fragmentOverhead
	frame, err := a.vp9.Decode(decoderPacket(p, seq, false))
	if a.inFragment, a.fragmentStart = errors.Is(err, rtpvp9.ErrMorePacketsNeeded), len(a.data); a.inFragment {
		return
	}
	var h vp9.Header
	if err != nil || h.Unmarshal(frame) != nil || a.slices == maxSuperframe {
		a.lose()
		a.damaged = true
		return
	}
	if a.slices == 0 && h.FrameSize != nil { // only keyframes have it
		a.key, a.hasStart, a.sets, a.inBandSets = true, true, [][]byte{codec.VP9Config(&h)}, 1
	}
	a.data = append(a.data, frame...)
	a.vp9Ends[a.slices] = len(a.data)
	a.slices++
}

// appendSuperframeIndex makes one sample of several VP9 frames with the same timestamp (VP9 Annex B).
func (a *videoFrameAssembler) appendSuperframeIndex() {
	marker, start := 0xd8|byte(a.slices-1), 0 // sizes of four bytes
	a.data = append(a.data, marker)
	for _, end := range a.vp9Ends[:a.slices] {
		a.data, start = binary.LittleEndian.AppendUint32(a.data, uint32(end-start)), end
	}
	a.data = append(a.data, marker)
}
