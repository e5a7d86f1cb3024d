package webrtc

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpav1"
	pionrtp "github.com/pion/rtp"
	pioncodecs "github.com/pion/rtp/codecs"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

const (
	// maxPayload keeps a packet with its SRTP, UDP and IPv6 headers below the minimum MTU of 1280 bytes.
	maxPayload = 1188
	// Larger frames are dropped.
	maxFrameBytes = 4 << 20
	maxFrameUnits = 1024
)

// A videoFrame is the payloads of one frame, as all viewers get them.
type videoFrame struct {
	payloads  [][]byte
	timestamp uint32
	isKey     bool
}

// A repacketizer turns the RTP packets of any source into those that browsers decode. It fragments frames at
// maxPayload, puts the parameter sets before each keyframe, and leaves out B-frames. It also removes the picture IDs of
// VP8 and VP9, which would make a browser discard a repeated GOP as stale.
type repacketizer struct {
	codec rtp.Codec
	emit  func(videoFrame)
	sets  [][]byte

	frames     int    // emitted so far
	newest     uint32 // their highest timestamp
	hasBFrames bool
	isUnusable bool // other frames refer to a B-frame

	nextSeq   uint16
	timestamp uint32
	units     [][]byte // of the current frame: NAL units, OBUs, or the whole frame of VP8 and VP9
	buf       []byte   // holds units; reused for each frame
	unitStart int      // where the last unit begins in buf
	isPartial bool     // that unit awaits its next fragment
	av1       rtpav1.Decoder
	size      int
	isKey     bool
}

// push takes the next packet of the track.
func (r *repacketizer) push(pkt []byte) {
	if rtp.Seq(pkt) != r.nextSeq {
		r.isPartial = false
	}
	if rtp.Timestamp(pkt) != r.timestamp {
		r.endFrame()
	}
	payload := rtp.Payload(pkt)
	r.nextSeq, r.timestamp = rtp.Seq(pkt)+1, rtp.Timestamp(pkt)
	if r.size += len(payload); len(payload) > 1 && r.size <= maxFrameBytes {
		r.isKey = r.isKey || r.codec.IsKey(payload)
		r.split(payload, rtp.Seq(pkt), rtp.Marker(pkt))
	}
	if rtp.Marker(pkt) {
		r.endFrame()
	}
}

func (r *repacketizer) split(payload []byte, seq uint16, marker bool) {
	switch r.codec {
	case rtp.VP8:
		var p pioncodecs.VP8Packet
		if body, err := p.Unmarshal(payload); err == nil {
			r.add(body, p.S == 1 && p.PID == 0, marker)
		}
	case rtp.VP9:
		var p pioncodecs.VP9Packet
		if body, err := p.Unmarshal(payload); err == nil {
			r.add(body, p.B, p.E || marker)
		}
	case rtp.AV1:
		r.addOBUs(payload, seq)
	default:
		codec.SplitNALs(r.codec, payload, r.addNALPart)
	}
}

// add adds a unit or a fragment of one. A unit that has lost a fragment is dropped.
func (r *repacketizer) add(data []byte, isFirst, isLast bool) {
	if isFirst {
		r.unitStart, r.isPartial = len(r.buf), true
	}
	if !r.isPartial {
		return
	}
	if r.buf = append(r.buf, data...); isLast {
		if unit := slices.Clip(r.buf[r.unitStart:]); len(unit) > 0 && len(r.units) < maxFrameUnits {
			r.units = append(r.units, unit)
		}
		r.isPartial = false
	}
}

func (r *repacketizer) addNALPart(p codec.NALPart) {
	if p.IsFirst {
		r.add(p.Header[:p.HeaderLen], true, false)
	}
	r.add(p.Data, false, p.IsLast)
}

// addOBUs adds the OBUs that a payload of AV1 completes. The decoder keeps its fragments, and sees a marker bit on
// every packet, because it would otherwise refuse temporal units of more than ten OBUs.
func (r *repacketizer) addOBUs(payload []byte, seq uint16) {
	header := pionrtp.Header{SequenceNumber: seq, Marker: true}
	obus, _ := r.av1.Decode(&pionrtp.Packet{Header: header, Payload: bytes.Clone(payload)})
	for _, obu := range obus {
		r.add(obu, true, true)
	}
}

func (r *repacketizer) hasNALs() bool { return r.codec == rtp.H264 || r.codec == rtp.H265 }

func (r *repacketizer) endFrame() {
	if r.hasNALs() {
		r.filterNALs()
	}
	if len(r.units) > 0 && r.size <= maxFrameBytes && !r.isUnusable {
		f := videoFrame{timestamp: r.timestamp, isKey: r.isKey}
		if r.codec == rtp.AV1 {
			f.payloads = packOBUs(r.units, r.isKey)
		} else {
			for _, unit := range r.units {
				f.payloads = r.appendPayloads(f.payloads, unit)
			}
		}
		r.frames, r.newest = r.frames+1, r.timestamp
		r.emit(f)
	}
	r.units, r.buf, r.isPartial, r.size, r.isKey = nil, r.buf[:0], false, 0, false
	r.av1 = rtpav1.Decoder{}
}

