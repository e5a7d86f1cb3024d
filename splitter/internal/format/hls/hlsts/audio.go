package hlsts

import (
	"math"
	"slices"
	"time"

	"weir/splitter/internal/media"
)

// A Span is a range of media time, without its end.
type Span struct{ From, To time.Duration }

// Share returns which frames of a segment of audio go with the video in s, and whether any do. Frames may lie outside
// their segment, so it is cut only at a boundary within it. Adjacent spans of video thus get each frame once.
func (s Span) Share(audio Span) (share Span, ok bool) {
	const tolerance = time.Millisecond // for rounding
	share = Span{math.MinInt64, math.MaxInt64}
	isBefore := func(boundary time.Duration) bool { return boundary <= audio.From+tolerance }
	isAfter := func(boundary time.Duration) bool { return !isBefore(boundary) && boundary >= audio.To-tolerance }
	if !isBefore(s.From) {
		share.From = s.From
	}
	if !isAfter(s.To) {
		share.To = s.To
	}
	return share, !isAfter(s.From) && !isBefore(s.To)
}

// Trim deletes the frames that start outside s.
func (s Span) Trim(all []media.Frame) []media.Frame {
	return slices.DeleteFunc(all, func(f media.Frame) bool { return f.DTS < s.From || f.DTS >= s.To })
}

// An Audio is a segment of an audio rendition in MP4, with the share of it that goes into a segment of video.
type Audio struct {
	Init, Fragments []byte
	Share           Span
}
