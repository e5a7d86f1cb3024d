package consistency

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/playlist"
	"weir/proxy/policy/renumber"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/manifest"
)

// An origin to which an encoder has moved starts a playlist of its own. Unlike a replica that lags, it has no media
// from before the old playlist stopped. Its segments then get the next numbers of the old one. A playlist that
// continues the last served segment has not moved, whatever its origin and its discontinuities.

const (
	// dateMargin allows for HTTP dates, which have whole seconds.
	dateMargin = 1200 * time.Millisecond
	// moveTimeout is how long an encoder may take to leave an origin that hangs.
	moveTimeout = 6 * time.Second
	// tailTTL is how long after its last request a playlist is continued.
	tailTTL = time.Minute
)

// A continuity says how a playlist relates to the one that viewers have got under its name.
type continuity uint8

const (
	unrelated  continuity = iota // it is served as it is
	mayFollow                    // it has just begun, but the other one may still advance
	renumbered                   // it follows the other one
	leftBehind                   // the stream has moved on since it was written
)

// A tail is a renumber.Tail with the methods that decide about a move.
type tail renumber.Tail

// unknownOrigin stands for the origin of a playlist that another edge has fetched.
const unknownOrigin = "another edge"

// isOverdue reports whether the playlist should have had another segment by now.
func (e tail) isOverdue(now time.Time) bool {
	return e.Origin != "" && now.Sub(e.Since) > e.Longest+dateMargin
}

// tail returns the zero value if the playlist has no viewers.
func (r *Request) tail() tail {
	if e, _ := r.tracker.Offsets.Tails.Get(r.sharedID); r.tracker.Now().Sub(e.UsedAt) < tailTTL {
		return tail(e)
	}
	return tail{}
}

// Follow records a playlist that viewers get, unless this edge has fetched it itself. This edge can then continue it if
// the other one fails during a move.
func (r *Request) Follow(response *http.Response, text []byte) {
	res := Response{response, cmp.Or(r.MovedTo(), unknownOrigin), parse(&r.tracker.cfg.Streams.Parser, text)}
	e := r.tail()
	isNew := e.Origin == "" || res.Manifest.position.Next > e.Last.Sequence+1
	if isNew && res.isCompared() && !r.IsOutdated(res) {
		age, _ := cachecontrol.FileAge(res.Header)
		res.Manifest.changedAt = r.tracker.Now().Add(-age)
		r.Serve(res, false)
	}
}

// sharedHash returns an ID of a name that is the same at all edges.
func (r *Request) sharedHash(name string) uint64 {
	digest := sha256.Sum256([]byte(r.host + name))
	return binary.BigEndian.Uint64(digest[:])
}

// segmentHash identifies a segment of the playlist. Its folder and query may differ between origins and viewers.
func (r *Request) segmentHash(s playlist.MediaSegment) uint64 {
	name, _, _ := strings.Cut(s.URI, "?")
	return r.sharedHash(path.Base(name)) + uint64(s.Length)
}

// MovedTo returns the origin to which the stream of a playlist or segment has moved, or "". That outranks a session,
// whose origin has older media under the same names. r may be nil.
func (r *Request) MovedTo() string {
	switch {
	case r == nil, r.tracker.Offsets.IsEmpty():
		return ""
	case r.IsManifest():
		return r.tracker.Offsets.Get(r.sharedID).Origin
	}
	return r.tracker.Offsets.OfSegments(r.sharedHash(search.Family(r.path))).Origin
}

// mayHaveMoved reports whether res is the playlist of an encoder's stream, and has just missed a segment. With long
// segments, the next origin has the stream well before that counts as a stall.
func (r *Request) mayHaveMoved(res Response) bool {
	e, now := r.tail(), r.tracker.Now()
	isUnchanged := res.Manifest == nil || res.Manifest.position.Next == e.Last.Sequence+1
	isRecent := now.Sub(e.Since) < 2*manifest.StallTime(e.Longest)
	return isUnchanged && isRecent && e.isOverdue(now) && r.tracker.cfg.HasEncoders()
}

// recordTail notes a response that is served. A 304 confirms the tail.
func (r *Request) recordTail(res Response) {
	t, m := r.tracker, res.Manifest
	t.mu.Lock()
	defer t.mu.Unlock()
	e := r.tail()
	switch {
	case m == nil:
	case m.hls == nil, m.continuity == mayFollow, m.continuity == leftBehind:
		return
	default:
		e.advance(res.Origin, m)
		e.Segment = r.segmentHash(m.hls.Segments[len(m.hls.Segments)-1])
	}
	e.UsedAt = t.Now()
	t.Offsets.Tails.Add(r.sharedID, renumber.Tail(e))
}

func (e *tail) advance(origin string, m *Manifest) {
	h, counted := m.hls, e.Last.Discontinuity
	e.Longest = 0
	for i, s := range h.Segments {
		e.Longest = max(e.Longest, s.Length)
		if s.Break && h.Sequence+uint64(i) > e.Last.Sequence {
			counted++
		}
	}
	if e.Origin == "" || h.Next() != e.Last.Sequence+1 {
		e.Since = m.changedAt
	}
	isSame := origin == e.Origin || e.Origin == unknownOrigin
	e.Last = renumber.NumbersOf(h, len(h.Segments)-1)
	if isSame { // players count the discontinuities that an origin forgets
		e.Last.Discontinuity = max(e.Last.Discontinuity, counted)
	}
	e.Origin = origin
}

