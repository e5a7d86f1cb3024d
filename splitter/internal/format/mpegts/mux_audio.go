package mpegts

import (
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/timeline"
)

// audioStream is the state of one of the muxer's audio tracks. The audio between two video frames forms one PES packet.
type audioStream struct {
	pidWriter
	track      media.Track
	params     *media.AudioParams // those of the last frame
	streamType streamType
	streamID   byte                         // PES stream_id
	wrap       func(b, frame []byte) []byte // appends a frame in its TS framing
	prefix     func(data []byte) []byte     // returns a header for the PES payload; may be nil

	runs    []audioPESPayload
	pending int                          // bytes that runs hold, plus one packet for each
	frame   []byte                       // scratch buffer for wrap
	placer  timeline.GaplessAudioAligner // at 90 kHz
	samples int64                        // duration of all frames so far, in the track's own ticks
}

// An audioPESPayload is contiguous audio for one PES packet, starting at PTS at.
type audioPESPayload struct {
	at   int64
	data []byte
}

// maxRunSize bounds a PES packet of several audio frames, whose length field has 16 bits.
const maxRunSize = 60000

// maxPESAudio is the largest frame that fits a PES packet with a PTS and an SMPTE 302M header. Larger ones are dropped.
const maxPESAudio = 0xffff - 12

// newAudioStream returns the muxer's state for an audio track, or nil if TS players do not support its codec.
func newAudioStream(t *media.Track) *audioStream {
	s := frames.AudioParamsOf(t)
	if s == nil {
		return nil
	}
	a := &audioStream{track: *t, streamID: 0xc0, wrap: func(b, frame []byte) []byte { return append(b, frame...) }}
	a.placer.Rate = 90000
	switch s.Codec {
	case media.AAC:
		if !s.FitsADTS {
			return nil
		}
		a.streamType = streamType{0x0f, nil}
		a.wrap = func(b, frame []byte) []byte { return a.params.ADTS.AppendFrame(b, frame) }
	case media.MPEGAudio:
		a.streamType = streamType{0x03, nil}
	case media.AC3:
		a.streamID, a.streamType = 0xbd, streamType{0x81, registration("AC-3")}
	case media.EAC3:
		a.streamID, a.streamType = 0xbd, streamType{0x87, registration("EAC3")}
	case media.Opus:
		code, ok := opusChannelConfig(s.Config)
		if !ok {
			return nil
		}
		a.streamID, a.streamType, a.wrap = 0xbd,
			streamType{0x06, append(registration("Opus"), extensionTag, 2, opusExtension, code)}, appendOpus
	case media.Mulaw, media.Alaw:
		a.streamID, a.streamType, a.wrap, a.prefix = 0xbd, streamType{0x06, registration("BSSD")},
			newS302MEncoder(s, t.ClockRate), s302mHeader
	}
	if a.wrap == nil {
		return nil
	}
	return a
}

// add queues a frame.
func (a *audioStream) add(f *media.Frame) {
	ticks, rate := a.track.Ticks(f.Duration), a.track.ClockRate
	length := codec.Rescale(a.samples+ticks, rate, 90000) - codec.Rescale(a.samples, rate, 90000) // without drift
	at, ok := a.placer.Place(to90kHz(f.PTS), length)
	if !ok {
		return
	}
	a.params = f.Audio
	a.frame = a.wrap(a.frame[:0], f.Data)
	if len(a.frame) > maxPESAudio {
		return
	}
	if n := len(a.runs); n == 0 || at != a.placer.End || len(a.runs[n-1].data)+len(a.frame) > maxRunSize {
		a.runs = append(a.runs[:n], audioPESPayload{at: at})
		a.pending += packetSize
	}
	c := &a.runs[len(a.runs)-1]
	c.data = append(c.data, a.frame...)
	a.pending += len(a.frame)
	a.placer.Add(at, length)
	a.samples += ticks
}

// pendingSpan returns the start and end PTS of the pending audio. They are equal if there is none.
func (a *audioStream) pendingSpan() (from, to int64) {
	if len(a.runs) == 0 {
		return a.placer.End, a.placer.End
	}
	return a.runs[0].at, a.placer.End
}

// appendPending appends the pending audio as TS packets. If clock is set, the first has a PCR and is a random access
// point.
func (a *audioStream) appendPending(b []byte, clock bool) []byte {
	for _, c := range a.runs {
		var begin []byte
		if a.prefix != nil {
			begin = a.prefix(c.data)
		}
		head := append(appendPESHeader(nil, a.streamID, len(begin)+len(c.data), c.at, c.at), begin...)
		b = a.appendPES(b, head, c.data, adaptationFlags{pcr: clock, key: clock})
		clock = false
	}
	clear(a.runs)
	a.runs, a.pending = a.runs[:0], 0
	return b
}

// appendOpus appends an Opus packet after its TS control header.
func appendOpus(b, frame []byte) []byte {
	b = append(b, 0x7f, 0xe0)
	n := len(frame)
	for ; n >= 255; n -= 255 {
		b = append(b, 255)
	}
	return append(append(b, byte(n)), frame...)
}
