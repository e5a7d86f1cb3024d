package timeshift

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"weir/proxy"
)

const (
	// maxHole is the longest pause between segments that is not a gap.
	maxHole = 500 * time.Millisecond
	// maxOverlap is how far the segments of two recordings may overlap, as by a fragment of audio at a move.
	maxOverlap = maxHole / 2
	// maxExpiredRanges bounds what Window.History remembers.
	maxExpiredRanges = 1000
	// segmentOverhead is the memory of a parsed index entry, in bytes.
	segmentOverhead = 200
)

// A Window is what the edges of the cluster have of a stream at one moment. It is immutable.
type Window struct {
	Stream string
	Length time.Duration // as Archive.Keeps

	archive    *Archive
	ranges     []Range
	history    []Range
	renditions map[string][]windowFile // by start
}

// A windowFile is a file, and the files of older recordings that overlap it.
type windowFile struct {
	file
	hiddenBy []file
}

func newWindow(a *Archive, stream string, length time.Duration, files []file) *Window {
	slices.SortStableFunc(files, func(a, b file) int { return cmp.Compare(a.start, b.start) })
	w := &Window{
		Stream: stream, Length: length, archive: a, ranges: unionOf(files), renditions: map[string][]windowFile{},
	}
	for _, f := range files {
		w.renditions[f.rendition] = append(w.renditions[f.rendition], windowFile{file: f})
	}
	for _, files := range w.renditions {
		for i := range files {
			for j := i + 1; j < len(files) && files[j].start < files[i].until(); j++ {
				winner, loser := &files[i], &files[j]
				if loser.since < winner.since {
					winner, loser = loser, winner
				}
				isSameRecording := loser.since == winner.since && loser.edge == winner.edge
				if !isSameRecording || loser.start == winner.start { // a scan may see both names of a file
					loser.hiddenBy = append(loser.hiddenBy, winner.file)
				}
			}
		}
	}
	return w
}

// unionOf returns the time that files cover. They must be sorted by start.
func unionOf(files []file) (ranges []Range) {
	for _, f := range files {
		r, last := f.timeRange(), len(ranges)-1
		if last < 0 || r.Start.Sub(ranges[last].End) >= maxHole {
			ranges = append(ranges, r)
		} else if r.End.After(ranges[last].End) {
			ranges[last].End = r.End
		}
	}
	return ranges
}

// rangesFrom returns a copy of ranges without the time before start.
func rangesFrom(ranges []Range, start time.Time) []Range {
	ranges = slices.DeleteFunc(slices.Clone(ranges), func(r Range) bool { return !r.End.After(start) })
	if len(ranges) > 0 && ranges[0].Start.Before(start) {
		ranges[0].Start = start.Round(0)
	}
	return ranges
}

// rangesBefore returns a copy of ranges without the time from end on.
func rangesBefore(ranges []Range, end time.Time) []Range {
	ranges = slices.DeleteFunc(slices.Clone(ranges), func(r Range) bool { return !r.Start.Before(end) })
	if n := len(ranges); n > 0 && ranges[n-1].End.After(end) {
		ranges[n-1].End = end
	}
	return ranges
}

// Renditions returns the sorted names of the renditions.
func (w *Window) Renditions() []string { return slices.Sorted(maps.Keys(w.renditions)) }

// Ranges returns the times within the last Length at which any rendition has media, oldest first. There is at least
// one.
func (w *Window) Ranges() []Range {
	start := time.Now().Add(-w.Length)
	if latest := w.end().Add(-time.Millisecond); start.After(latest) {
		start = latest
	}
	return rangesFrom(w.ranges, start)
}

// Stored returns the parts of r at which any rendition has media, including those that have recently left the window.
func (w *Window) Stored(r Range) []Range {
	ranges := rangesFrom(w.ranges, r.Start)
	if r.IsOpen() {
		return ranges
	}
	return rangesBefore(ranges, r.End)
}

// Broadcast returns the times of the files that end after from, and are not known to be of a fallback.
func (w *Window) Broadcast(ctx context.Context, from time.Time) []Range {
	var files []file
	for _, all := range w.renditions {
		for _, f := range all {
			if f.until() <= unixNano(from) {
				continue
			}
			if x, err := w.archive.indexOf(ctx, f.file); err != nil || !x.last().Format.IsFallback {
				files = append(files, f.file)
			}
		}
	}
	slices.SortFunc(files, func(a, b file) int { return cmp.Compare(a.start, b.start) })
	return unionOf(files)
}

// History is like Ranges, but keeps those that have expired while the stream had viewers at this edge. The result must
// not be modified.
func (w *Window) History() []Range { return w.history }

// extendHistory completes a new window with the history of the previous one, and returns its own.
func (w *Window) extendHistory(previous []Range) []Range {
	if len(w.ranges) == 0 {
		return previous
	}
	old, ranges := rangesBefore(previous, w.ranges[0].Start), slices.Clone(w.ranges)
	if n := len(old); n > 0 && ranges[0].Start.Sub(old[n-1].End) < maxHole {
		ranges[0].Start, old = old[n-1].Start, old[:n-1]
	}
	w.history = append(old[max(len(old)-maxExpiredRanges, 0):], ranges...)
	return w.history
}

func (w *Window) end() time.Time { return w.ranges[len(w.ranges)-1].End }

