package hls

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/ladder"
	"weir/splitter/internal/output/remux"
)

// A packager that fails hands no window over. Its stand-in starts a new playlist from its own history, where the old
// playlist ends. If the old packager returns, it finds a better claim; see live.Feed.FailedRank. It has published
// nothing since its stall, so its players can follow the stand-in's playlist as it is.

const (
	// openHeader, in a response to a peer, has the ages of the two times of hls.OpenSegment as Go durations, and then its
	// position. Older edges neither send nor read it.
	openHeader = "Weir-Open-Segment"
	// partsHeader accompanies openHeader while players load parts. They have nearly all frames of the open segment.
	partsHeader = "Weir-Parts"
	// unlistedHeader, in a request, has the sender's handoverState.unlisted. Older edges ignore it.
	unlistedHeader = "Weir-Unlisted"
	// seenHeader has the sender's handoverState.seen. Unlike the number in continuityHeader, it is never that of a
	// playlist that has not appeared. Older edges ignore it.
	seenHeader = "Weir-Seen"

	// gridInterval is that of hls.OpenSegment.
	gridInterval = 2 * time.Second
	// keyframeMargin allows for the difference between the arrival times of a keyframe at two edges.
	keyframeMargin = 200 * time.Millisecond
	// gridTolerance is how early a keyframe may seem to be, and still count as having ended a segment.
	gridTolerance = 50 * time.Millisecond
	// partTTL is how long after a request for a part a stream counts as having low-latency players.
	partTTL = 3 * time.Second
	// takeoverTimeout is how long after the cutoff players may still be playing. Later, a hurried playlist saves them
	// no stall, and an edge that returns from an outage would publish it before it has heard of the others.
	takeoverTimeout = 8 * time.Second
	// dateTolerance is how far the dates of a window may be ahead of this edge's clock.
	dateTolerance = 500 * time.Millisecond
)

// A position is the media sequence number and the first timestamp of a segment. The zero value is unknown.
type position struct {
	number int64
	start  time.Duration
}

func (p position) String() string { return fmt.Sprint(p.number, " ", p.start) }

func parsePosition(text string) position {
	first, second, _ := strings.Cut(text, " ")
	number, err := strconv.ParseUint(first, 10, 53) // far below an overflow of the media sequence
	if err != nil {
		return position{}
	}
	start, err := time.ParseDuration(second)
	if err != nil || start < 0 {
		return position{}
	}
	return position{int64(number), start}
}

// A listing is what the responses of a packaging edge have said about its playlist.
type listing struct {
	hasResponded bool
	seen         int64     // see handoverState
	start, due   time.Time // see hls.OpenSegment; zero if unknown
	open         position
	hasParts     bool // see partsHeader
}

func (l *listing) update(h http.Header, state hls.PlaylistContinuity, now time.Time) {
	*l = listing{hasResponded: true, seen: max(l.seen, state.Number), hasParts: h.Get(partsHeader) != ""}
	first, rest, _ := strings.Cut(h.Get(openHeader), " ")
	second, rest, _ := strings.Cut(rest, " ")
	start, err := time.ParseDuration(first)
	if err != nil {
		return
	}
	if due, err := time.ParseDuration(second); err == nil {
		l.start, l.due = now.Add(-max(start, 0)), now.Add(-due)
		l.open = parsePosition(rest)
	}
}

// endsAtSegment reports whether the media that players have had is known to end with a whole segment.
func (l listing) endsAtSegment() bool { return !l.start.IsZero() && !l.hasParts }

// end returns the cutoff for the edge's stand-in, and the position there if that is known. The edge has had frames
// until lastFrame. lastKey is zero without video.
func (l listing) end(lastFrame, lastKey time.Time) (cutoff time.Time, unlisted position) {
	if !l.endsAtSegment() {
		return lastFrame, position{}
	}
	return l.endOfSegments(lastFrame, lastKey), l.stillOpen(lastFrame, lastKey)
}

// endOfSegments returns a time just before the first keyframe that the edge cannot have listed in a segment. It may
// have completed more segments since its last response.
func (l listing) endOfSegments(lastFrame, lastKey time.Time) time.Time {
	margin := keyframeMargin
	if lastKey.IsZero() { // a segment can start at any frame
		lastKey, margin = lastFrame, 0
	}
	end := l.start
	if late := lastKey.Add(gridTolerance).Sub(l.due); late >= 0 {
		end = end.Add(late.Truncate(gridInterval) + gridInterval)
		if lastKey.Before(end) {
			end = lastKey
		}
	}
	return end.Add(-margin)
}

