package mp4

import (
	"fmt"
	"slices"
	"time"

	"weir/splitter/internal/format/mp4/audioentry"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/timeline"
)

// audioTrack is the state of the packager's audio track. Browsers stall the video wherever a declared audio track has a
// gap, so gaps are filled with silence.
type audioTrack struct {
	*audioFormat
	placer      timeline.GaplessAudioAligner
	arrived     bool  // audio has arrived since the last video frame
	lastAudioAt int64 // stream time at which audio last arrived, in ticks
	afterGap    bool  // a gap precedes the pending samples
	samples     []sample
	starts      []int64 // start time of each pending sample
	size        int     // bytes that samples take, overhead included

	lag time.Duration // how far the audio has recently been behind the fragments; see pace

	dueAt time.Time // of derived audio: when its first frame counts as missing
}

// selectAudio returns the audio track of the output, or nil. MPEG audio is a last resort without video, because
// browsers refuse an MP4 with both.
func selectAudio(tracks []media.Track, hasVideo bool) *audioTrack {
	t := media.Select(tracks, media.Audio, func(t *media.Track) bool {
		return t.Codec != media.MPEGAudio && newAudioFormat(t) != nil
	})
	if t == nil && !hasVideo {
		t = media.Select(tracks, media.Audio, func(t *media.Track) bool { return newAudioFormat(t) != nil })
	}
	if t == nil {
		return nil
	}
	a := &audioTrack{audioFormat: newAudioFormat(t)}
	if t.IsDerived {
		a.dueAt = time.Now().Add(conversionDelay)
	}
	return a
}

// conversionDelay is how long fragments go out without silence in the place of derived audio, while ffmpeg starts. The
// audio of the cached GOP would otherwise be lost.
const conversionDelay = time.Second

// start begins the audio at the given PTS.
func (a *audioTrack) start(pts time.Duration) {
	a.lastAudioAt = a.track.Ticks(pts)
	if a.track.IsDerived { // silence then lies on the grid of its frames
		a.lastAudioAt -= a.lastAudioAt % int64(codec.AACFrameSamples(&a.params.AAC))
	}
	a.placer = timeline.GaplessAudioAligner{Rate: a.track.ClockRate, End: a.lastAudioAt, IsExact: a.track.IsDerived}
}

// writeAudio queues an audio frame. Without video, it publishes a fragment every 100 ms.
func (p *Packager) writeAudio(f *media.Frame) {
	a := p.audio
	a.params, a.arrived = f.Audio, true
	if !p.followFormat(f.Data) {
		return
	}
	ticks := a.track.Ticks(f.Duration)
	a.place(f, p.maxSilence())
	switch isFull := a.size > maxPendingAudio; {
	case p.video == nil && (isFull || a.isDue(ticks)):
		p.publishAudio()
	case isFull:
		a.reset()
	}
}

// isDue reports whether the pending frames, which last the given ticks each, make a fragment without video. It has as
// many as fill 100 ms, counted from the start of the timeline, so that all packagers of a stream group them alike.
func (a *audioTrack) isDue(ticks int64) bool {
	span := (int64(a.track.ClockRate/10) + ticks - 1) / ticks * ticks
	return len(a.starts) > 0 && a.placer.End/span != a.starts[0]/span
}

const (
	// maxPendingAudio bounds the audio that waits for the next video frame, in bytes. Beyond it, the audio is dropped.
	maxPendingAudio = 2 << 20
	// sampleOverhead is the memory that a pending sample takes besides its data, in bytes.
	sampleOverhead = 64
)

// reset empties the list of pending samples.
func (a *audioTrack) reset() { a.samples, a.starts, a.size = nil, nil, 0 }

// PadAudio extends a stream without video with silence up to the given time, and reports whether its codec has any.
func (p *Packager) PadAudio(until time.Duration) (ok bool) {
	a := p.audio
	if a.silence == nil {
		return false
	}
	end := a.track.Ticks(until)
	if end-a.placer.End > p.maxSilence() {
		p.publishAudio()
		a.placer.End = end
	}
	for a.placer.End < end {
		frame, ticks := a.silence()
		a.enqueue(a.placer.End, frame, ticks)
		if a.isDue(int64(ticks)) {
			p.publishAudio()
		}
	}
	return true
}

// Finish implements frames.Sink. With video, the last frame has taken the pending audio along.
func (p *Packager) Finish() {
	if p.video == nil {
		p.publishAudio()
	}
}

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

// maxSilence returns the longest gap that is filled with silence, in audio ticks. A longer one is a source outage. At
// low frame rates a pause is noticed late, so more must be filled.
func (p *Packager) maxSilence() int64 {
	second := int64(p.audio.track.ClockRate)
	if v := p.video; v != nil {
		return second + 2*min(p.audio.track.Ticks(v.frameDuration), second)
	}
	return second
}