// filterNALs reduces the frame to its slices, and adds the parameter sets to a keyframe. It empties a B-frame. SEI is
// left out, since browsers make no use of it.
func (r *repacketizer) filterNALs() {
	r.units = slices.DeleteFunc(r.units, func(nal []byte) bool {
		if len(nal) > codec.NALHeaderLen(r.codec) && codec.IsSlice(r.codec, nal) {
			return false
		}
		r.sets = r.codec.UpdateParameterSets(r.sets, nal)
		return true
	})
	switch {
	case len(r.units) == 0:
	case r.isKey:
		r.units = slices.Concat(r.sets, r.units)
	case r.frames > 0 && int32(r.timestamp-r.newest) < 0 && r.isBSlice(r.units[0]):
		r.hasBFrames, r.isUnusable = true, r.isUnusable || r.isReference(r.units[0])
		r.units = nil
	}
}

// isBSlice tells the slice of a reordered frame from one with a wrong timestamp.
func (r *repacketizer) isBSlice(nal []byte) bool {
	if r.codec == rtp.H265 {
		return r.declaresBFrames()
	}
	bits := codec.BitReader{Data: nal[1:min(len(nal), 16)]}
	bits.Golomb()                                  // first_mb_in_slice
	return bits.Golomb()%5 == 1 && !bits.Overrun() // slice_type (H.264 §7.4.3)
}

func (r *repacketizer) isReference(nal []byte) bool {
	if kind := codec.NALType(r.codec, nal[0]); r.codec == rtp.H265 {
		return kind >= 16 || kind%2 == 1 // H.265 §7.4.2.2
	}
	return nal[0]&0x60 != 0
}

func (r *repacketizer) declaresBFrames() bool {
	if !r.hasNALs() {
		return false
	}
	params, err := media.ParseVideoParams(r.codec, r.sets)
	return err == nil && params.HasBFrames()
}

// appendPayloads splits a unit into payloads. All but the last have the same length, which UDP GSO needs.
func (r *repacketizer) appendPayloads(payloads [][]byte, unit []byte) [][]byte {
	body, headerLen := unit, 1
	if r.hasNALs() {
		if len(unit) <= maxPayload {
			return append(payloads, bytes.Clone(unit))
		}
		body, headerLen = unit[codec.NALHeaderLen(r.codec):], codec.NALHeaderLen(r.codec)+1
	}
	step := maxPayload - headerLen
	buf := make([]byte, 0, len(body)+(len(body)/step+1)*headerLen)
	for at := 0; at < len(body); at += step {
		end := min(at+step, len(body))
		if r.hasNALs() {
			buf = codec.AppendFUHeader(buf, r.codec, unit, at == 0, end == len(body))
		} else {
			buf = append(buf, r.descriptor(at == 0, end == len(body)))
		}
		buf = append(buf, body[at:end]...)
		payloads, buf = append(payloads, buf), buf[len(buf):]
	}
	return payloads
}

// descriptor returns the shortest payload header of VP8 (RFC 7741 §4.2) or VP9 (RFC 9628 §4.2).
func (r *repacketizer) descriptor(isFirst, isLast bool) byte {
	if r.codec == rtp.VP8 {
		return bit(isFirst, 0x10)
	}
	return bit(!r.isKey, 0x40) | bit(isFirst, 0x08) | bit(isLast, 0x04)
}

func bit(isSet bool, value byte) byte {
	if isSet {
		return value
	}
	return 0
}

// packOBUs returns the payloads of a temporal unit. All but the last end inside an OBU: Chromium takes any other packet
// for the end of a frame, and cannot combine such frames.
func packOBUs(obus [][]byte, isKey bool) (payloads [][]byte) {
	const continues, isContinued, startsSequence = 0x80, 0x40, 0x08
	const sizeLen, minElement = 2, 4
	start := func(header byte) []byte { return append(make([]byte, 0, maxPayload), header) }
	p := start(bit(isKey, startsSequence))
	add := func(element []byte) { p = append(binary.AppendUvarint(p, uint64(len(element))), element...) }
	for _, obu := range obus {
		if len(obu) < 2 { // a temporal delimiter, which is not sent over RTP
			continue
		}
		for len(p)+sizeLen+len(obu)+minElement > maxPayload {
			n := min(maxPayload-len(p)-sizeLen, len(obu)-1)
			add(obu[:n])
			p[0] |= isContinued
			payloads, p, obu = append(payloads, p), start(continues), obu[n:]
		}
		add(obu)
	}
	return append(payloads, bytes.Clone(p))
}