// stillOpen returns the position of the open segment if the edge cannot have completed it; see end.
func (l listing) stillOpen(lastFrame, lastKey time.Time) position {
	if l.start.IsZero() || l.endOfSegments(lastFrame, lastKey).After(l.start) {
		return position{}
	}
	return l.open
}

func parseSeen(h http.Header) int64 {
	n, err := strconv.ParseUint(h.Get(seenHeader), 10, 53) // far below an overflow of the media sequence
	if err != nil {
		return 0
	}
	return int64(n)
}

func isPart(name string) bool { return strings.Contains(name, "_part") }

// describeOpenSegment sets openHeader and partsHeader. Of a ladder, it describes the first video rendition that
// delivers.
func (o *feedOutput) describeOpenSegment(h http.Header) {
	m := o.current.Load()
	if m == nil {
		return
	}
	local, ok := (*m).(localProvider)
	if !ok {
		return
	}
	if time.Since(o.lastPart.Load()) < partTTL {
		h.Set(partsHeader, "1")
	}
	for _, muxer := range local.muxers() {
		if open := muxer.OpenSegment(); !open.OpenedAt.IsZero() && muxer.Name() != hls.AudioMember {
			age := func(t time.Time) time.Duration { return time.Since(t).Truncate(time.Millisecond) }
			at := position{open.Number, open.Start}
			h.Set(openHeader, fmt.Sprint(age(open.OpenedAt), " ", age(open.DueAt), " ", at))
			return
		}
	}
}

// peerListing returns that of the backend, which is empty unless it fetches from a peer.
func (o *feedOutput) peerListing() listing {
	if m := o.current.Load(); m != nil {
		if peer, ok := (*m).(*peerSegmentProvider); ok {
			return peer.lastListing()
		}
	}
	return listing{}
}

// noteArrival records that the output has been flushed. o.mu must be held.
func (o *feedOutput) noteArrival(now time.Time) {
	if o.feed.HasLostPeer() { // the frames are from its next source
		return
	}
	o.lastFlush = now
	m := o.current.Load()
	if m == nil || o.member == nil {
		return
	}
	if peer, ok := (*m).(*peerSegmentProvider); ok {
		o.lastKey = o.member.Stage.Flow.Arrivals().Keyframe
		peer.follow(now, o.lastKey)
	}
}

// cutOffBackend keeps the successors of the backend from repeating its media. o.mu must be held.
func (o *feedOutput) cutOffBackend() {
	m := o.current.Load()
	if m == nil || (*m).continuity().Part == 0 {
		return
	}
	l := o.peerListing()
	hasServed := l.hasResponded || ((*m).edge() == "" && !isStarting(*m))
	if hasServed || !o.hasWaitingPlayers(time.Now()) { // otherwise the cutoff of its predecessor holds
		cutoff, unlisted := l.end(o.lastFlush, o.lastKey)
		o.advanceCutoff(cutoff)
		o.unlisted = unlisted
	}
	if l.hasResponded {
		o.keepLeftover((*m).(*peerSegmentProvider))
	}
}

// hasWaitingPlayers reports whether another packager has served the stream until just now. o.mu must be held.
func (o *feedOutput) hasWaitingPlayers(now time.Time) bool {
	return now.Sub(o.cutoff) < takeoverTimeout
}

// canReplaceOpen reports whether a new muxer for waiting players, with the given state, can start with the segment that
// the failed packager had open. A recording keeps the time of what it has lost. o.mu must be held.
func (o *feedOutput) canReplaceOpen(state hls.PlaylistContinuity) bool {
	isNext := o.unlisted.number > 0 && state.Number == o.unlisted.number+1 && o.seen <= state.Number
	return isNext && state.Breaks > 0 && !o.feed.IsTimeshifted()
}

// A continuingPackager gives the first keyframe after a cutoff the timestamp at which an earlier playlist ends. It
// packages the frames before that too, for its reader to drop. Audio that was ahead of the video then goes into the
// fragments that the earlier playlist has had it in, and is neither repeated nor replaced with silence.
type continuingPackager struct {
	*mp4.Packager
	isEarly func(pts, duration time.Duration) bool // see remux.Cutoff.Drops
	start   time.Duration                          // 0 once that keyframe has come
}

