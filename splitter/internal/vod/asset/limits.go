package asset

import "time"

// Limits on what a file may declare. They are far above what real files need. Callers size playlists and loops by
// an asset's durations and counts, and one flipped bit in an index can multiply any of these by billions.
const (
	maxDuration  = 7 * 24 * time.Hour
	maxTimestamp = 100 * 365 * 24 * time.Hour // some encoders count from the Unix epoch
	maxSegments  = 1 << 17
	maxBitrate   = 1 << 40
	maxIndexSize = 32 << 20 // bytes of a sidx, mfra or moof box

	maxSegmentSamples = 1 << 19 // of all tracks; three hours of AAC
	maxSegmentSilence = 1 << 15 // frames inserted into one segment; about ten minutes
	maxSegmentFiles   = 1 << 10 // HLS audio segments read for one video segment
)

var errTooLong = malformed("the index declares a duration of more than %d days", int(maxDuration.Hours())/24)

// validate checks the timeline of a newly opened asset against the limits, whatever its container.
func (a *Asset) validate() error {
	if n := len(a.Segments); n == 0 || n > maxSegments {
		return malformed("the index declares %d segments; the limit is %d", n, maxSegments)
	}
	for n, s := range a.Segments {
		if s.Lasts < 0 || s.Lasts > maxDuration || s.Begins.Abs() > maxTimestamp || s.Size < 0 {
			return malformed("the index is corrupt: segment %d starts at %v and lasts %v", n, s.Begins, s.Lasts)
		}
	}
	if a.Loop <= 0 || a.Loop < a.Duration() || a.Loop > maxDuration {
		return errTooLong
	}
	return nil
}

// A segmentByteBudget is the number of bytes that the samples of a segment may still take. It bounds the copies that
// track.normalize makes, since samples can overlap.
type segmentByteBudget int64

var errSegmentTooLarge = malformed("a segment is too large: its samples exceed %d MiB", maxSegmentSize>>20)

// take reports whether there is room for size bytes.
func (b *segmentByteBudget) take(size int) bool {
	*b -= segmentByteBudget(size)
	return *b >= 0
}

// sizeLimitedSink is a SampleSink that forwards a segment's samples until they become too many or too large.
type sizeLimitedSink struct {
	SampleSink
	samples int
	bytes   int64
}

// Add implements SampleSink.
func (s *sizeLimitedSink) Add(data []byte, duration, ptsOffset int, isKey bool) {
	s.samples++
	s.bytes += int64(len(data))
	if !s.isExceeded() {
		s.SampleSink.Add(data, duration, ptsOffset, isKey)
	}
}

func (s *sizeLimitedSink) isExceeded() bool {
	return s.samples > maxSegmentSamples || s.bytes > maxSegmentSize
}
