package hls

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/output/ladder"
)

// A packager that fails hands no window over. Without a spare, its stand-in starts cold: with a new playlist, from the
// next number and the next frames. If the old packager returns, it finds a better claim; see live.Feed.FailedRank.

const (
	// openHeader, in a response to a peer, has the ages of the two times of hls.OpenSegment as Go durations, and then its
	// position.
	openHeader = "Weir-Open-Segment"
	// openMembersHeader has the same for each muxer of a ladder, as a URL query by their names.
	openMembersHeader = "Weir-Open-Members"
	// partsHeader accompanies openHeader and unlistedHeader while players load parts. They have nearly all frames of the
	// open segment.
	partsHeader = "Weir-Parts"
	// anyCutHeader accompanies openHeader if the stream's keyframes do not show where its segments end: they are too far
	// apart, or differ among the renditions.
	anyCutHeader = "Weir-Any-Cut"
	// unlistedHeader, in a request, has the sender's handoverState.unlisted.
	unlistedHeader = "Weir-Unlisted"
	// unlistedMembersHeader has playlistEnd.members as a URL query.
	unlistedMembersHeader = "Weir-Unlisted-Members"
	// seenHeader has the sender's handoverState.seen. Unlike the number in continuityHeader, it is never that of a
	// playlist that has not appeared.
	seenHeader = "Weir-Seen"

	// gridInterval is that of hls.OpenSegment.
	gridInterval = 2 * time.Second
	// keyframeMargin allows for the difference between the arrival times of a keyframe at two edges.
	keyframeMargin = 200 * time.Millisecond
	// gridTolerance is how early a keyframe may seem to be, and still count as having ended a segment.
	gridTolerance = 50 * time.Millisecond
	// maxMemberDelay is how long after the keyframe of a ladder's video its other muxers have begun their next segments.
	maxMemberDelay = time.Second
	// partTTL is how long after a request for a part a stream counts as having low-latency players.
	partTTL = 3 * time.Second
	// takeoverTimeout is how long after the cutoff players may still be playing. Later, the next number is in
	// doubt: this edge may be returning from an outage, and not have heard of the others.
	takeoverTimeout = 8 * time.Second
)

// A position is the media sequence number and the first timestamp of a segment. The zero value is unknown.
type position struct {
	number int64
	start  time.Duration
}

func (p position) String() string { return fmt.Sprint(p.number, " ", p.start) }

func parsePosition(text string) position {
	first, second, _ := strings.Cut(text, " ")
	number := parseNumber(first)
	start, err := time.ParseDuration(second)
	if number == 0 || err != nil || start < 0 {
		return position{}
	}
	return position{number, start}
}

// A playlistEnd is the position of the first segment of which no player has media. The zero value is unknown.
type playlistEnd struct {
	position                  // of a ladder, with the highest number of its muxers
	hasParts bool             // see partsHeader
	members  map[string]int64 // the numbers of a ladder's muxers by name, as far as they are known
}

func parsePlaylistEnd(h http.Header) playlistEnd {
	e := playlistEnd{parsePosition(h.Get(unlistedHeader)), h.Get(partsHeader) != "", map[string]int64{}}
	members, _ := url.ParseQuery(h.Get(unlistedMembersHeader)) // an invalid entry is left out
	for name := range members {
		e.members[name] = parseNumber(members.Get(name))
	}
	return e
}

func (e playlistEnd) addTo(h http.Header) {
	h.Set(unlistedHeader, e.String())
	if e.hasParts {
		h.Set(partsHeader, "1")
	}
	members := url.Values{}
	for name, number := range e.members {
		members.Set(name, fmt.Sprint(number))
	}
	if len(members) > 0 {
		h.Set(unlistedMembersHeader, members.Encode())
	}
}

// nextNumber returns the PlaylistContinuity.Number of the playlist that ends there. That counts the open segment, even
// if no player has loaded its parts.
func (e playlistEnd) nextNumber() int64 {
	if e.hasParts {
		return e.number
	}
	return e.number + 1
}

// A listing is what the responses of a packaging edge have said about its playlist.
type listing struct {
	hasResponded bool
	seen         int64     // see handoverState
	start, due   time.Time // see hls.OpenSegment; zero if unknown
	open         position
	target, part time.Duration
	hasParts     bool               // see partsHeader
	cutsAnywhere bool               // see anyCutHeader
	members      map[string]listing // see openMembersHeader
	lead         int64              // how far the numbers of a ladder's other muxers seem to be ahead of that of open
}