// WriteFrame implements frames.Sink.
func (p *continuingPackager) WriteFrame(f *media.Frame) {
	isAfterCutoff := f.Video != nil && !p.isEarly(f.PTS, f.Duration)
	if isAfterCutoff && f.IsKey && p.start > 0 {
		p.StartAt(p.start)
		p.start = 0
	}
	p.Packager.WriteFrame(f)
}

// A cutPackager drops the frames of a stream without video that precede a cutoff. Dropping fragments would be less
// exact, since each has several frames.
type cutPackager struct {
	*mp4.Packager
	cutoff remux.Cutoff
}

// WriteFrame implements frames.Sink.
func (p *cutPackager) WriteFrame(f *media.Frame) {
	if !p.cutoff.Drops(f.PTS, time.Second) { // not all frames have a duration
		p.Packager.WriteFrame(f)
	}
}

// A keptHistory is a position at the start of a flow's history. The flow itself drops that when it loses its source,
// which is just when a stand-in needs it. The zero value has no position.
type keptHistory struct {
	flow   *flow.Flow
	reader flow.Reader
}

func (h *keptHistory) release() {
	if h.flow != nil {
		h.reader.Stop()
		*h = keptHistory{}
	}
}

// take returns a reader at the position, or else at the start of the history that f has now.
func (h *keptHistory) take(f *flow.Flow) flow.Reader {
	if h.flow != f {
		return f.NewHistoryReader()
	}
	r := h.reader
	*h = keptHistory{}
	return r
}

// recoverHistory gives o.history the position that the feed has kept, if the output has had no player to keep one for.
// o.mu must be held.
func (o *feedOutput) recoverHistory() {
	if o.history.flow != nil || o.member.Stage.Flow != o.feed.Flow { // MPEG-TS is demuxed only on demand
		return
	}
	if r := o.feed.TakePeerHistory(); r != nil {
		o.history = keptHistory{o.feed.Flow, *r}
	}
}

// keepHistory advances o.history while another edge packages the feed, and releases it once no takeover can need it.
// o.mu must be held.
func (o *feedOutput) keepHistory(now time.Time) {
	switch {
	case o.peerListing().endsAtSegment() && o.feed.State() == live.Up && o.feed.Ladder() == nil:
		o.history.release()
		src := o.member.Stage.Flow
		o.history = keptHistory{src, src.NewHistoryReader()}
	case !o.hasWaitingPlayers(now) && !o.feed.HasLostPeer():
		o.history.release()
	}
}

// takeover is the part of a feedOutput that says how its backend has come about. feedOutput.mu guards it.
type takeover struct {
	startedAt   time.Time
	firstNumber int64  // the highest PlaylistContinuity.Number of a window that a new playlist follows; otherwise 0
	firstBreaks int64  // likewise for Breaks; with more, that window's players would see no discontinuity
	failedRank  uint64 // of the edge for which the backend stands in, until it has a playlist; otherwise 0
	isStandIn   bool   // it has started a new playlist in place of an edge that does not respond
	// awaitsMedia is set while a stand-in has only history. If the only encoder is connected to the failed edge, that
	// lasts until the edge returns, which then continues its own playlist.
	awaitsMedia bool
}

// work lets the backend process new frames, unless it is still open which edge should publish them. o.mu must be held.
func (o *feedOutput) work(m segmentProvider, now time.Time) {
	if o.awaitsMedia && o.member != nil {
		o.awaitsMedia = !o.member.Stage.Flow.Arrivals().Any.After(o.startedAt)
	}
	if o.awaitsMedia {
		return
	}
	if delay := o.publishDelay(now); delay > 0 {
		o.flushAfter(delay)
		return
	}
	m.work()
	if o.failedRank != 0 && !isStarting(m) {
		o.feed.Outrank(o.failedRank)
		o.failedRank = 0
	}
}

// WillOutrank implements live.TransferableOutput.
func (o *feedOutput) WillOutrank() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failedRank != 0 && o.current.Load() != nil
}

// publishDelay returns for how much longer the backend must publish nothing. o.mu must be held.
func (o *feedOutput) publishDelay(now time.Time) time.Duration {
	delay := o.gossipDelay(now)
	if o.failedRank == 0 || ladder.Has(o.feed) { // a ladder takes longer anyway
		return delay
	}
	if o.outranks(o.failedRank) { // its pull has waited for as long
		return delay
	}
	return max(delay, o.startedAt.Add(live.StandInDelay).Sub(now))
}

