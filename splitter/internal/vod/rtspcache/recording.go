// Package rtspcache buffers recordings from RTSP origins, so that viewers share origin sessions.
//
//	origin ──► session, in real time ──► segments in a Cache ──► a Reader per viewer (package playout)
//
// A cached segment costs the origin nothing. For a missing one, a session starts at that offset, and ends when it
// reaches cached segments. A viewer that starts soon after another therefore follows it through the cache. Sessions are
// not tied to viewers: one continues as long as any reader follows it.
//
// A segment stays for Cache.Window after its last read, and for as long as a reader is heading for it. The first
// segments of a recording stay until the cache is full.
//
// Cache.mu guards all mutable state, and is never held across a blocking call.
package rtspcache

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/vod/playout"
)

const (
	// lookaheadSegments is how far ahead of a reader the cache looks for a missing segment, to open an origin session
	// for it. The session must open early because origins start playing at an earlier keyframe.
	lookaheadSegments = int(12 * time.Second / playout.RecordingSegmentDuration)
	// nearbySegments is a distance in segments. If an origin session is this close to a missing segment, a reader waits
	// for that session instead of opening a new one.
	nearbySegments = int(2 * time.Second / playout.RecordingSegmentDuration)
	// prebufferSegments is the number of segments to buffer after the first one before playback starts, to absorb
	// jitter.
	prebufferSegments = 2
	// pinnedSegments is the number of segments at the start of a recording that do not expire.
	pinnedSegments = int(10 * time.Second / playout.RecordingSegmentDuration)
	// idleTimeout is how long a reader may request nothing before it counts as gone or paused.
	idleTimeout = 3 * time.Second
	retryDelay  = time.Second // before a new session after a failure
)

// A Recording is a seekable stream at an RTSP origin, with its cached segments.
type Recording struct {
	Session *sdp.Session // the SDP, without a range, as for a live stream
	Lasts   time.Duration

	originSDP *sdp.Session
	cache     *Cache
	dial      DialFunc
	log       *zap.Logger

	// Guarded by Cache.mu.
	entries      []*cacheEntry // by segment number; nil if not cached
	count        int           // of non-nil entries
	sessions     []*originSession
	readers      map[*Reader]struct{}
	changed      chan struct{} // closed and replaced on every change
	length       int           // number of segments, less if the recording ended early
	isUnseekable bool          // the origin plays only from the start
	hasSeeked    bool          // the origin has accepted a seek
	failure      error         // of the last failed session
	failed       time.Time
	opened       time.Time
	checked      time.Time // when the origin last confirmed the recording
	isStale      bool      // the origin now has a different recording
	hasGrown     bool      // the origin now declares a longer duration
	swept        time.Time
}

// A cacheEntry is a cached segment, which may have no packets.
type cacheEntry struct {
	*playout.Segment
	source    *originSession
	isPartial bool      // its session started in the middle of it
	used      time.Time // when it was stored or last read
}

// memorySize returns the memory used, in bytes.
func (e *cacheEntry) memorySize() int64 { return e.MemorySize() + 200 }

// A Reader is one viewer's position in a Recording. It implements playout.RecordingSource.
type Reader struct {
	recording  *Recording
	segment    int // the last one requested
	first      int // the segment at which it started
	lastActive time.Time
	isWaiting  bool // blocked until its segment arrives
}

var _ playout.RecordingSource = (*Reader)(nil)

// NewReader returns a new reader of the recording.
func (r *Recording) NewReader() *Reader { return &Reader{recording: r} }

// Program returns an RTPAsset that plays through the reader. For canStall, see playout.NewRecording.
func (r *Reader) Program(canStall bool) *playout.RTPAsset {
	p := playout.NewRecording(r.recording.Session, r.recording.Lasts, r, canStall)
	p.Log = r.recording.log
	return p
}

// Prefetch starts fetching the beginning of the recording. Call it every second until playback starts.
func (r *Reader) Prefetch() {
	_, _, isNew, _ := r.poll(0)
	r.recording.cache.startSession(isNew)
	r.stopWaiting()
}

// MemorySize estimates the memory that the recording uses apart from its segments, which the Cache counts.
func (r *Recording) MemorySize() int64 { return 16<<10 + r.tableSize() }

// tableSize returns the size of the entries slice in bytes. For a day-long audio recording, the slice takes more memory
// than the pinned segments.
func (r *Recording) tableSize() int64 { return int64(8 * len(r.entries)) }

// Sessions returns the number of open sessions at the origin.
func (r *Recording) Sessions() int {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	return len(r.sessions)
}

// Piece implements playout.RecordingSource.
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

// poll returns segment n if it is cached, or else a channel to wait on. It may also return a new session, which the
// caller must start.
func (r *Reader) poll(n int) (p *playout.Segment, changed <-chan struct{}, isNew *originSession, err error) {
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

// moveTo records that the reader is active at segment n.
func (r *Reader) moveTo(n int, now time.Time) {
	r.segment, r.lastActive, r.isWaiting = n, now, false
	r.recording.readers[r] = struct{}{}
}

// usableEntry returns segment n if it is cached, or nil. A segment that is only partly cached is returned only to a
// reader that started playing within it.
func (r *Reader) usableEntry(n int) *cacheEntry {
	if c := r.recording.entries[n]; c != nil && (!c.isPartial || n == r.first) {
		return c
	}
	return nil
}

// isOnItsWay reports whether an origin session will deliver segment n in time for a reader whose current segment number
// is at.
func (r *Recording) isOnItsWay(n, at int) bool {
	return slices.ContainsFunc(r.sessions, func(p *originSession) bool {
		return !p.isDone && p.next <= n && max(p.next, p.target) >= at-nearbySegments
	})
}

// notify wakes all waiting readers.
func (r *Recording) notify() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// wait blocks until the recording changes. It returns false if ctx ends first.
func (r *Reader) wait(ctx context.Context, changed <-chan struct{}) bool {
	if !proxy.Wait(ctx, changed) {
		r.stopWaiting()
		return false
	}
	return true
}

// stopWaiting records that the reader is no longer blocked.
func (r *Reader) stopWaiting() {
	r.recording.cache.mu.Lock()
	defer r.recording.cache.mu.Unlock()
	r.lastActive, r.isWaiting = time.Now(), false
}
