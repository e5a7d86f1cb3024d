package timeshift

import (
	"context"
	"slices"
	"time"

	"weir/proxy"
)

// Players may have seen all that is in the window, so a recording adds only to its end, and continues its numbers. It
// looks that end up when it starts, and again after a pause, in which another edge may have stood in for this one.

const (
	// announceDelay is how long the files of an edge may be unknown: during its upgrade, or after a stall of this one.
	announceDelay = 1500 * time.Millisecond
	// joinTimeout is how long a recording waits for that of another edge to end. It exceeds announceDelay, so after a
	// short stall the backlog is recorded, and not the little that a stand-in has.
	joinTimeout = 4 * time.Second
	// minPause is how much longer than the target duration a segment must take to follow a pause.
	minPause = time.Second
	// joiningPrefix starts the key of the announcement that a recording is about to write its first segments. Its rank
	// is the recording's start in Unix milliseconds.
	joiningPrefix = "timeshift-joining "
)

// join finds the end of the window, unless in directly follows the rendition's last Input.
func (r *Recording) join(ctx context.Context, t *recordedRendition, in *Input) {
	switch isInCluster := r.archive.cfg.Directory != nil; {
	case t.dueAt.IsZero():
		r.findEnd(ctx, t, in)
		isHandedOver := t.isInherited(in) && in.Sequence <= t.last.sequence() // the muxer has all that may be missing
		if isInCluster && !isHandedOver {
			withdraw := r.archive.cfg.Directory.Announce(joiningPrefix+r.stream, r.rank())
			r.awaitEnd(ctx, t, in, r.since)
			time.AfterFunc(announceDelay, withdraw) // by then, the other edges know its file
		}
	case isInCluster && time.Now().After(t.dueAt):
		own := t.last
		r.awaitEnd(ctx, t, in, time.Now())
		if t.last != own {
			r.startRunAfter(t.last, in)
		}
	}
	t.dueAt = time.Now().Add(in.Format.TargetDuration + minPause)
}

// awaitEnd is like findEnd, but waits for the edges that were recording at the given time.
func (r *Recording) awaitEnd(ctx context.Context, t *recordedRendition, in *Input, at time.Time) {
	deadline := time.Now().Add(joinTimeout)
	isOpen := func(f file) bool { return f.rendition == in.Rendition && !f.isSealed() }
	isRecording := func(l *listing) bool { return !l.isLate() && slices.ContainsFunc(l.files, isOpen) }
	for wait := announceDelay - time.Since(at); proxy.Sleep(ctx, wait); wait = peerRetryInterval {
		r.findEnd(ctx, t, in)
		hasRival := r.archive.hasListing(r.stream, isRecording) || r.followsJoiningRecording()
		if !hasRival || time.Now().After(deadline) {
			r.findEnd(ctx, t, in) // listings arrive in the background, so this one may be newer
			return
		}
	}
}

func (r *Recording) rank() uint64 { return uint64(r.since.UnixMilli()) }

// followsJoiningRecording reports whether an earlier recording at another edge waits for the end of the window too. If
// both went on at once, neither would know the other's segments, and their numbers would recur.
func (r *Recording) followsJoiningRecording() bool {
	isEarlier := func(h proxy.Holder) bool { return h.Rank < r.rank() }
	return slices.ContainsFunc(r.archive.cfg.Directory.Holders(joiningPrefix+r.stream), isEarlier)
}

// findEnd updates what a rendition knows about the end of the window.
func (r *Recording) findEnd(ctx context.Context, t *recordedRendition, in *Input) {
	w, err := r.archive.knownWindow(ctx, r.stream)
	if err != nil {
		return // the numbers start over
	}
	for _, name := range w.Renditions() {
		last := w.lastSegment(ctx, name)
		if last == nil || (name == TransportRendition) != (in.Rendition == TransportRendition) {
			continue
		}
		if name == in.Rendition && (t.last == nil || last.End().After(t.last.End())) {
			t.last, t.sequence = last, 0
		}
		if last.End().After(t.windowEnd) {
			t.windowEnd = last.End()
		}
		t.windowRun = max(t.windowRun, last.Format.Run)
	}
	t.isEndUnsure = r.archive.hasListing(r.stream, (*listing).isLate) || r.archive.hasLostEdgeSince(t.windowEnd)
}

// startRunAfter puts a discontinuity between the segment of a stand-in and in.
func (r *Recording) startRunAfter(s *Segment, in *Input) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.runBase = max(r.runBase, s.Format.Run+1-in.Discontinuity)
}
