package mp4

import (
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// sounds is the track of sound. Browsers show no picture for whose time there is no sound, if there is any
// at all: what is missing is filled with silence.
type audioTrack struct {
	audioFormat
	track           int
	frames.Timeline       // where there are no pictures
	started         bool  // there is something to go with
	end             int64 // of the sound so far
	lastAudioAt     int64 // the time of the pictures when sound came last
	silent          bool  // none comes
	afterGap        bool  // none came for a while before the samples
	samples         []sample
	starts          []int64 // of samples
	size            int     // bytes that samples take, overhead included
}

// begin lets sound go from a time of the pictures on.
func (a *audioTrack) start(at int64, rate int) {
	a.started, a.end, a.lastAudioAt = true, a.rescale(at, rate), at
}

// ticksAt is a time of another clock.
func (a *audioTrack) rescale(at int64, rate int) int64 { return codec.Rescale(at, rate, a.Rate) }

// sound takes a packet of sound.
func (p *Packager) writeAudio(pkt []byte) {
	a := p.audio
	if !a.started {
		return
	}
	a.silent = false
	a.Depacketize(pkt, func(frame []byte, ts uint32, ticks int) {
		if a.Voice == frames.MPEG {
			p.updateMPEGInit(frame)
		}
		a.place(p.audioPTS(ts), frame, ticks)
	})
	switch full := a.size > maxPendingAudio; {
	case p.video == nil && (full || len(a.starts) > 0 && a.end-a.starts[0] >= int64(a.Rate/10)):
		p.publishAudio()
	case full:
		a.reset()
	}
}

const (
	// maxPendingAudio bounds the audio that waits for the next video frame, in bytes. Beyond it, the audio is dropped.
	maxPendingAudio = 2 << 20
	// sampleOverhead is the memory that a pending sample takes besides its data, in bytes.
	sampleOverhead = 64
)

// reset empties the list of pending samples.
func (a *audioTrack) reset() { a.samples, a.starts, a.size = nil, a.starts[:0], 0 }

// appendSound makes a fragment of the sound that waits, where there are no pictures.
func (p *Packager) publishAudio() {
	a := p.audio
	if len(a.samples) == 0 {
		return
	}
	afterGap := a.afterGap
	a.afterGap = false
	p.publish(a.drain(nil, 1), true, afterGap)
}

// heardAt is when a time stamp of the sound is played, in the sound's own ticks: by the clock of the pictures, where there
// are any, for two clocks drift apart.
func (p *Packager) audioPTS(ts uint32) int64 {
	a, v := p.audio, p.video
	if v == nil {
		at, _ := a.Advance(ts, a.Rate, 0)
		return at
	}
	a.lastAudioAt = v.At
	return a.rescale(v.Unwrap(p.src.Align(ts, a.track, v.track)), v.Rate)
}

// place puts a frame where it is heard. Small steps of the clock are not followed one by one.
func (a *audioTrack) place(at int64, frame []byte, ticks int) {
	switch off := at - a.end; {
	case off <= -int64(ticks):
		return // it has been filled in
	case off > int64(a.Rate): // the source was away
		a.reset()
		a.afterGap = true
	case off >= int64(ticks):
		a.appendSilence(at - int64(ticks))
	case off <= int64(a.Rate/100) && off >= -int64(a.Rate/100):
		at = a.end
	}
	a.enqueue(at, a.pack(frame), ticks)
}

func (a *audioTrack) enqueue(at int64, frame []byte, ticks int) {
	a.samples = append(a.samples, sample{data: frame, duration: ticks, key: true})
	a.starts = append(a.starts, at)
	a.end = at + int64(ticks)
	a.size += len(frame) + sampleOverhead
}

// quiet fills with silence until a time, which is over less than a frame later.
func (a *audioTrack) appendSilence(until int64) {
	for a.silence != nil && a.end <= until {
		frame, ticks := a.silence()
		a.enqueue(a.end, frame, ticks)
	}
}

// fill gives pictures silence to go with when no sound has come for half a second of them, until it comes again.
func (a *audioTrack) fillIfSilent(until int64, rate int) {
	if a.silent = a.silent || until-a.lastAudioAt > int64(rate/2); a.silent {
		to := a.rescale(until, rate)
		a.end = max(a.end, to-int64(a.Rate))
		a.appendSilence(to)
	}
}

// take adds what there is of the sound to a fragment, in which it has the given number.
func (a *audioTrack) drain(runs []sampleRun, track int) []sampleRun {
	if len(a.samples) == 0 {
		return runs
	}
	for i, next := range a.starts[1:] {
		a.samples[i].duration = int(next - a.starts[i])
	}
	runs = append(runs, sampleRun{track, a.starts[0], a.samples})
	a.reset()
	return runs
}
