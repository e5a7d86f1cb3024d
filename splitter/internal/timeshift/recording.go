package timeshift

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"weir/splitter/internal/format/manifest"
)

// An Input is a segment of a live stream, on the timeline of its packager.
type Input struct {
	Rendition string
	Format    Format // without Run, Since, Skew and IsFallback
	// Sequence and Discontinuity are the packager's counters. A skipped Sequence is a gap.
	Sequence, Discontinuity int64
	Zero                    time.Time // the wall-clock time of media time 0
	Start, Duration         time.Duration
	IsKey, IsGap            bool
	StartsInGOP             bool // it needs the previous segment, unlike one that starts with an intra refresh
	// Pack returns the media, with offset added to its times.
	Pack func(offset time.Duration) Packed
}

// Packed is the media of a segment, and what its index entry says about it.
type Packed struct {
	Spans   []manifest.Span
	Splices []manifest.Splice
	Content [][][]byte // each element of a Content, in pieces
}

const (
	// maxRepeat is how much of what has been recorded a new packager may repeat from its stream's history. A larger
	// overlap means that the clock has stepped back.
	maxRepeat = time.Minute
	// minClockStep is the smallest forward step of the system clock that a recording follows with a gap.
	minClockStep = time.Second
	// slewRatio is how much media it takes to give up a unit of time, while a recording is ahead of the clock.
	slewRatio = 500
	// MaxSlewStep is the largest step between segments that counts as following the clock, and not as missing video.
	MaxSlewStep = 15 * time.Millisecond
	// sameStart is how much the times may differ that two processes give to one segment.
	sameStart = 10 * time.Millisecond
)

// A Recording appends the segments of one packager to a stream's window. It continues the numbers of whatever process
// or edge has recorded the stream before, and keeps the times increasing. Its renditions may be written concurrently.
type Recording struct {
	archive   *Archive
	stream    string
	since     time.Time
	clockStep func(since time.Time) time.Duration // tests replace it

	mu         sync.Mutex
	renditions map[string]*recordedRendition
	isStarted  bool
	runBase    int64         // Format.Run minus Input.Discontinuity
	shift      time.Duration // added to Input.Zero, after a step of the clock
	slewed     time.Duration // the media time up to which shift has been adjusted
}

// A recordedRendition is used by one goroutine at a time.
type recordedRendition struct {
	appender *appender
	last     *Segment      // the newest in the window; nil if there is none
	sequence int64         // of the last Input that was due; 0 before the first
	isLost   bool          // the disk has refused that one
	backlog  time.Duration // how much longer the recent writes have taken than their media lasts
	dueAt    time.Time     // a later Input follows a pause; zero before the first

	// The end and the last run of all renditions, before this one began.
	windowEnd time.Time
	windowRun int64

	// isEndUnsure means that an edge that is away may have segments after last. Their numbers must not recur.
	isEndUnsure bool
}

// Record returns a recording of a stream. It must be closed after its last Write.
func (a *Archive) Record(stream string) *Recording {
	return &Recording{
		archive: a, stream: stream, since: time.Now(), clockStep: clockStep,
		renditions: map[string]*recordedRendition{},
	}
}

// clockStep returns how far the system clock has been stepped since a time that has a monotonic reading.
func clockStep(since time.Time) time.Duration {
	now := time.Now()
	return now.Round(0).Sub(since.Round(0)) - now.Sub(since)
}

// Close completes the recording's files.
func (r *Recording) Close() {
	for _, t := range r.renditions {
		t.appender.close()
	}
}

// Write appends a segment, unless the window already has its time. It blocks on the disk. A segment that the disk
// refuses becomes a gap, which the archive reports. After an error, the recording cannot continue.
func (r *Recording) Write(ctx context.Context, in *Input) error {
	t, err := r.rendition(ctx, in.Rendition)
	if err != nil {
		return err
	}
	r.join(ctx, t, in)
	s, run, offset := r.place(t, in)
	if s == nil {
		if in.Sequence == t.sequence+1 { // a repeat is no gap
			t.sequence++
		}
		return nil
	}
	if t.hasMissed(in) && !t.isLost {
		cause := errOverrun
		if t.backlog > 0 {
			cause = errBehind
		}
		r.archive.fail(r.stream, cause, s.Start.Sub(t.last.End()))
	}
	if isFallback := r.archive.cfg.IsFallback; isFallback != nil {
		arrival := in.Zero.Add(in.Start)
		in.Format.IsFallback = isFallback(r.stream, in.Rendition, Range{arrival, arrival.Add(in.Duration)})
	}
	packed := in.Pack(offset)
	s.Format, s.Spans, s.Splices = t.format(s, in, run), packed.Spans, packed.Splices
	began := time.Now()
	t.sequence, t.isLost = in.Sequence, t.appender.append(s, packed.Content) != nil
	t.backlog = max(t.backlog+time.Since(began)-in.Duration, 0)
	if !t.isLost {
		t.last = s
	}
	return nil
}

// rendition returns the state of a rendition. At first, that means waiting for the directory.
func (r *Recording) rendition(ctx context.Context, name string) (*recordedRendition, error) {
	r.mu.Lock()
	t := r.renditions[name]
	r.mu.Unlock()
	if t != nil {
		return t, nil
	}
	p, err := r.archive.newAppender(ctx, r.stream, name, r.since)
	if err != nil {
		return nil, err
	}
	t = &recordedRendition{appender: p}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.renditions[name] = t
	return t, nil
}

// hasMissed reports whether a segment before in is not in the window.
func (t *recordedRendition) hasMissed(in *Input) bool {
	return t.last != nil && t.sequence > 0 && (t.isLost || in.Sequence != t.sequence+1)
}

