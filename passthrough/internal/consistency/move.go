package consistency

import (
	"bytes"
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
// continues the last served segment has not moved, whatever its origin and its discontinuities. For an origin that was
// already running with its own numbers, see packager.go.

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
	awaited                      // another rendition or edge has moved the stream, and it cannot follow yet
)

// isUnusable reports whether the numbers of m mean nothing to viewers.
func (m *Manifest) isUnusable() bool { return m.continuity == leftBehind || m.continuity == awaited }

// IsAwaited reports whether viewers have to wait for the next version of m, whatever other origins have. m may be nil.
func (m *Manifest) IsAwaited() bool { return m != nil && m.continuity == awaited }

// A tail is a renumber.Tail with the methods that decide about a move.
type tail renumber.Tail

// unknownOrigin stands for the origin of a playlist that another edge has fetched.
const unknownOrigin = "another edge"

// isOverdue reports whether the playlist should have had another segment by now.
func (e tail) isOverdue(now time.Time) bool {
	return e.Origin != "" && now.Sub(e.Since) > e.Longest+dateMargin
}

// tail returns that of the shared numbering.
func (r *Request) tail() tail { return r.shared.tail(r.sharedID, r.tracker.Now()) }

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
	case r == nil:
		return ""
	case !r.IsManifest():
		return r.movedTo
	}
	if entry := r.streamEntry(); entry.Tag != "" {
		return entry.Origin
	}
	return cmp.Or(r.own.offset(r.sharedID).Origin, r.shared.offset(r.sharedID).Origin)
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
	if m != nil && (m.hls == nil || m.continuity == mayFollow || m.isUnusable()) {
		return
	}
	all := []numbering{r.own}
	if r.own != r.shared && (m == nil || m.by != r.own) {
		all = append(all, r.shared)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, n := range all {
		e := n.tail(r.sharedID, t.Now())
		if m != nil {
			e.advance(res.Origin, m)
			e.Segment = r.segmentHash(m.hls.Segments[len(m.hls.Segments)-1])
		}
		e.UsedAt = t.Now()
		n.setTail(r.sharedID, e)
	}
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
		e.Since, e.IsUndated = m.changedAt, e.Origin == "" && !m.isDated
	}
	isSame := origin == e.Origin || e.Origin == unknownOrigin
	e.Last = renumber.NumbersOf(h, len(h.Segments)-1)
	if isSame { // players count the discontinuities that an origin forgets
		e.Last.Discontinuity = max(e.Last.Discontinuity, counted)
	}
	e.Origin, e.End = origin, endDate(h, len(h.Segments)-1)
	_, query, _ := strings.Cut(m.last, "?")
	_, e.Tag = renumber.CutTag(query)
}

// followMove returns the manifest of res, renumbered if the stream has moved to its origin.
func (r *Request) followMove(res Response) *Manifest {
	version := r.offsetsVersion()
	m := r.follow(r.shared, res)
	if r.own != r.shared && m.continuity != renumbered && r.shared.offset(r.sharedID).Origin == "" {
		if own := r.follow(r.own, res); own.continuity != unrelated {
			m = own
		}
	}
	m.original, m.version = res.Manifest, version
	return m
}

func (r *Request) offsetsVersion() uint64 { return r.shared.table.Version() + r.own.table.Version() }

