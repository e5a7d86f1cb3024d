package mpegts

import (
	"bytes"
	"encoding/binary"

	"weir/splitter/internal/media/codec"
)

// A pesHeader holds the fields of a PES header (§2.4.3.6). Its timestamps have 33 bits.
type pesHeader struct {
	pts, dts int64
	hasPTS   bool
}

// A pesReader follows the PES packets of one PID. Their payloads form a byte stream, in which frames start anywhere.
type pesReader struct {
	header    []byte // an incomplete PES header
	inPayload bool
	remaining int // payload bytes by PES_packet_length; negative if it is unspecified or was too small

	audio       []byte // payload of a track other than video that has not been parsed yet
	audioHeader pesHeader

	counter  continuityCounter
	gap      continuityGapKind // before the PES packet whose header is being read
	isPadded bool              // the last TS packet had room to spare, so it ended a PES packet

	lastDTS, dtsStep int64 // of the last PES packets with a timestamp
}

// hasEnded reports whether the last TS packet is known to have ended a PES packet.
func (r *pesReader) hasEnded() bool { return r.isPadded && r.remaining < 0 || r.remaining == 0 }

// A continuityGapKind says what the continuity counter of a TS packet reveals about the packets before it.
type continuityGapKind uint8

const (
	noGap      continuityGapKind = iota
	duplicate                    // it repeats the previous packet
	gapRestart                   // the counter starts anew, as in a new segment or file
	gapLoss
)

// A continuityCounter checks the continuity_counter of one PID (§2.4.3.3). Some muxers get it wrong throughout, so each
// rule applies only once the stream has been seen to follow it.
type continuityCounter struct {
	last    byte
	payload []byte // of the last packet; nil before the first

	advances   bool // within PES packets
	rests      bool // in packets without a payload
	restarts   int  // consecutive PES packets that began with a jump
	mayRestart bool // the PAT's counter has just been at its initial value
}

// check consumes a TS packet with the given payload.
func (c *continuityCounter) check(p, payload []byte) (gap continuityGapKind) {
	count, isFirst := p[3]&15, c.payload == nil
	step := (count - c.last) & 15
	if len(payload) == 0 {
		if c.rests = c.rests || step == 0 && !isFirst; step == 1 && (!c.rests || p[3]&0x10 != 0) {
			c.last = count
		}
		return noGap
	}
	if step == 0 && bytes.Equal(payload, c.payload) {
		return duplicate
	}
	mayRestart := c.mayRestart
	c.last, c.payload, c.mayRestart = count, append(c.payload[:0], payload...), false
	switch {
	case isFirst, step == 0 && !c.advances:
		return noGap
	case !codec.TSStartsUnit(p):
		if c.advances = c.advances || step == 1; step == 1 {
			return noGap
		}
		return gapLoss
	case step == 1:
		c.restarts = 0
		return noGap
	}
	const habit = 3
	if c.restarts++; c.restarts > habit {
		return noGap
	}
	if isFlagged := p[3]&0x20 != 0 && p[4] > 0 && p[5]&0x80 != 0; isFlagged || mayRestart && count <= 1 {
		return gapRestart
	}
	return gapLoss
}

// hasStuffing reports whether the adaptation field of a TS packet serves to fill it.
func hasStuffing(p []byte) bool {
	if p[3]&0x20 == 0 {
		return false
	}
	n := int(p[4])
	return n == 0 || p[5] == 0 || p[headerSize+n] == 0xff && (n > 7 || !hasPCR(p))
}

// addPacket passes the payload of a TS packet to its track.
func (d *Demuxer) addPacket(t *trackDemuxState, p []byte) {
	r, data := &t.pes, codec.TSPayload(p)
	gap := r.counter.check(p, data)
	switch {
	case len(data) == 0, gap == duplicate:
		return
	case codec.TSStartsUnit(p):
		r.gap, r.inPayload = gap, false
		r.isPadded = r.hasEnded()
		data = d.addHeader(t, append(r.header[:0], data...))
	case gap != noGap:
		d.interrupt(t, true)
		r.header, r.inPayload = r.header[:0], false
	case len(r.header) > 0:
		data = d.addHeader(t, append(r.header, data...))
	}
	if !r.inPayload {
		return
	}
	if r.remaining >= 0 && r.remaining < len(data) && len(bytes.Trim(data[r.remaining:], "\xff")) == 0 {
		data = data[:r.remaining] // padding; anything else means that the length is wrong
	}
	r.remaining = max(r.remaining-len(data), -1)
	r.isPadded = hasStuffing(p) || bytes.HasSuffix(data, []byte{0, 0, 0})
	if t.video != nil {
		t.video.write(data)
	} else if r.audio = append(r.audio, data...); r.remaining == 0 || len(r.audio) >= maxAudioBuffer {
		d.flushAudio(t)
	}
}

