package mp4

import (
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// audioTrack is the state of the packager's audio track. Browsers stall the video wherever a declared audio track has a
// gap, so gaps are filled with silence.
type audioTrack struct {
	audioFormat
	track           int
	frames.Timeline       // used only without video
	started         bool  // set at the first keyframe, or at once without video
	end             int64 // end of the audio so far, in ticks
	lastAudioAt     int64 // video time at which audio last arrived
	silent          bool  // audio has stopped, and silence is being generated
	afterGap        bool  // a gap precedes the pending samples
	samples         []sample
	starts          []int64 // start time of each pending sample
	size            int     // bytes that samples take, overhead included
}

// start starts the audio track at video time at, in ticks of rate.
func (a *audioTrack) start(at int64, rate int) {
	a.started, a.end, a.lastAudioAt = true, a.rescale(at, rate), at
}

// rescale converts ticks of another clock rate to the audio track's.
func (a *audioTrack) rescale(at int64, rate int) int64 { return codec.Rescale(at, rate, a.Rate) }

// writeAudio handles an audio packet. Without video, it publishes a fragment every 100 ms.
func (p *Packager) writeAudio(pkt []byte) {
	a := p.audio
	if !a.started {
		return
	}
	a.silent = false
	a.Depacketize(pkt, func(frame []byte, ts uint32, ticks int) {
		if a.Voice == frames.MPEG {
			p.updateMPEGInit(frame)
		} else if !p.followAACConfig() {
			return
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

// publishAudio publishes the pending audio of an audio-only stream as one fragment.
func (p *Packager) publishAudio() {
	a := p.audio
	if len(a.samples) == 0 {
		return
	}
	afterGap := a.afterGap
	a.afterGap = false
	p.publish(a.drain(nil, 1), true, afterGap)
}

// audioPTS converts an RTP timestamp to a PTS in audio ticks. If there is video, it goes through the video clock,
// because the two clocks drift apart.
func (p *Packager) audioPTS(ts uint32) int64 {
	a, v := p.audio, p.video
	if v == nil {
		at, _ := a.Advance(ts, a.Rate, 0)
		return at
	}
	a.lastAudioAt = v.At
	return a.rescale(v.Unwrap(p.src.Align(ts, a.track, v.track)), v.Rate)
}

// place queues a frame at PTS at. It ignores jitter of up to 10 ms, and fills gaps of up to a second with silence.
func (a *audioTrack) place(at int64, frame []byte, ticks int) {
	switch off := at - a.end; {
	case off <= -int64(ticks):
		return // that time is already covered
	case off > int64(a.Rate): // a source outage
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

// appendSilence queues silent frames until the audio extends past until.
func (a *audioTrack) appendSilence(until int64) {
	for a.silence != nil && a.end <= until {
		frame, ticks := a.silence()
		a.enqueue(a.end, frame, ticks)
	}
}

// fillIfSilent adds silence up to video time until, from the moment when audio has been missing for half a second until
// it returns.
func (a *audioTrack) fillIfSilent(until int64, rate int) {
	if a.silent = a.silent || until-a.lastAudioAt > int64(rate/2); a.silent {
		to := a.rescale(until, rate)
		a.end = max(a.end, to-int64(a.Rate))
		a.appendSilence(to)
	}
}

// drain moves the pending samples into a new run with the given track ID, and appends that to runs.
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