// follow is followMove for one numbering. It does not change the manifest of res.
func (r *Request) follow(n numbering, res Response) *Manifest {
	t, m := r.tracker, res.Manifest
	now := t.Now()
	old, offset := n.tail(r.sharedID, now), n.offset(r.sharedID)
	applies := offset.Origin == res.Origin && offset.Next(m.hls) > 0
	wasRenumbered := old.Origin != "" && old.Origin == offset.Origin
	isAhead := offset.To.Sequence > old.Last.Sequence || wasRenumbered && offset.Next(m.hls) > old.Last.Sequence
	if isRecording := m.hls.Ended && now.Sub(m.changedAt) > tailTTL; isRecording && applies && offset.Tag != "" {
		return r.edited(n, m, offset.AddTags(m.text))
	}
	if offset.Origin != res.Origin && renumber.IsTagOf(old.Tag, res.Origin) { // the offset is on its way from another edge
		return r.await(m)
	}
	lead := n.offset(r.sharedStreamID)
	isLed := lead.Tag != "" && lead.Tag != offset.Tag
	if isLed && lead.Origin != res.Origin && lead.Origin != r.siblings.origin && r.canWithhold(m) {
		return m.as(awaited) // the stream has moved during this request
	}
	hasLead := isLed && lead.Origin == res.Origin
	if hasLead {
		switch o, ok := followLead(lead, m.hls, old, offset, now); {
		case ok && o.Next(m.hls) > 0:
			return r.begin(n, res, o, old)
		case ok && r.canWithhold(m):
			return m.as(awaited)
		}
	}
	start, hasStarted := m.startAfter(old)
	mayHaveMoved := wasRenumbered || res.Origin != old.Origin && (applies || start.Sequence <= old.Last.Sequence)
	next := renumber.Offset{Origin: res.Origin, From: start, To: renumber.Numbers{
		Sequence: max(old.Last.Sequence, offset.To.Sequence) + 1, Discontinuity: old.Last.Discontinuity + 1,
	}}
	if hasLead {
		next.Tag = lead.Tag
	}
	switch {
	case applies && isAhead:
	case offset.Origin != "" && r.isContinuation(m, old, offset):
		if res.Origin != old.Origin { // otherwise, edges at different replicas would keep replacing the offset
			offset.Origin, offset.Expires = res.Origin, time.Now()
		}
	case hasStarted && mayHaveMoved && !r.isContinuation(m, old, renumber.Offset{}):
		if !old.isOverdue(now) && !t.cfg.IsDown(old.Origin) {
			return m.as(mayFollow)
		}
		return r.begin(n, res, next, old)
	case r.isFailover(n, res, old) && (hasLead || r.isOtherPackager(m.hls, m.changedAt, old, old.lastAtOrigin(offset))):
		if m.isDated && now.Sub(m.changedAt) > manifest.StallTime(m.position.Target) {
			return m.as(leftBehind)
		}
		if !hasLead && r.leavesMoveToSiblings(m, old) {
			return m.as(awaited)
		}
		next.From, next.IsToPackager = m.firstSince(old.Since), true
		return r.begin(n, res, next, old)
	case wasRenumbered && !m.hls.Ended && old.isOverdue(m.changedAt) && !r.isContinuation(m, old, renumber.Offset{}):
		next.From = renumber.NumbersOf(m.hls, len(m.hls.Segments)-1) // it has merely advanced since old stopped
		return r.begin(n, res, next, old)
	case applies:
	case wasRenumbered:
		return m.as(leftBehind)
	default:
		return m.as(unrelated)
	}
	n.use(r.sharedID, offset) // renews it
	return r.apply(n, offset, m)
}

// isFailover reports whether res is a live playlist from another origin than the one that all clients of n were at.
func (r *Request) isFailover(n numbering, res Response, old tail) bool {
	isOther := old.Origin != "" && old.Origin != res.Origin
	return n.isExclusive && isOther && res.Origin != r.sessionOrigin && !res.Manifest.hls.Ended
}

// await returns m as a version that viewers do not get, if there is any other.
func (r *Request) await(m *Manifest) *Manifest {
	if r.canWithhold(m) {
		return m.as(awaited)
	}
	return m.as(leftBehind)
}

// as returns a copy of m with a continuity.
func (m *Manifest) as(c continuity) *Manifest {
	copied := *m
	copied.continuity = c
	return &copied
}

// begin returns the manifest of res with a new offset.
func (r *Request) begin(n numbering, res Response, to renumber.Offset, old tail) *Manifest {
	m := res.Manifest
	to.IsStream, to.Expires, to.MovedAt = false, time.Time{}, time.Now().Round(0)
	to.Previous = cmp.Or(old.Origin, to.Previous)
	to.Segments = r.sharedHash(search.Family(res.LastSegment(r.url))) ^ n.salt
	if to.Tag == "" && renumber.CanTag(m.last) {
		var shift time.Duration
		if to.IsToPackager {
			shift = r.shiftFor(res.Origin, old)
		}
		to.Tag = renumber.NewTag(res.Origin, to.To.Sequence, shift)
	}
	result := r.apply(n, to, m)
	result.move = &to
	return result
}