// maxAudioBuffer is how many bytes of audio are parsed at once if their PES packet has not ended by then.
const maxAudioBuffer = 64 << 10

// addHeader starts a PES packet once b holds its whole header, and returns the rest of b.
func (d *Demuxer) addHeader(t *trackDemuxState, b []byte) (payload []byte) {
	r := &t.pes
	if r.header = b; len(b) < 9 || b[3] != paddingStream && len(b) < 9+int(b[8]) {
		return nil
	}
	r.header = b[:0]
	h, payload := parsePES(b)
	if payload == nil {
		if b[3] != paddingStream || r.gap != noGap {
			d.interrupt(t, true)
		}
		return nil
	}
	d.judgeGap(t, h)
	r.inPayload, r.remaining = true, 6+int(binary.BigEndian.Uint16(b[4:]))-(len(b)-len(payload))
	if t.video != nil {
		t.video.startPES(h, payload)
	} else {
		d.flushAudio(t)
		r.audioHeader = h
	}
	return payload
}

// paddingStream is the stream_id of PES packets that carry nothing.
const paddingStream = 0xbe

// judgeGap decides what was lost, if anything, when the continuity counter jumps between two PES packets. h is the
// header of the second. Nothing is missing if the first is complete and the DTS continues.
func (d *Demuxer) judgeGap(t *trackDemuxState, h pesHeader) {
	r := &t.pes
	step := ptsDiff(h.dts, r.lastDTS)
	continues := h.hasPTS && step > 0 && 2*step < 3*r.dtsStep
	if h.hasPTS {
		if r.lastDTS = h.dts; r.gap == noGap && step > 0 && step < maxPTSRegression {
			r.dtsStep = step
		}
	}
	isWhole := r.isPadded && t.video != nil && !t.video.spansPES
	if r.gap == gapRestart {
		isWhole = r.isPadded || continues
	}
	if r.gap != noGap && !(isWhole && continues) {
		d.interrupt(t, !isWhole)
	}
}

// interrupt handles a loss at the current position in a track. If isCut is false, the data before it ends with a whole
// frame.
func (d *Demuxer) interrupt(t *trackDemuxState, isCut bool) {
	if t.video != nil {
		t.video.interrupt(isCut)
		return
	}
	d.flushAudio(t)
	t.partialFrame, t.hasPTS = t.partialFrame[:0], false
}

// flushAudio emits the complete frames of a track's buffered audio, teletext or ID3.
func (d *Demuxer) flushAudio(t *trackDemuxState) {
	data, h := t.pes.audio, t.pes.audioHeader
	if len(data) == 0 {
		return
	}
	t.pes.audio, t.pes.audioHeader = data[:0], pesHeader{}
	if t.isSparse() {
		d.addSparsePayload(t, data, h)
		return
	}
	if h.hasPTS {
		if h.pts, h.hasPTS = d.unwrapPTS(t, h.pts); !h.hasPTS {
			return
		}
	}
	if d.collector != nil {
		d.collector.addAudio(t, data, h)
		return
	}
	packetizeAudio(t, data, h.pts, h.hasPTS, d.emit)
}

var startCode = []byte{0, 0, 1}

// parsePES returns the header and the payload of a PES packet. payload is nil if the header is invalid. An implausible
// DTS is replaced by the PTS.
func parsePES(b []byte) (h pesHeader, payload []byte) {
	if len(b) < 9 || !bytes.HasPrefix(b, startCode) || b[6]>>6 != 2 || len(b) < 9+int(b[8]) {
		return h, nil
	}
	if b[7]&0x80 != 0 && b[8] >= 5 {
		h = pesHeader{codec.PESTimestamp(b[9:]), codec.PESTimestamp(b[9:]), true}
	}
	if b[7]>>6 == 3 && b[8] >= 10 {
		if lag := ptsDiff(h.pts, codec.PESTimestamp(b[14:])); lag > 0 && lag < maxPTSJump {
			h.dts -= lag
		}
	}
	return h, b[9+int(b[8]):]
}

// ptsDiff returns a minus b for 33-bit timestamps, allowing for wraparound.
func ptsDiff(a, b int64) int64 { return (a - b) << 31 >> 31 }
