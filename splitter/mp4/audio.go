package mp4

import (
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/timeline"
)

// audioTrack is the state of the packager's audio track. Browsers stall the video wherever a declared audio track has a
// gap, so gaps are filled with silence.
type audioTrack struct {
	*audioFormat
	track                     int
	frames.TimestampUnwrapper      // used only without video
	started                   bool // set at the first keyframe, or at once without video
	placer                    timeline.GaplessAudioAligner
	arrived                   bool  // audio has arrived since the last video frame
	lastAudioAt               int64 // stream time at which audio last arrived, in ticks
	afterGap                  bool  // a gap precedes the pending samples
	samples                   []sample
	starts                    []int64 // start time of each pending sample
	size                      int     // bytes that samples take, overhead included
}

// start begins the audio track's timeline at the video timestamp at, whose clock rate is rate.
func (a *audioTrack) start(at int64, rate int) {
	a.started, a.lastAudioAt = true, a.rescale(at, rate)
	a.placer = timeline.GaplessAudioAligner{Rate: a.Rate, End: a.lastAudioAt}
}

// rescale converts the time at from the given clock rate to the audio track's clock rate.
func (a *audioTrack) rescale(at int64, rate int) int64 { return codec.Rescale(at, rate, a.Rate) }

// writeAudio handles an audio packet. Without video, it publishes a fragment every 100 ms.
func (p *Packager) writeAudio(pkt []byte) {
	a := p.audio
	if !a.started {
		return
	}
	a.Depacketize(pkt, func(frame []byte, ts uint32, ticks int) {
		a.arrived = true
		if a.Voice == frames.MPEG {
			p.updateMPEGInit(frame)
		} else if !p.followAACConfig() {
			return
		}
		a.place(p.audioPTS(ts), frame, ticks, p.maxSilence())
	})
	switch full := a.size > maxPendingAudio; {
	case p.video == nil && (full || len(a.starts) > 0 && a.placer.End-a.starts[0] >= int64(a.Rate/10)):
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
	p.publish(a.drain(nil, 1), &Fragment{Key: true, Away: afterGap})
}

// audioPTS converts an RTP timestamp to a PTS in audio ticks. If there is video, it shares the video's timeline.
func (p *Packager) audioPTS(ts uint32) int64 {
	a, v := p.audio, p.video
	if v == nil {
		at, _ := a.Advance(ts, a.Rate, 0)
		return at
	}
	return a.rescale(v.Unwrap(p.src.Align(ts, a.track, v.track)), v.Rate)
}

// maxSilence returns the longest gap that is filled with silence, in audio ticks. A longer one is a source outage. At
// low frame rates a pause is noticed late, so more must be filled.
func (p *Packager) maxSilence() int64 {
	second := int64(p.audio.Rate)
	if v := p.video; v != nil {
		return second + 2*min(p.audio.rescale(v.FrameDuration(), v.Rate), second)
	}
	return second
}

// place queues an audio frame with the given PTS for the next fragment. If a gap of at most maxSilence precedes the
// frame, it first fills the gap with silence.
func (a *audioTrack) place(pts int64, frame []byte, ticks int, maxSilence int64) {
	at, ok := a.placer.Place(pts, int64(ticks))
	switch gap := at - a.placer.End; {
	case !ok:
		return
	case gap > maxSilence:
		a.reset()
		a.afterGap = true
	case !a.placer.Started:
		a.appendSilence(at - int64(ticks))
	case gap > 0 && a.silence != nil:
		a.appendSilence(at - int64(ticks/2))
		at = a.placer.End
	}
	a.enqueue(at, a.pack(frame), ticks)
}

func (a *audioTrack) enqueue(at int64, frame []byte, ticks int) {
	a.samples = append(a.samples, sample{data: frame, duration: ticks, key: true})
	a.starts = append(a.starts, at)
	a.placer.Add(at, int64(ticks))
	a.size += len(frame) + sampleOverhead
}

// appendSilence queues silent frames until the audio extends past until.
func (a *audioTrack) appendSilence(until int64) {
	for a.silence != nil && a.placer.End <= until {
		frame, ticks := a.silence()
		a.enqueue(a.placer.End, frame, ticks)
	}
}

// fillIfSilent adds silence up to until, the end of a video frame, if audio has been missing for half a second.
func (a *audioTrack) fillIfSilent(until, maxSilence int64) {
	if a.arrived {
		a.arrived, a.lastAudioAt = false, max(until, a.placer.End)
	}
	if until-a.lastAudioAt > int64(a.Rate/2) {
		a.placer.End = max(a.placer.End, until-maxSilence)
		a.appendSilence(until)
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