// has reports whether the window has too much of the time of a segment that starts at the given time. That
// includes the rest of a GOP whose start is from another packager, since a run must start with a keyframe.
func (t *recordedRendition) has(in *Input, at time.Time) bool {
	if in.StartsInGOP && in.Format.Muxer != t.last.Format.Muxer {
		return true
	}
	overlap := t.last.End().Sub(at)
	if t.last.isRemote() {
		return overlap > overlapLimit(in.Rendition, in.Duration)
	}
	return overlap > in.Duration/2
}

// isInherited reports whether the last segment is from the same muxer as in, which may have been handed over.
func (t *recordedRendition) isInherited(in *Input) bool {
	return t.last != nil && in.Format.Muxer != "" && in.Format.Muxer == t.last.Format.Muxer
}

// place returns the index entry of a segment without what Pack adds, its run, and its Unix time minus its media time.
// The entry is nil if the window already has that time.
func (r *Recording) place(t *recordedRendition, in *Input) (s *Segment, run int64, offset time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.followClock(in)
	start := in.Zero.Round(0).Add(r.shift + in.Start)
	if !r.isStarted && !r.start(t, in, start) {
		return nil, 0, 0
	}
	offset = (time.Duration(in.Zero.UnixNano()) + r.shift).Round(time.Millisecond)
	s = &Segment{
		Number: in.Sequence, Start: time.Unix(0, int64(offset+in.Start)), Duration: in.Duration,
		IsKey: in.IsKey, IsGap: in.IsGap,
	}
	if t.last != nil {
		if t.has(in, s.Start) {
			return nil, 0, 0
		}
		s.Number = t.last.Number + 1
		step := s.Start.Sub(t.last.End())
		s.Slew = t.last.Slew
		if step.Abs() <= MaxSlewStep {
			s.Slew += step.Round(time.Millisecond)
		}
		if t.isEndUnsure && t.sequence == 0 && step > maxHole {
			s.Number = max(s.Number, in.Sequence)
		}
	}
	if t.hasMissed(in) && t.last.Format.Run == r.runBase+in.Discontinuity {
		r.runBase++
	}
	return s, r.runBase + in.Discontinuity, offset
}

// followClock adjusts the shift to the steps that the system clock has made since the packager began, whose times are
// monotonic. A step forward is a gap. After a step back, the recording stays ahead of the clock, and
// approaches it slowly. r.mu must be held.
func (r *Recording) followClock(in *Input) {
	step := r.clockStep(in.Zero)
	elapsed := max(in.Start-r.slewed, 0)
	r.slewed += elapsed
	switch {
	case !r.isStarted:
		r.shift = step
	case step-r.shift > minClockStep:
		r.shift = step
		r.runBase++
	case r.shift-step > sameStart:
		r.shift -= min(elapsed, in.Duration) / slewRatio
	}
}

// start joins the recording to the window, given a segment and its time. It reports false if the segment is a repeat,
// and a later one must be tried. r.mu must be held.
func (r *Recording) start(t *recordedRendition, in *Input, at time.Time) bool {
	overlap := t.windowEnd.Sub(at)
	isHistory := in.Zero.Add(in.Start).Before(r.since)
	isInherited := t.isInherited(in)
	hasRival := t.last.isRemote() && time.Until(t.last.End()) < minClockStep // or else the edges' clocks differ
	if t.isEndUnsure && !in.StartsInGOP {
		hasRival = false // it has failed. Its stand-in repeats no GOP, but a reconnect makes its history seem older
	}
	switch {
	case isInherited && in.Sequence < t.last.sequence():
		return false
	case isInherited && in.Sequence == t.last.sequence():
		r.runBase = t.last.Format.Run - in.Discontinuity
		r.shift += t.last.Start.Sub(at).Round(time.Millisecond) // so that a segment of both gets one name
	case isHistory && overlap > in.Duration/2 && overlap < maxRepeat, hasRival && t.has(in, at):
		return false
	default:
		// The other renditions of a ladder may end later. After a failure, they all continue from one time.
		if t.last != nil && t.last.End().Sub(at).Abs() < in.Duration/2 && !t.isEndUnsure {
			overlap = t.last.End().Sub(at)
		}
		r.runBase = t.windowRun + 1 - in.Discontinuity
		r.shift += max(overlap, 0).Round(time.Millisecond)
	}
	r.isStarted = true
	return true
}

// format returns the format of segment s. That is the previous segment's if nothing has changed, since a new one starts
// a file.
func (t *recordedRendition) format(s *Segment, in *Input, run int64) *Format {
	f := in.Format
	f.Run, f.Since, f.Skew = run, s.Start.Truncate(time.Millisecond), in.Sequence-s.Number
	if t.last == nil || t.last.IsGap != s.IsGap || s.Start.Sub(t.last.End()) >= maxHole {
		return &f
	}
	old := t.last.Format
	if !slices.EqualFunc(old.Tracks, f.Tracks, hasSameInit) {
		return &f
	}
	f.Since = old.Since
	hasSameCounters := old.Run == f.Run && old.Skew == f.Skew && old.TargetDuration == f.TargetDuration
	hasSameFlags := old.HasID3 == f.HasID3 && old.IsFallback == f.IsFallback
	if hasSameCounters && hasSameFlags && slices.Equal(old.Tracks, f.Tracks) {
		return old
	}
	return &f
}

func hasSameInit(a, b Track) bool {
	if a.Init == nil || b.Init == nil {
		return a.Key == b.Key && a.Init == b.Init
	}
	return a.Key == b.Key && bytes.Equal(a.Init.Bytes, b.Init.Bytes)
}
