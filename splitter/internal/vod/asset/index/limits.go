package index

import "time"

// Limits on what a file may declare. They are far above what real files need. Callers size playlists and loops by
// an asset's durations and counts, and one flipped bit in an index can multiply any of these by billions.
const (
	MaxDuration  = 7 * 24 * time.Hour
	maxTimestamp = 100 * 365 * 24 * time.Hour // some encoders count from the Unix epoch
	MaxSegments  = 1 << 17
	MaxBitrate   = 1 << 40
	MaxIndexSize = 32 << 20 // bytes of a sidx, mfra or moof box

	MaxSegmentSamples = 1 << 19 // of all tracks; three hours of AAC
	MaxSegmentSilence = 1 << 15 // frames inserted into one segment; about ten minutes
	MaxSegmentFiles   = 1 << 10 // HLS audio segments read for one video segment
)

// ErrTooLong is the error for exceeding MaxDuration.
var ErrTooLong = Malformed("the index declares a duration of more than %d days", int(MaxDuration.Hours())/24)

// validate checks the timeline of a newly opened asset against the limits, whatever its container.
func (a *Builder) validate() error {
	if n := len(a.Segments); n == 0 || n > MaxSegments {
		return Malformed("the index declares %d segments; the limit is %d", n, MaxSegments)
	}
	for n, s := range a.Segments {
		if s.Lasts < 0 || s.Lasts > MaxDuration || s.Begins.Abs() > maxTimestamp || s.Size < 0 {
			return Malformed("the index is corrupt: segment %d starts at %v and lasts %v", n, s.Begins, s.Lasts)
		}
	}
	if a.Loop <= 0 || a.Loop < a.Duration() || a.Loop > MaxDuration {
		return ErrTooLong
	}
	return nil
}

// A ByteBudget is the number of bytes that the samples of a segment may still take. It bounds the copies that
// track.normalize makes, since samples can overlap.
type ByteBudget int64

// ErrSegmentTooLarge is the error for exceeding MaxSegmentSize.
var ErrSegmentTooLarge = Malformed("a segment is too large: its samples exceed %d MiB", MaxSegmentSize>>20)

// Take reports whether there is room for size bytes.
func (b *ByteBudget) Take(size int) bool {
	*b -= ByteBudget(size)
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
	return s.samples > MaxSegmentSamples || s.bytes > MaxSegmentSize
}

// MaxTextSamples bounds the samples of a subtitle track in one segment, each of which may take a request.
const MaxTextSamples = 2048

// MaxSegmentSize bounds the bytes that are read for one segment, and the size of its samples.
const MaxSegmentSize = 256 << 20

// MaxLeadInSize is the number of bytes of a file that may precede its first keyframe.
const MaxLeadInSize = 16 << 20

// MaxEmptyTailSize is the number of bytes at the end of a file that may contain no frames.
const MaxEmptyTailSize = 64 << 20