// EndOf returns the end of a rendition's media, or the Unix epoch if it has none.
func (w *Window) EndOf(rendition string) time.Time {
	var end int64
	for _, f := range w.renditions[rendition] {
		end = max(end, f.until())
	}
	return time.Unix(0, end)
}

// Segments returns the segments of a rendition that overlap r, oldest first, including those that have recently left
// the window. Files that are unreadable or deleted leave a gap. Segments of different files have different Format
// pointers, even if the formats are equal.
func (w *Window) Segments(ctx context.Context, rendition string, r Range) (segments []*Segment, err error) {
	from, to := unixNano(r.Start), int64(math.MaxInt64)
	if !r.IsOpen() {
		to = unixNano(r.End)
	}
	for _, f := range w.renditions[rendition] {
		if f.start >= to || f.until() <= from {
			continue
		}
		x, err := w.archive.indexOf(ctx, f.file)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		isDiskError := err != nil && f.edge == "" && proxy.Refused(err).Reason != proxy.NotFound
		if isDiskError || errors.Is(err, ErrEdgeSilent) {
			return nil, err
		}
		if err == nil {
			segments = f.appendVisible(segments, x, from, to)
		}
	}
	slices.SortStableFunc(segments, func(a, b *Segment) int { return a.Start.Compare(b.Start) })
	return segments, nil
}

// lastSegment returns the newest segment of a rendition, or nil if that is unreadable or long before the window's end.
func (w *Window) lastSegment(ctx context.Context, rendition string) *Segment {
	files := w.renditions[rendition]
	newest := time.Unix(0, files[len(files)-1].start).Add(maxHole) // its index is at hand even if its edge is silent
	for _, start := range []time.Time{newest, newest.Add(-maxRepeat)} {
		all, _ := w.Segments(ctx, rendition, Range{Start: start})
		if n := len(all); n > 0 && w.end().Sub(all[n-1].End()) < maxRepeat {
			return all[n-1]
		}
	}
	return nil
}

// unixNano is like t.UnixNano, but saturates.
func unixNano(t time.Time) int64 { return int64(t.Sub(time.Unix(0, 0))) }

func (f windowFile) appendVisible(segments []*Segment, x *index, from, to int64) []*Segment {
	for _, s := range x.segments {
		start := s.Start.UnixNano()
		end := start + int64(s.Duration)
		limit := int64(overlapLimit(f.rendition, s.Duration))
		hides := func(o file) bool { return min(end, o.until())-max(start, o.start) > limit }
		if start < to && end > from && !slices.ContainsFunc(f.hiddenBy, hides) {
			segments = append(segments, s)
		}
	}
	return segments
}

// overlapLimit returns how much of a segment another recording may have too.
func overlapLimit(rendition string, duration time.Duration) time.Duration {
	if rendition == TransportRendition { // each edge dates those by its own arrival times
		return duration / 2
	}
	return min(duration/2, maxOverlap) // a move may end in a very short segment
}

func (a *Archive) indexOf(ctx context.Context, f file) (*index, error) {
	if f.index != nil {
		return f.index, nil
	}
	key := f.edge + f.stream + "/" + f.String() // a file that is cut gets another name
	return a.indexes.Get(ctx, key, func(ctx context.Context) (x *index, size int64, err error) {
		if f.edge == "" {
			x, err = f.readIndex(math.MaxInt64)
			err = a.readError(f.fileRef, err)
		} else {
			x, err = a.fetchIndex(ctx, f.fileRef)
		}
		if err != nil {
			return nil, 0, err
		}
		return x, int64(2*len(x.encoded) + segmentOverhead*len(x.segments)), nil
	})
}

// Read returns the media of a segment of a Window, from the disk or from the edge that has it. Concurrent and
// subsequent calls share one read. The error for a deleted or damaged segment is a NotFound refusal.
func (a *Archive) Read(ctx context.Context, s *Segment) (Content, error) {
	b, err := a.readCached(ctx, s.file, s.extent)
	if err != nil {
		return nil, err
	}
	return parseContent(b)
}

// Read is Archive.Read for the window's archive.
func (w *Window) Read(ctx context.Context, s *Segment) (Content, error) {
	return w.archive.Read(ctx, s)
}

// ReadOnce is like Read, but bypasses the cache, so that a download does not displace the segments of viewers.
func (a *Archive) ReadOnce(ctx context.Context, s *Segment) (Content, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	b, err := a.read(ctx, s.file, s.extent, false)
	if err != nil {
		return nil, err
	}
	return parseContent(b)
}

func (a *Archive) readCached(ctx context.Context, file *fileRef, e extent) ([]byte, error) {
	b, err := a.contents.Get(ctx, file.key()+" "+e.String(), func(ctx context.Context) (*[]byte, int64, error) {
		b, err := a.read(ctx, file, e, true)
		return &b, int64(cap(b)), err
	})
	if err != nil {
		return nil, err
	}
	return *b, nil
}

func (a *Archive) read(ctx context.Context, file *fileRef, e extent, isShared bool) ([]byte, error) {
	if file.edge != "" {
		return a.fetchContent(ctx, file, e, isShared)
	}
	f, err := file.open()
	if err != nil {
		return nil, a.readError(file, err)
	}
	defer f.Close() //nolint:errcheck // it is read-only
	b, err := readExtent(f, e)
	if err != nil {
		return nil, a.readError(file, fmt.Errorf("%s: %w", f.Name(), err))
	}
	a.counters.read.Add(e.size)
	return b, nil
}
