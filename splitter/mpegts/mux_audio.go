package mpegts

import (
	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// audio is a track of sound. What comes between two pictures is one unit.
type audioStream struct {
	*frames.AudioDepacketizer
	frames.Timeline // where there are no pictures
	pidWriter
	track      int
	streamType streamType
	streamID   byte                         // of its units
	wrap       func(b, frame []byte) []byte // appends a frame as transport streams have it
	prefix     func(data []byte) []byte     // what stands before the frames of a unit; nil: nothing

	runs    []audioRun
	pending int    // bytes that chunks hold, plus one packet for each
	frame   []byte // the last one, as transport streams have it
	end     int64  // of the sound so far, in ticks of 90 kHz
}

// A chunk is sound without a hole.
type audioRun struct {
	at   int64
	data []byte
}

// maxChunk is how long a unit of several frames may be: its length is said in 16 bits.
const maxRunSize = 60000

// maxPESAudio is the largest frame that fits a PES packet with a PTS and an SMPTE 302M header. Larger ones are dropped.
const maxPESAudio = 0xffff - 12

// audioOf is nil for what players of transport streams do not know.
func newAudioStream(m *sdp.Media) *audioStream {
	s := frames.NewAudioDepacketizer(m)
	if s == nil {
		return nil
	}
	a := &audioStream{AudioDepacketizer: s, streamID: 0xc0, wrap: func(b, frame []byte) []byte { return append(b, frame...) }}
	switch s.Voice {
	case frames.AAC:
		adts, ok := codec.NewADTS(&s.AAC)
		if !ok {
			return nil
		}
		a.streamType, a.wrap = streamType{0x0f, nil}, adts.AppendFrame
	case frames.MPEG:
		a.streamType = streamType{0x03, nil}
	case frames.AC3:
		a.streamID, a.streamType = 0xbd, streamType{0x81, registration("AC-3")}
	case frames.Opus:
		a.streamID, a.streamType, a.wrap = 0xbd, streamType{0x06, append(registration("Opus"), 0x7f, 2, 0x80, byte(s.Channels))}, appendOpus
	case frames.Mulaw, frames.Alaw:
		a.streamID, a.streamType, a.wrap, a.prefix = 0xbd, streamType{0x06, registration("BSSD")}, newS302MEncoder(s), s302mHeader
	}
	if a.wrap == nil {
		return nil
	}
	return a
}

// add takes a frame that is heard at a time. Small steps of the clock are not followed one by one.
func (a *audioStream) add(at int64, frame []byte, ticks int) {
	const small = 90000 / 100
	if off := at - a.end; off <= small && off >= -small {
		at = a.end
	} else if off < 0 && off > -90000 {
		return // its time has been filled
	}
	a.frame = a.wrap(a.frame[:0], frame)
	if len(a.frame) > maxPESAudio {
		return
	}
	if n := len(a.runs); n == 0 || at != a.end || len(a.runs[n-1].data)+len(a.frame) > maxRunSize {
		a.runs = append(a.runs[:n], audioRun{at: at})
		a.pending += packetSize
	}
	c := &a.runs[len(a.runs)-1]
	c.data = append(c.data, a.frame...)
	a.pending += len(a.frame)
	a.end = at + int64(ticks)*90000/int64(a.Rate)
}

// gathered is from when to when the sound goes that waits; the same if there is none.
func (a *audioStream) pendingSpan() (from, to int64) {
	if len(a.runs) == 0 {
		return a.end, a.end
	}
	return a.runs[0].at, a.end
}

// take appends what waits in packets. clock says that the first one has a clock reference.
func (a *audioStream) appendPending(b []byte, clock bool) []byte {
	for _, c := range a.runs {
		var begin []byte
		if a.prefix != nil {
			begin = a.prefix(c.data)
		}
		head := append(appendPESHeader(nil, a.streamID, len(begin)+len(c.data), c.at, c.at), begin...)
		b = a.appendPES(b, head, c.data, startFlags{pcr: clock, key: clock})
		clock = false
	}
	clear(a.runs)
	a.runs, a.pending = a.runs[:0], 0
	return b
}

// opus writes the control header that stands before each packet of Opus.
func appendOpus(b, frame []byte) []byte {
	b = append(b, 0x7f, 0xe0)
	n := len(frame)
	for ; n >= 255; n -= 255 {
		b = append(b, 255)
	}
	return append(append(b, byte(n)), frame...)
}
