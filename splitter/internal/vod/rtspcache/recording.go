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
	lookaheadSegments = int(12 * time.Second / playout.RecordingSegmentDuration) // a session is opened so long before a viewer needs it: origins begin with a key frame before
	nearbySegments    = int(2 * time.Second / playout.RecordingSegmentDuration)  // what comes so soon is waited for
	prebufferSegments = 2                                                        // pieces that are there besides the first one before a viewer begins: origins are not punctual
	pinnedSegments    = int(10 * time.Second / playout.RecordingSegmentDuration) // the beginning
	idleTimeout       = 3 * time.Second                                          // a viewer who has asked for nothing for so long has left, or pauses
	retryDelay        = time.Second                                              // after an origin has failed
)

// A Tape is a recording.
type Recording struct {
	Session *sdp.Session // the tracks, as those of a live stream
	Lasts   time.Duration

	originSDP *sdp.Session // by the origin
	cache     *Cache
	dial      DialFunc
	log       *zap.Logger

	// Guarded by Room.mu.
	entries      []*cacheEntry // nil: not in memory
	count        int           // of those that are
	sessions     []*session
	readers      map[*Reader]struct{}
	changed      chan struct{} // closed when something has changed
	length       int           // cells that there are, as far as is known
	isUnseekable bool          // the origin cannot begin anywhere but at the beginning
	hasSeeked    bool          // it has begun elsewhere
	failure      error         // of the last pull that brought nothing
	failed       time.Time
	opened       time.Time
	checked      time.Time // when the origin has described it last
	isStale      bool      // it has another one now
	hasGrown     bool      // it has more of it now
	swept        time.Time
}

// A cell is a piece in memory, which may be empty.
type cacheEntry struct {
	*playout.Segment
	source    *session
	isPartial bool      // it lacks the beginning: who brought it has begun there
	used      time.Time // by a viewer, or when it came
}

// weight is in bytes of memory.
func (e *cacheEntry) memorySize() int64 { return e.MemorySize() + 200 }

// A Viewer is at one place of a tape. It implements reel.Source.
type Reader struct {
	recording  *Recording
	segment    int       // the piece that was asked for last
	first      int       // where the viewer has begun
	lastActive time.Time // when
	isWaiting  bool      // for it
}

var _ playout.RecordingSource = (*Reader)(nil)

// Enter returns a new viewer.
func (r *Recording) NewReader() *Reader { return &Reader{recording: r} }

// Reel is the recording as the viewer plays it. See reel.Recorded for those who can stand still.
func (r *Reader) Program(canStall bool) *playout.Program {
	p := playout.NewRecording(r.recording.Session, r.recording.Lasts, r, canStall)
	p.Log = r.recording.log
	return p
}

// Prepare has the beginning come, for a viewer who needs it soon, and says so again each second.
func (r *Reader) Prefetch() {
	_, _, isNew, _ := r.poll(0)
	r.recording.cache.startSession(isNew)
	r.stopWaiting()
}

// Weight is in bytes of memory, about, without what is kept of the recording: the Room counts that.
func (r *Recording) MemorySize() int64 { return 16<<10 + r.tableSize() }

// table is what it takes to know where pieces are, in bytes. That of a day of sound is larger than its beginning.
func (r *Recording) tableSize() int64 { return int64(8 * len(r.entries)) }

// Sessions is how many the origin plays now.
func (r *Recording) Sessions() int {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	return len(r.sessions)
}

// Piece implements reel.Source.
func (r *Reader) Piece(ctx context.Context, n int) (*playout.Segment, error) {
	for {
		p, changed, isNew, err := r.poll(n)
		r.recording.cache.startSession(isNew)
		if p != nil || err != nil {
			return p, err
		}
		if !r.wait(ctx, changed) {
			return nil, waitError(ctx)
		}
	}
}

// take returns a piece, or what to wait for. A session that is to begin for it is fresh.
func (r *Reader) poll(n int) (p *playout.Segment, changed <-chan struct{}, isNew *session, err error) {
	t, now := r.recording, time.Now()
	t.cache.mu.Lock()
	defer t.cache.mu.Unlock()
	r.moveTo(n, now)
	if n >= t.length {
		return nil, nil, nil, playout.ErrEnd
	}
	missing := n
	if c := r.usableEntry(n); c != nil {
		c.used, p = now, c.Segment
		for missing < min(n+lookaheadSegments, t.length) && r.usableEntry(missing) != nil {
			missing++
		}
		if missing == min(n+lookaheadSegments, t.length) {
			return p, nil, nil, nil
		}
	}
	if !t.isOnItsWay(missing, n) {
		if now.Sub(t.failed) >= retryDelay {
			isNew = t.newSession(missing, t.resumeOffset(missing))
		} else if p == nil {
			return nil, nil, nil, t.failure
		}
	}
	r.isWaiting = p == nil
	return p, t.changed, isNew, nil
}

// moves notes where a viewer is.
func (r *Reader) moveTo(n int, now time.Time) {
	r.segment, r.lastActive, r.isWaiting = n, now, false
	r.recording.readers[r] = struct{}{}
}

// has returns a piece if it is all that the viewer needs there.
func (r *Reader) usableEntry(n int) *cacheEntry {
	if c := r.recording.entries[n]; c != nil && (!c.isPartial || n == r.first) {
		return c
	}
	return nil
}

// comes reports whether some session brings a piece in time to a viewer who is at another one.
func (r *Recording) isOnItsWay(n, at int) bool {
	return slices.ContainsFunc(r.sessions, func(p *session) bool { return !p.isDone && p.next <= n && max(p.next, p.target) >= at-nearbySegments })
}

// changed wakes up all who wait.
func (r *Recording) notify() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// wait returns when there is something new, or false when the viewer waits no more.
func (r *Reader) wait(ctx context.Context, changed <-chan struct{}) bool {
	select {
	case <-changed:
		return true
	case <-ctx.Done():
		r.stopWaiting()
		return false
	}
}

// rest notes that the viewer waits for nothing.
func (r *Reader) stopWaiting() {
	r.recording.cache.mu.Lock()
	defer r.recording.cache.mu.Unlock()
	r.lastActive, r.isWaiting = time.Now(), false
}