// outranks reports whether the feed has a claim that precedes one with the given rank.
func (o *feedOutput) outranks(rank uint64) bool {
	self, claims := o.feed.Claim()
	return claims && self.Rank < rank
}

// flushAfter makes up for a flush that has had no effect. There may be no other: a ladder gets none until it has joined
// its renditions. o.mu must be held.
func (o *feedOutput) flushAfter(delay time.Duration) {
	if o.lateFlush == nil {
		o.lateFlush = time.AfterFunc(delay, o.resume)
		return
	}
	o.lateFlush.Reset(delay)
}

// resume is Flush without new frames.
func (o *feedOutput) resume() {
	defer proxy.Recover(o.feed.Log, proxy.ScopePackager, o.Abort)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.advance(time.Now())
}

// isOutdated reports whether a window has ended before this edge's playlist began, so that its players can follow that
// without a repeat, and without a sequence number that goes back. o.mu must be held.
func (o *feedOutput) isOutdated(window *hls.Muxer) bool {
	m := o.current.Load()
	if m == nil || (*m).edge() != "" || isStarting(*m) {
		return false
	}
	theirs := continuityOf(window)
	isBelow := theirs.Number <= o.firstNumber && theirs.Breaks <= o.firstBreaks
	return isBelow && endOfSegments(window).Before(o.startedAt.Add(dateTolerance))
}

// keepFiles serves the media of a window that nothing will continue. o.mu must be held.
func (o *feedOutput) keepFiles(window *hls.Muxer) {
	o.retire(window)
	o.retired[len(o.retired)-1].isTaken = true
}

// continuityOf returns the state of a sealed muxer, or of its ladder.
func continuityOf(window *hls.Muxer) hls.PlaylistContinuity {
	if l := window.Ladder(); l != nil {
		return l.Continuity()
	}
	return window.Continuity()
}

// passSeen starts a new playlist if players have had higher numbers from a packager whose window has not arrived. o.mu
// must be held.
func (o *feedOutput) passSeen(now time.Time) {
	m := o.current.Load()
	if m == nil || (*m).edge() != "" || len(o.transfers) > 0 {
		return
	}
	if own := (*m).continuity(); own.Number < o.seen && now.After(o.successorUntil) {
		known, _ := o.continuities.Get(o.feed.StreamKey)
		o.replaceBackend()
		if known.Number > own.Number { // it has the discontinuity sequence of those players
			o.continuities.Add(o.feed.StreamKey, known)
		}
		o.startBackend(now) // the next request gets the error
	}
}

const (
	heartbeatInterval = 250 * time.Millisecond
	// minStall is a little less than the time in which the other edges exclude this one.
	minStall = 900 * time.Millisecond
	// resumeDelay is how long it takes after a stall to read the gossip that has come meanwhile: several rounds.
	resumeDelay = 600 * time.Millisecond
)

// A stallDetector notices when this process has not run for a while. A gap between frames cannot show that, since the
// source may have paused.
type stallDetector struct{ lastBeat, resumedAt moment.Time }

func (d *stallDetector) run(ctx context.Context) {
	defer d.lastBeat.Store(time.Time{})
	for ok := true; ok; ok = proxy.Sleep(ctx, heartbeatInterval) {
		d.beat(time.Now())
	}
}

func (d *stallDetector) beat(now time.Time) {
	d.resumedAt.Store(d.lastResumed(now))
	d.lastBeat.Store(now)
}

// lastResumed returns when the last stall has ended, even if beat has not run since, or the zero time. d may be nil.
func (d *stallDetector) lastResumed(now time.Time) time.Time {
	if d == nil {
		return time.Time{}
	}
	if last := d.lastBeat.Load(); !last.IsZero() && now.Sub(last) > minStall {
		return now
	}
	return d.resumedAt.Load()
}

// gossipDelay returns for how much longer another edge may have taken the feed over without this one knowing.
func (o *feedOutput) gossipDelay(now time.Time) time.Duration {
	if o.feed.Directory == nil {
		return 0
	}
	return max(0, o.cfg.stalls.lastResumed(now).Add(resumeDelay).Sub(now))
}

// awaitGossip keeps a packager that has stalled from serving a playlist that its stand-in has passed.
func (o *feedOutput) awaitGossip(ctx context.Context) {
	m, delay := o.current.Load(), o.gossipDelay(time.Now())
	if delay > 0 && m != nil && (*m).edge() == "" && proxy.Sleep(ctx, delay) {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.current.Load() == m {
			o.followPackager(*m, time.Now())
		}
	}
}