// followMove returns the manifest of res, renumbered if the stream has moved to its origin.
func (r *Request) followMove(res Response) *Manifest {
	t, m, old := r.tracker, res.Manifest, r.tail()
	m.changedAt = r.dateOf(res)
	offset := t.Offsets.Get(r.sharedID)
	applies := offset.Origin == res.Origin && offset.Next(m.hls) > 0
	wasRenumbered := old.Origin != "" && old.Origin == offset.Origin
	isAhead := offset.To.Sequence > old.Last.Sequence || wasRenumbered && offset.Next(m.hls) > old.Last.Sequence
	start, hasStarted := m.startAfter(old, wasRenumbered)
	mayHaveMoved := wasRenumbered || res.Origin != old.Origin && (applies || start.Sequence <= old.Last.Sequence)
	switch {
	case applies && isAhead:
	case offset.Origin != "" && r.isContinuation(m, old, offset):
		if res.Origin != old.Origin { // otherwise, edges at different replicas would keep replacing the offset
			offset.Origin, offset.Expires = res.Origin, time.Now()
		}
	case hasStarted && mayHaveMoved && !r.isContinuation(m, old, renumber.Offset{}):
		if !old.isOverdue(t.Now()) && !t.cfg.IsDown(old.Origin) {
			m.continuity = mayFollow
			return m
		}
		next := renumber.Numbers{
			Sequence: max(old.Last.Sequence, offset.To.Sequence) + 1, Discontinuity: old.Last.Discontinuity + 1,
		}
		offset = renumber.Offset{Origin: res.Origin, From: start, To: next}
		offset.Segments = r.sharedHash(search.Family(res.LastSegment(r.url)))
	case applies:
	case wasRenumbered:
		m.continuity = leftBehind
		return m
	default:
		return m
	}
	return r.apply(offset, m)
}

// isContinuation reports whether m, with an offset, lists the last served segment under the same number.
func (r *Request) isContinuation(m *Manifest, old tail, offset renumber.Offset) bool {
	h, sequence := m.hls, old.Last.Sequence-offset.To.Sequence+offset.From.Sequence
	isListed := old.Last.Sequence >= offset.To.Sequence && h.Sequence <= sequence && sequence < h.Next()
	if !isListed || r.segmentHash(h.Segments[sequence-h.Sequence]) != old.Segment {
		return false
	}
	delay, margin := m.changedAt.Sub(old.Since), old.Longest/2+dateMargin
	if !r.tracker.cfg.HasEncoders() {
		return delay >= -margin // or else it is left over from an earlier broadcast
	}
	// RTMP servers all count from 0, and keep the segments of an earlier stay. The segment's date must match too.
	for _, s := range h.Segments[sequence-h.Sequence+1:] {
		if s.Break {
			return false
		}
		delay -= s.Length
	}
	return delay.Abs() <= margin
}

// apply returns m with an offset, or as it is if too many playlists have one.
func (r *Request) apply(offset renumber.Offset, m *Manifest) *Manifest {
	t := r.tracker
	if !t.Offsets.Use(r.sharedID, offset) {
		t.warning.Do(func() { t.cfg.Log.Warn("too many moved playlists to renumber", zap.String("path", r.path)) })
		return m
	}
	if offset.Expires.IsZero() {
		t.cfg.Log.Info("playlist continues at another origin", zap.String("path", r.path),
			zap.String("origin", offset.Origin), zap.Uint64("sequence", offset.To.Sequence))
	}
	result := parse(&r.tracker.cfg.Streams.Parser, offset.Apply(m.text, m.hls))
	result.continuity, result.changedAt = renumbered, m.changedAt
	return result
}

// dateOf returns when the origin's own playlist gained its last segment, or else when that was first seen.
func (r *Request) dateOf(res Response) time.Time {
	age, _ := cachecontrol.FileAge(res.Header)
	t := r.tracker
	id := t.id(resourceKey{of: r.sharedID, host: res.Origin})
	t.mu.Lock()
	defer t.mu.Unlock()
	own, _ := t.dates.Get(id)
	own.Move(res.Manifest.position, t.Now().Add(-age))
	t.dates.Add(id, own)
	return own.Since
}

// startAfter returns the segment with which an encoder has started the playlist, if that was after old stopped: the
// last one with a discontinuity, or else the first. If isForced is set, a playlist that has merely advanced since then
// starts with its last segment.
func (m *Manifest) startAfter(old tail, isForced bool) (first renumber.Numbers, ok bool) {
	h := m.hls
	if old.Origin == "" || h.Ended || !m.changedAt.After(old.Since) {
		return first, false
	}
	i, age := lastStart(h)
	if !m.changedAt.Add(-age).Before(old.Since.Add(-old.Longest/2 - dateMargin)) {
		return renumber.NumbersOf(h, i), true
	}
	return renumber.NumbersOf(h, len(h.Segments)-1), isForced && old.isOverdue(m.changedAt)
}

// lastStart returns the index of the last segment with a discontinuity, and the duration from there on. Without one,
// it returns 0 and an estimate that includes the segments which have left the playlist.
func lastStart(h *playlist.HLS) (index int, age time.Duration) {
	const maxCounted = 1000
	for i, s := range slices.Backward(h.Segments) {
		age += s.Length
		if s.Break {
			return i, age
		}
	}
	removed := min(max(h.Sequence, 1)-1, maxCounted) // some origins count from 1
	return 0, age + time.Duration(removed)*h.Segments[0].Length
}
