// Package tape has recordings that origins play over RTSP, in pieces that all viewers share.
//
//	origin ──► pull: one session, which plays in real time ──► pieces in memory ──► viewers (package reel), each at a place of their own
//	                                                             bounded together (Room)
//
// A viewer who asks for a piece that is there costs the origin nothing. For one that is not, a session begins at that place.
// It ends where it meets what is in memory already. So a viewer who comes soon after another one follows them. A session belongs
// to nobody: when the first viewer leaves, the next one goes on with it. It ends when nobody comes behind.
//
// Pieces stay for a while after somebody has had them (Room.Window), as long as a viewer comes behind, and those of the beginning until
// there is no room.
//
// One lock, that of the Room, guards all that changes. It is never held over a call that waits.
package rtspcache

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy/sdp"
	"weir/splitter/internal/vod/playout"
)

const (
	lookAhead = int(12 * time.Second / playout.RecordingSegmentDuration) // a session is opened so long before a viewer needs it: origins begin with a key frame before
	nearby    = int(2 * time.Second / playout.RecordingSegmentDuration)  // what comes so soon is waited for
	cushion   = 2                                                        // pieces that are there besides the first one before a viewer begins: origins are not punctual
	kept      = int(10 * time.Second / playout.RecordingSegmentDuration) // the beginning
	gone      = 3 * time.Second                                          // a viewer who has asked for nothing for so long has left, or pauses
	askAgain  = time.Second                                              // after an origin has failed
)

// A Tape is a recording.
type Recording struct {
	Session *sdp.Session // the tracks, as those of a live stream
	Lasts   time.Duration

	told *sdp.Session // by the origin
	room *Cache
	dial DialFunc
	log  *zap.Logger

	// Guarded by Room.mu.
	cells   []*cell // nil: not in memory
	count   int     // of those that are
	pulls   []*pull
	viewers map[*Reader]struct{}
	more    chan struct{} // closed when something has changed
	length  int           // cells that there are, as far as is known
	fixed   bool          // the origin cannot begin anywhere but at the beginning
	seeks   bool          // it has begun elsewhere
	failure error         // of the last pull that brought nothing
	failed  time.Time
	opened  time.Time
	checked time.Time // when the origin has described it last
	stale   bool      // it has another one now
	grown   bool      // it has more of it now
	swept   time.Time
}

// A cell is a piece in memory, which may be empty.
type cell struct {
	*playout.Segment
	by   *pull
	part bool      // it lacks the beginning: who brought it has begun there
	used time.Time // by a viewer, or when it came
}

// weight is in bytes of memory.
func (c *cell) weight() int64 { return c.MemorySize() + 200 }

// A Viewer is at one place of a tape. It implements reel.Source.
type Reader struct {
	t     *Recording
	at    int       // the piece that was asked for last
	first int       // where the viewer has begun
	heard time.Time // when
	waits bool      // for it
}

var _ playout.RecordingSource = (*Reader)(nil)

// Enter returns a new viewer.
func (t *Recording) NewReader() *Reader { return &Reader{t: t} }

// Reel is the recording as the viewer plays it. See reel.Recorded for those who can stand still.
func (v *Reader) Program(stands bool) *playout.Program {
	p := playout.NewRecording(v.t.Session, v.t.Lasts, v, stands)
	p.Log = v.t.log
	return p
}

// Prepare has the beginning come, for a viewer who needs it soon, and says so again each second.
func (v *Reader) Prefetch() {
	_, _, fresh, _ := v.take(0)
	v.t.room.begin(fresh)
	v.rest()
}

// Weight is in bytes of memory, about, without what is kept of the recording: the Room counts that.
func (t *Recording) MemorySize() int64 { return 16<<10 + t.table() }

// table is what it takes to know where pieces are, in bytes. That of a day of sound is larger than its beginning.
func (t *Recording) table() int64 { return int64(8 * len(t.cells)) }

// Sessions is how many the origin plays now.
func (t *Recording) Sessions() int {
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	return len(t.pulls)
}

// Piece implements reel.Source.
func (v *Reader) Piece(ctx context.Context, n int) (*playout.Segment, error) {
	for {
		p, more, fresh, err := v.take(n)
		v.t.room.begin(fresh)
		if p != nil || err != nil {
			return p, err
		}
		if !v.wait(ctx, more) {
			return nil, late(ctx)
		}
	}
}

// take returns a piece, or what to wait for. A session that is to begin for it is fresh.
func (v *Reader) take(n int) (p *playout.Segment, more <-chan struct{}, fresh *pull, err error) {
	t, now := v.t, time.Now()
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	v.moves(n, now)
	if n >= t.length {
		return nil, nil, nil, playout.ErrEnd
	}
	missing := n
	if c := v.has(n); c != nil {
		c.used, p = now, c.Segment
		for missing < min(n+lookAhead, t.length) && v.has(missing) != nil {
			missing++
		}
		if missing == min(n+lookAhead, t.length) {
			return p, nil, nil, nil
		}
	}
	if !t.comes(missing, n) {
		if now.Sub(t.failed) >= askAgain {
			fresh = t.open(missing, t.entrance(missing))
		} else if p == nil {
			return nil, nil, nil, t.failure
		}
	}
	v.waits = p == nil
	return p, t.more, fresh, nil
}

// moves notes where a viewer is.
func (v *Reader) moves(n int, now time.Time) {
	v.at, v.heard, v.waits = n, now, false
	v.t.viewers[v] = struct{}{}
}

// has returns a piece if it is all that the viewer needs there.
func (v *Reader) has(n int) *cell {
	if c := v.t.cells[n]; c != nil && (!c.part || n == v.first) {
		return c
	}
	return nil
}

// comes reports whether some session brings a piece in time to a viewer who is at another one.
func (t *Recording) comes(n, at int) bool {
	return slices.ContainsFunc(t.pulls, func(p *pull) bool { return !p.over && p.next <= n && max(p.next, p.goal) >= at-nearby })
}

// changed wakes up all who wait.
func (t *Recording) changed() {
	close(t.more)
	t.more = make(chan struct{})
}

// wait returns when there is something new, or false when the viewer waits no more.
func (v *Reader) wait(ctx context.Context, more <-chan struct{}) bool {
	select {
	case <-more:
		return true
	case <-ctx.Done():
		v.rest()
		return false
	}
}

// rest notes that the viewer waits for nothing.
func (v *Reader) rest() {
	v.t.room.mu.Lock()
	defer v.t.room.mu.Unlock()
	v.heard, v.waits = time.Now(), false
}