// apply returns m with an offset.
func (r *Request) apply(n numbering, offset renumber.Offset, m *Manifest) *Manifest {
	before, ok := r.playlistBefore(offset, m)
	if !ok {
		return r.edited(n, m, offset.Apply(m.text, m.hls))
	}
	result := r.edited(n, m, offset.Splice(renumber.Version{HLS: m.hls, Text: m.text}, before))
	// Not every client gets the earlier segments, so they do not count.
	result.position.First = max(result.position.First, offset.To.Sequence)
	result.position.Discontinuity = max(result.position.Discontinuity, offset.To.Discontinuity-1)
	return result
}

func (r *Request) edited(n numbering, m *Manifest, text []byte) *Manifest {
	result := parse(&r.tracker.cfg.Streams.Parser, text)
	result.continuity, result.changedAt, result.isDated, result.by = renumbered, m.changedAt, m.isDated, n
	return result
}

// commitMove returns the manifest to serve for res, and stores its new offset, if any. It first numbers the manifest
// again if another response has changed the offsets. If too many playlists have one, it is served as it is.
func (r *Request) commitMove(res Response) *Manifest {
	t, m := r.tracker, res.Manifest
	if m == nil || m.original == nil {
		return m
	}
	sent := m.text
	if m.version != r.offsetsVersion() {
		res.Manifest = m.original
		m = r.followMove(res)
	}
	if m.move != nil && !r.storeMove(m.by, *m.move) {
		t.warning.Do(func() { t.cfg.Log.Warn("too many moved playlists to renumber", zap.String("path", r.path)) })
		m = m.original
	}
	if !bytes.Equal(m.text, sent) {
		res.replaceBody(m.text)
	}
	return m
}

func (r *Request) storeMove(n numbering, offset renumber.Offset) bool {
	if !n.use(r.sharedID, offset) {
		return false
	}
	level := zap.InfoLevel
	if n != r.shared { // there is one for each viewer
		level = zap.DebugLevel
	}
	r.tracker.cfg.Log.Log(level, "playlist continues at another origin", zap.String("path", r.path),
		zap.String("origin", offset.Origin), zap.Uint64("sequence", offset.To.Sequence))
	if r.sharedStreamID != 0 && n.offset(r.sharedStreamID).Tag != offset.Tag {
		offset.IsStream, offset.Segments = true, 0
		n.use(r.sharedStreamID, offset)
	}
	return true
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

// A dating is the progress of an origin's own playlist.
type dating struct {
	manifest.Progress
	isDated bool
}

// date sets when the origin's own playlist gained its last segment, or else when that was first seen.
func (r *Request) date(res Response) {
	age, hasAge := cachecontrol.FileAge(res.Header)
	t, m := r.tracker, res.Manifest
	id := t.id(resourceKey{of: r.sharedID, host: res.Origin})
	t.mu.Lock()
	defer t.mu.Unlock()
	own, isKnown := t.dates.Get(id)
	if own.Move(m.position, t.Now().Add(-age)) {
		own.isDated = hasAge || isKnown
	}
	t.dates.Add(id, own)
	m.changedAt, m.isDated = own.Since, own.isDated
}

// startAfter returns the segment with which an encoder has started the playlist, if that was after old stopped: the
// last one with a discontinuity, or else the first.
func (m *Manifest) startAfter(old tail) (first renumber.Numbers, ok bool) {
	h := m.hls
	if old.Origin == "" || h.Ended || !m.changedAt.After(old.Since) {
		return first, false
	}
	i, age := lastStart(h)
	return renumber.NumbersOf(h, i), !m.changedAt.Add(-age).Before(old.Since.Add(-old.Longest/2 - dateMargin))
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
