package timeline

// A GaplessAudioAligner lays the frames of an audio track end to end. Browsers play audio by counting samples, so
// adjusting timestamps alone does not keep it in sync. Instead, the aligner drops a frame or leaves a gap when a
// frame's position differs from its PTS by more than both 30 ms and half a frame. All times are in ticks.
type GaplessAudioAligner struct {
	Rate    int   // ticks per second
	End     int64 // of the audio so far, or where it should start
	Started bool  // End is the end of a frame
}

// Place returns the time at which an audio frame with the given PTS and duration should start. It returns false if the
// frame must be dropped because earlier frames already cover its time. A start after a.End leaves a gap in the audio.
func (a *GaplessAudioAligner) Place(pts int64, ticks int64) (start int64, ok bool) {
	tolerance := max(int64(a.Rate)*30/1000, ticks*11/20)
	overlap := tolerance
	if !a.Started { // the first frame sets the phase, and has no earlier one to overlap
		tolerance, overlap = int64(a.Rate/100), ticks-1
	}
	off := pts - a.End
	if off < -overlap {
		return 0, false
	}
	if max(off, -off) > tolerance {
		return pts, true
	}
	return a.End, true
}

// Add records a frame that has been written, which may also be silence.
func (a *GaplessAudioAligner) Add(start, ticks int64) { a.End, a.Started = start+ticks, true }
