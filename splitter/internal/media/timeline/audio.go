package timeline

// The limits of an AudioJitterFilter, in milliseconds.
const (
	audioTolerance  = 30  // an error that is not corrected
	steadyTolerance = 24  // the same without jitter; stretching to dates may add half a frame
	maxAudioJitter  = 200 // a larger error is corrected at once
	jitterPeriod    = 500 // how long an error that varies must last
	steadyError     = 2   // how much an error may vary between frames, and count as constant
)

// steadyFrames is how many frames in a row must repeat an error for it to count as constant.
const steadyFrames = 3

// An AudioJitterFilter decides when audio that is timed by its sample count must follow its timestamps. Phones and
// cameras may stamp frames with the time at which they read them, in groups or with jitter, although the frames are
// contiguous. Such errors come and go, whereas those of a gap or of drift persist. The zero value is ready to use.
type AudioJitterFilter struct {
	last   int64 // the error of the last frame
	steady int   // the frames in a row that have repeated it
	least  int64 // the smallest error since it was last within the tolerance, or 0
	lasted int64 // how long it has been outside
}

// Correction returns the part of a frame's error that persists, or 0. The error is the frame's PTS minus the end of the
// audio before it. All times are in ticks, of which rate make a second.
func (f *AudioJitterFilter) Correction(off, duration int64, rate int) int64 {
	ticks := func(ms int64) int64 { return ms * int64(rate) / 1000 }
	f.steady++
	if abs(off-f.last) > ticks(steadyError) {
		f.steady = 0
	}
	f.last = off
	tolerance := ticks(audioTolerance)
	if int64(f.steady)*duration >= ticks(jitterPeriod) {
		tolerance = ticks(steadyTolerance)
	}
	if abs(off) <= max(tolerance, duration*11/20) {
		f.least = 0
		return 0
	}
	f.least = agreed(f.least, off)
	if f.least == 0 {
		f.least, f.lasted = off, 0
	}
	f.lasted += duration
	if f.steady >= steadyFrames || abs(off) > max(ticks(maxAudioJitter), 4*duration) {
		f.least, f.lasted = off, ticks(jitterPeriod)
	}
	if f.lasted < ticks(jitterPeriod) {
		return 0
	}
	return f.least
}

func abs(n int64) int64 { return max(n, -n) }

// A GaplessAudioAligner lays the frames of an audio track end to end. Browsers play audio by counting samples, so
// adjusting timestamps alone does not keep it in sync. Instead, the aligner drops a frame or leaves a gap when the
// frames' positions keep differing from their PTS by more than both 24–30 ms and half a frame. All times are in ticks.
type GaplessAudioAligner struct {
	Rate    int   // ticks per second
	End     int64 // of the audio so far, or where it should start
	Started bool  // End is the end of a frame
	IsExact bool  // the PTS have no jitter, so only half a frame is tolerated

	jitter AudioJitterFilter
}

// Place returns the time at which an audio frame with the given PTS and duration should start. It returns false if the
// frame must be dropped because earlier frames already cover its time. A start after a.End leaves a gap in the audio.
func (a *GaplessAudioAligner) Place(pts int64, ticks int64) (start int64, ok bool) {
	off := pts - a.End
	switch {
	case a.IsExact && abs(off) > ticks/2:
		return pts, off > 0
	case a.IsExact:
	case a.Started:
		off = a.jitter.Correction(off, ticks, a.Rate)
		return a.End + off, off >= 0
	case abs(off) > int64(a.Rate/100): // the first frame sets the phase, and has no earlier one to overlap
		return pts, off > -ticks
	}
	return a.End, off > -ticks
}

// Add records a frame that has been written, which may also be silence.
func (a *GaplessAudioAligner) Add(start, ticks int64) { a.End, a.Started = start+ticks, true }