// place queues an audio frame for the next fragment. If a gap of at most maxSilence precedes the
// frame, it first fills the gap with silence.
func (a *audioTrack) place(f *media.Frame, maxSilence int64) {
	pts, ticks := a.track.Ticks(f.PTS), int(a.track.Ticks(f.Duration))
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
	a.enqueue(at, a.pack(f.Data), ticks)
	a.samples[len(a.samples)-1].promise = f.Promise
}

func (a *audioTrack) enqueue(at int64, frame []byte, ticks int) {
	if len(a.samples) == cap(a.samples) { // take moves their start, so append alone would allocate every few frames
		a.samples, a.starts = slices.Grow(a.samples, 32), slices.Grow(a.starts, 32)
	}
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
	if until-a.lastAudioAt > int64(a.track.ClockRate/2) && time.Now().After(a.dueAt) {
		a.placer.End = max(a.placer.End, until-maxSilence)
		a.appendSilence(until)
	}
}

// next returns when the audio that is in no fragment yet starts. After an outage it assumes now, the video's time.
func (a *audioTrack) next(now, maxSilence int64) int64 {
	switch {
	case len(a.starts) > 0:
		return a.starts[0]
	case now-a.placer.End > maxSilence:
		return now
	}
	return a.placer.End
}

// resumeWith reports whether the pending audio may go out with a video frame. After an outage it must not join the last
// frame from before, which has been waiting for its duration. It starts with the next keyframe.
func (a *audioTrack) resumeWith(f *media.Frame) bool {
	if a.afterGap && f.IsAfterGap {
		early, _ := slices.BinarySearch(a.starts, a.track.Ticks(f.DTS))
		a.take(nil, 0, early)
	}
	a.afterGap = a.afterGap && len(a.starts) > 0 && a.starts[0] > a.track.Ticks(f.DTS+f.Duration)
	return !a.afterGap
}

// drain moves the pending samples into a new run with the given track ID, and appends that to runs.
func (a *audioTrack) drain(runs []sampleRun, track int) []sampleRun {
	return a.take(runs, track, len(a.samples))
}

// maxLag is the most that pace delays audio, and lagDecay how much less it does with each fragment.
const (
	maxLag   = time.Second
	lagDecay = time.Millisecond
)

// pace is drain for audio with a playlist of its own, in a fragment that ends at the given time. Sources send audio in
// bursts, ahead of the video or behind it, but players need some in every part. Each fragment therefore takes as much
// as it lasts.
func (a *audioTrack) pace(runs []sampleRun, track int, end time.Duration) []sampleRun {
	behind := end - media.Time(a.placer.End, a.track.ClockRate)
	a.lag = min(max(a.lag-lagDecay, behind, 0), maxLag)
	n, _ := slices.BinarySearch(a.starts, a.track.Ticks(end-a.lag))
	return a.take(runs, track, n)
}

// take is drain for the first n samples.
func (a *audioTrack) take(runs []sampleRun, track, n int) []sampleRun {
	if n == 0 {
		return runs
	}
	for i := range n {
		if i > 0 {
			a.samples[i-1].duration = int(a.starts[i] - a.starts[i-1])
		}
		a.size -= len(a.samples[i].data) + sampleOverhead
	}
	runs = append(runs, sampleRun{track, a.starts[0], a.samples[:n:n]})
	a.samples, a.starts = a.samples[n:], a.starts[n:]
	return runs
}

// followFormat updates the init segment for an audio frame, and reports whether that can be stored. MPEG audio gets a
// new one with a new layer or sample rate.
func (p *Packager) followFormat(frame []byte) (fits bool) {
	if !p.audio.isDescribedByFrames() {
		return p.followAACConfig()
	}
	h, isMPEG := frames.MPEGHeader(frame)
	hasChanged := func() bool { return p.init.Layer != h.Layer || p.init.configs[0].SampleRate != h.Rate }
	if p.init == nil || isMPEG && hasChanged() {
		p.publishAudio()
		p.init = p.audio.initOf(frame, true)
	}
	return p.init != nil
}

// mpegAudioConfig returns the track configuration for MPEG audio.
func mpegAudioConfig(h *frames.AudioHeader, rate int) *TrackConfig {
	e := audioentry.MPEG(h)
	c := newConfig(media.Audio, fmt.Sprintf("mp4a.%X", e.Esds.DecConfigDescriptor.ObjectType), rate, h.Channels)
	c.SampleRate, c.Entry = h.Rate, e.Bytes()
	return c
}