func (l *listing) update(h http.Header, state hls.PlaylistContinuity, now time.Time) {
	*l = listing{hasResponded: true, seen: max(l.seen, state.Number), hasParts: h.Get(partsHeader) != "", lead: l.lead}
	l.target = max(time.Duration(state.Segment)*time.Second, gridInterval)
	l.part, l.cutsAnywhere = state.Part, h.Get(anyCutHeader) != ""
	if l.cutsAnywhere {
		l.target = gridInterval
	}
	l.parseOpen(h.Get(openHeader), now)
	if l.open.number > 0 && now.Sub(l.start) >= maxMemberDelay {
		l.lead = max(state.Number-1-l.open.number, 0)
	}
	members, _ := url.ParseQuery(h.Get(openMembersHeader)) // an invalid entry is left out
	if len(members) > 0 {
		l.members = map[string]listing{}
	}
	for name := range members {
		m := listing{target: l.target, part: l.part, hasParts: l.hasParts}
		if name == hls.AudioMember {
			m.target = gridInterval
		}
		m.parseOpen(members.Get(name), now)
		l.members[name] = m
	}
}

// parseOpen reads a result of formatOpen.
func (l *listing) parseOpen(text string, now time.Time) {
	first, rest, _ := strings.Cut(text, " ")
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

// formatOpen returns a value for openHeader.
func formatOpen(s hls.OpenSegment) string {
	age := func(t time.Time) time.Duration { return time.Since(t).Truncate(time.Millisecond) }
	return fmt.Sprint(age(s.OpenedAt), " ", age(s.DueAt), " ", position{s.Number, s.Start})
}

// endsAtSegment reports whether the media that players have had is known to end with a whole segment.
func (l listing) endsAtSegment() bool { return !l.start.IsZero() && !l.hasParts }

// end returns the cutoff for the edge's stand-in, and where its playlist ends. The edge has had frames until lastFrame.
// lastKey is zero without video.
func (l listing) end(lastFrame, lastKey time.Time) (cutoff time.Time, unlisted playlistEnd) {
	if l.start.IsZero() {
		return lastFrame, playlistEnd{}
	}
	if l.cutsAnywhere {
		lastKey = time.Time{}
	}
	cutoff = l.endOfSegments(lastFrame, lastKey)
	age := lastFrame.Sub(cutoff) - marginBefore(lastKey) // of the open segment, which at first has no part
	unlisted = playlistEnd{position: l.open, hasParts: l.hasParts && age >= l.part*3/4}
	if cutoff.After(l.start) {
		unlisted.number += max(1, int64(cutoff.Sub(l.start).Round(l.target)/l.target))
	}
	if unlisted.hasParts {
		cutoff = lastFrame
		unlisted.number++
	}
	if l.open.number == 0 {
		return cutoff, playlistEnd{}
	}
	unlisted.start += max(cutoff.Sub(l.start), 0)
	if l.members == nil {
		unlisted.number += l.lead
		return cutoff, unlisted
	}
	unlisted.members = l.endsOfMembers(lastFrame, lastKey)
	for _, number := range unlisted.members {
		unlisted.number = max(unlisted.number, number)
	}
	return cutoff, unlisted
}

// endsOfMembers returns playlistEnd.members. lastKey counts only for video whose segment has begun with that of l.
func (l listing) endsOfMembers(lastFrame, lastKey time.Time) map[string]int64 {
	numbers := map[string]int64{}
	for name, m := range l.members {
		key := lastKey
		if name == hls.AudioMember || m.start.Sub(l.start).Abs() > keyframeMargin {
			key = time.Time{}
		}
		_, end := m.end(lastFrame, key)
		numbers[name] = end.number
	}
	return numbers
}

// endOfSegments returns a time just before the first keyframe that the edge cannot have listed in a segment. It may
// have completed more segments since its last response.
func (l listing) endOfSegments(lastFrame, lastKey time.Time) time.Time {
	margin := marginBefore(lastKey)
	if lastKey.IsZero() { // a segment can start at any frame
		lastKey = lastFrame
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

// marginBefore returns keyframeMargin, or 0 without video.
func marginBefore(lastKey time.Time) time.Duration {
	if lastKey.IsZero() {
		return 0
	}
	return keyframeMargin
}

// stillOpen returns the number of the open segment, or 0 if the edge may have completed it; see end.
func (l listing) stillOpen(lastFrame, lastKey time.Time) int64 {
	if l.cutsAnywhere {
		lastKey = time.Time{}
	}
	if l.start.IsZero() || l.endOfSegments(lastFrame, lastKey).After(l.start) {
		return 0
	}
	return l.open.number
}

func parseSeen(h http.Header) int64 { return parseNumber(h.Get(seenHeader)) }

// parseNumber returns a media sequence number, or 0.
func parseNumber(text string) int64 {
	n, err := strconv.ParseUint(text, 10, 53) // far below an overflow of the media sequence
	if err != nil {
		return 0
	}
	return int64(n)
}

func isPart(name string) bool { return strings.Contains(name, "_part") }

func (o *feedOutput) hasPartPlayers() bool { return time.Since(o.lastPart.Load()) < partTTL }

// describeOpenSegment sets openHeader and those that accompany it. For a ladder, openHeader describes the first video
// rendition that delivers.
func (o *feedOutput) describeOpenSegment(h http.Header) {
	local := o.localBackend()
	if local == nil {
		return
	}
	if o.hasPartPlayers() {
		h.Set(partsHeader, "1")
	}
	members := url.Values{}
	var video []hls.OpenSegment
	for _, muxer := range local.muxers() {
		open := muxer.OpenSegment()
		if open.OpenedAt.IsZero() {
			continue
		}
		if muxer.Ladder() != nil {
			members.Set(muxer.Name(), formatOpen(open))
		}
		if muxer.Name() != hls.AudioMember {
			video = append(video, open)
		}
	}
	describeVideo(h, video)
	if len(members) > 0 {
		h.Set(openMembersHeader, members.Encode())
	}
}

// describeVideo sets openHeader and anyCutHeader, given the open segments of all muxers but a ladder's audio.
func describeVideo(h http.Header, all []hls.OpenSegment) {
	if len(all) == 0 {
		return
	}
	h.Set(openHeader, formatOpen(all[0]))
	for _, s := range all {
		if s.MayEndInGOP || (s.GOP-all[0].GOP).Abs() > keyframeMargin {
			h.Set(anyCutHeader, "1")
		}
	}
}

// peerListing returns that of the backend, which is empty unless it fetches from a peer.
func (o *feedOutput) peerListing() listing {
	if peer, ok := o.backend().(*peerSegmentProvider); ok {
		return peer.lastListing()
	}
	return listing{}
}

// noteArrival records that the output has been flushed. o.mu must be held.
func (o *feedOutput) noteArrival(now time.Time) {
	if o.feed.HasLostPeer() { // the frames are from its next source
		return
	}
	o.lastFlush = now
	if o.role.relays() {
		o.lastKey = o.member.Stage.Flow.Arrivals().Keyframe
	}
	if peer, ok := o.backend().(*peerSegmentProvider); ok {
		peer.playlists.setOff(o.spare != nil && o.spare.window != nil)
		peer.follow(now, o.lastKey)
	}
}

// hasServed reports whether the backend may have served a playlist.
func (o *feedOutput) hasServed() bool {
	local := o.localBackend()
	return o.peerListing().hasResponded || (local != nil && !isStarting(local))
}

// cutOffBackend keeps the successors of the backend from repeating its media. o.mu must be held.
func (o *feedOutput) cutOffBackend() {
	m := o.current.Load()
	if m == nil || (*m).continuity().Part == 0 {
		return
	}
	l := o.peerListing()
	if o.hasServed() || !o.hasWaitingPlayers(time.Now()) { // otherwise the cutoff of its predecessor holds
		cutoff, unlisted := l.end(o.lastFlush, o.lastKey)
		o.advanceCutoff(cutoff)
		o.unlisted = unlisted
	}
	if l.hasResponded {
		peer := (*m).(*peerSegmentProvider)
		peer.playlists.dropOutdated(l.stillOpen(o.lastFlush, o.lastKey))
		o.lastPeer.Store(peer)
	}
}

// relayedFile returns a media file that the previous packager has sent, while its players wait for the next, or nil.
func (o *feedOutput) relayedFile(name string) *hls.Response {
	pp := o.lastPeer.Load()
	if pp == nil || isPlaylist(name) {
		return nil
	}
	pp.mu.Lock()
	defer pp.mu.Unlock()
	if p := pp.responses[name+"?"]; p != nil && p.size() > 0 && p.res.Keeps > 0 {
		return p.res
	}
	return nil
}

// hasWaitingPlayers reports whether another packager has served the stream until just now. o.mu must be held.
func (o *feedOutput) hasWaitingPlayers(now time.Time) bool {
	return now.Sub(o.cutoff) < takeoverTimeout
}

// newLocalBackend returns a backend that continues the retired muxer if there is exactly one, or the copy of the spare
// if there is none. Otherwise it starts cold. o.mu must be held.
func (o *feedOutput) newLocalBackend(now time.Time) (localProvider, error) {
	opt, previous := o.cfg.muxerOptions(o.feed), o.takeRetired("", false)
	o.follows, o.followsBreaks = 0, 0
	standby, copied := o.takeSpare()
	isCopied := len(previous) == 0 && copied != nil && o.canContinue(copied)
	if isCopied {
		copied.EachDerived(o.cfg.converter.Inherit(o.feed.Path))
		o.keepFiles(copied) // for its DASH files
		state := continuityOf(copied)
		previous = []*hls.Muxer{copied}
		o.follows, o.followsBreaks = state.Number, state.Breaks
	}
	isContinued := len(previous) == 1 && o.canContinue(previous[0])
	if isContinued && standby != nil && canPromote(standby, previous[0]) {
		standby.promote(previous[0])
		o.cfg.Feeds.Metrics.CountPackagerChange(true)
		return standby, nil
	}
	if standby != nil {
		standby.close()
	}
	if !isContinued {
		return o.startCold(opt, previous, now)
	}
	var once sync.Once
	opt.Resumed = func(isSeamless bool) { once.Do(func() { o.cfg.Feeds.Metrics.CountPackagerChange(isSeamless) }) }
	return o.newLocalProvider(opt, previous[0])
}

// canContinue reports whether a window suits the feed, and has all that players have seen. o.mu must be held.
func (o *feedOutput) canContinue(window *hls.Muxer) bool {
	return ladder.Has(o.feed) == (window.Ladder() != nil) && continuityOf(window).Number >= o.seen
}

// startCold returns a backend with a new playlist, whose numbers follow those that players have seen and those of the
// given windows. o.mu must be held.
func (o *feedOutput) startCold(opt hls.Options, previous []*hls.Muxer, now time.Time) (localProvider, error) {
	state := o.continuity()
	for _, m := range previous {
		c := continuityOf(m)
		state.Number, state.Breaks = max(state.Number, c.Number), max(state.Breaks, c.Breaks)
		o.advanceCutoff(now)
	}
	state.Number = max(state.Number, o.seen)
	o.follows, o.followsBreaks = state.Number, state.Breaks
	// A packager that has withdrawn its claim is about to offer its window, which an early playlist would forestall.
	isWindowLost := len(previous) > 0 || o.feed.FailedRank() != 0
	opt.HasPlayers = isWindowLost && state.Part > 0 && o.hasWaitingPlayers(now)
	switch {
	case !opt.HasPlayers:
		// The Unix time is above the numbers of any other edge, because segments last longer than a second.
		state.Number = max(state.Number, now.Unix())
		o.follows = state.Number
	case len(previous) == 0 && o.unlisted.number >= state.Number-1:
		// hls.js places a playlist by its first number, and stalls at the hole that a jump leaves.
		state.Number, o.follows = o.unlisted.number, max(o.follows, o.unlisted.nextNumber())
		opt.MemberNumbers = o.unlisted.members
	default:
		o.unlisted = playlistEnd{}
	}
	if isWindowLost {
		o.cfg.Feeds.Metrics.CountPackagerChange(false)
	}
	opt.Terms = state
	return o.newLocalProvider(opt, nil)
}

// continueTimestamps makes a packager go on with the timestamps of the failed one, if they are known. o.mu must be
// held.
func (o *feedOutput) continueTimestamps(packager *mp4.Packager) {
	if o.unlisted.number > 0 {
		pts, arrived := o.member.Stage.Flow.LiveEdge()
		packager.Shift(o.unlisted.start - pts + arrived.Sub(o.cutoff))
	}
}

// WillOutrank implements live.TransferableOutput.
func (o *feedOutput) WillOutrank() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.role == roleStandIn
}

// isOutdated reports whether the players of a window can follow this edge's playlist, because they have had none of its
// numbers. o.mu must be held.
func (o *feedOutput) isOutdated(window *hls.Muxer) bool {
	local := o.localBackend()
	if local == nil || isStarting(local) || o.follows == 0 {
		return false
	}
	return window.Served() <= o.follows && continuityOf(window).Breaks <= o.followsBreaks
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

// isBehindPlayers reports whether players have had higher numbers than those of the local backend, from a packager
// whose window has not arrived. o.mu must be held.
func (o *feedOutput) isBehindPlayers(now time.Time) bool {
	isSettled := len(o.transfers) == 0 && now.After(o.successorUntil)
	return isSettled && max(o.continuity().Number, o.follows) < o.seen
}

// passSeen closes a backend that isBehindPlayers, so that the next one starts above them. o.mu must be held.
func (o *feedOutput) passSeen() {
	own := o.continuity()
	known, _ := o.continuities.Get(o.feed.StreamKey)
	o.replaceBackend()
	if known.Number > own.Number { // it has the discontinuity sequence of those players
		o.continuities.Add(o.feed.StreamKey, known)
	}
}
