package hlssource

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
)

// A span is the segment of the main playlist that is playing.
type span struct {
	listing
	start  time.Duration // its first PTS, as in the source
	offset time.Duration // from the source's timestamps to the delivered ones
}

// A playhead is how far the main playlist has played. Extra renditions follow it, and never move it.
type playhead struct {
	dts atomic.Int64 // the highest that has been delivered, as a time.Duration; a PTS for MPEG-TS that is not demuxed

	mu      sync.Mutex
	span    span          // has a zero date before the first segment
	changed chan struct{} // closed at the next span; may be nil
}

func (p *playhead) set(s span) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.changed != nil {
		close(p.changed)
	}
	p.span, p.changed = s, nil
}

func (p *playhead) get() (_ span, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return p.span, p.changed
}

// await returns the first span for which isDue is true.
func (p *playhead) await(ctx context.Context, isDue func(*span) bool) (span, error) {
	for {
		s, changed := p.get()
		if !s.date.IsZero() && isDue(&s) {
			return s, nil
		}
		if !proxy.Wait(ctx, changed) {
			return s, ctx.Err()
		}
	}
}

// A placer puts the media of an extra rendition on the timeline of the main playlist.
//
// It goes by timestamps, since media sequence numbers and segment boundaries may differ. Consecutive ads may use the
// same timestamps, so it also waits for the discontinuity sequence number, until that has proven wrong.
type placer struct {
	*playhead
	ignoresDiscontinuities bool
}

const (
	// lookahead is how far media may start beyond the end of a span, and still be placed with it.
	lookahead = time.Second
	// maxDistance is how far from a span timestamps may be, and still belong to its timeline.
	maxDistance = time.Minute
)

var (
	errPast      = errors.New("the media is from before a discontinuity")
	errUnrelated = errors.New("its timestamps do not match those of the video")
)

// place waits until the media from start to end in a segment is about to play, and returns the offset for its
// timestamps. These may differ from those of the main playlist by PTS wraps.
func (p *placer) place(ctx context.Context, of *listing, start, end time.Duration) (offset time.Duration, err error) {
	_, stopped := p.await(ctx, func(s *span) bool {
		wraps := (s.start - start).Round(ptsWrap)
		from, to := start+wraps-s.start, end+wraps-s.start
		isNear := from < s.duration+maxDistance && to > -maxDistance
		isDue := isNear && from < s.duration+lookahead
		isLater := of.discontinuities > s.discontinuities && !p.ignoresDiscontinuities
		switch {
		case isDue && !isLater:
			offset = s.offset + wraps
		case !isNear && of.discontinuities < s.discontinuities:
			err = errPast
		case s.isWellAfter(of.end()):
			p.ignoresDiscontinuities = p.ignoresDiscontinuities || isDue
			err = errUnrelated
		default:
			return false
		}
		return true
	})
	if stopped != nil {
		return 0, stopped
	}
	return offset, err
}

// isWellAfter reports whether s starts after a date of another playlist, by more than the error of such dates.
func (s *span) isWellAfter(date time.Time) bool { return s.date.Sub(date) > 2*s.target }
