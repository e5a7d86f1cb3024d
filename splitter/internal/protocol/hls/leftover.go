package hls

import (
	"bytes"
	"net/url"
	"time"

	"weir/splitter/hls"
)

// A stand-in's playlist begins after the last segment of the failed packager. A player that reloads its playlist once
// per segment has an even chance of not knowing that segment yet. It would lose it, and hls.js would misplace the new
// playlist. An edge therefore goes on serving what it last got from that packager, for as long as a reload takes.

const standardName = "/" + hls.StandardPlaylist

// A leftover is what a closed peerSegmentProvider still has.
type leftover struct {
	peer     *peerSegmentProvider
	playlist *hls.Response // nil unless the peer cannot have had a newer one
	until    time.Time     // later requests do not get the playlist
}

// follow reloads the playlist as soon as the peer's open segment is complete, so that the leftover is the last one,
// however rarely players reload. lastKey is zero without video.
func (pp *peerSegmentProvider) follow(lastFrame, lastKey time.Time) {
	pp.mu.Lock()
	l, end := pp.listing, pp.playlistEnd
	pp.mu.Unlock()
	isFollowed := end > 0 && l.open.number > 0
	if isFollowed && l.unlisted(lastFrame, lastKey).number != end {
		pp.request(standardName, "", nil) // at most once per playlistTTL
	}
}

// notePlaylist keeps a playlist that ends before the given segment. If that has advanced, it fetches its last segment,
// which players are about to request.
func (pp *peerSegmentProvider) notePlaylist(a *hls.Response, end int64) {
	pp.mu.Lock()
	hasAdvanced := end == pp.playlistEnd+1
	pp.playlist, pp.playlistEnd = a, end
	pp.mu.Unlock()
	text := bytes.TrimSpace(a.Pieces[0])
	uri, _, _ := bytes.Cut(text[bytes.LastIndexByte(text, '\n')+1:], []byte("?"))
	if hasAdvanced && bytes.HasPrefix(uri, []byte(hls.Prefix)) {
		pp.request("/"+string(uri), "", nil)
	}
}

// keepLeftover is called after cutOffBackend has closed the listing of a peer. o.mu must be held.
func (o *feedOutput) keepLeftover(peer *peerSegmentProvider) {
	peer.mu.Lock()
	defer peer.mu.Unlock()
	l := &leftover{peer: peer, until: peer.listing.start.Add(time.Duration(peer.state.Segment) * time.Second)}
	if o.unlisted.number > 0 && o.unlisted.number == peer.playlistEnd {
		l.playlist = peer.playlist
	}
	o.leftover.Store(l)
}

// leftoverFile returns the leftover for a request that began at the given time, or nil.
func (o *feedOutput) leftoverFile(name string, query url.Values, began time.Time) *hls.Response {
	l := o.leftover.Load()
	switch {
	case l == nil:
		return nil
	case !isPlaylist(name):
		return l.peer.cachedFile(name)
	case name != standardName || query.Has("_HLS_msn") || !began.Before(l.until):
		return nil
	}
	m := o.current.Load()
	if (m != nil && hasPlaylist(*m)) || !o.isStillFailed(l.peer) { // the player may have had a newer one
		return nil
	}
	return l.playlist
}

// isStillFailed reports whether a packager has failed, and no stand-in is known to have taken its place. The old
// process of an upgrade sees no claims, and knows only how its last request has ended.
func (o *feedOutput) isStillFailed(peer *peerSegmentProvider) bool {
	if o.feed.IsLeaving() {
		return peer.isUnreachable.Load()
	}
	return o.feed.FailedRank() != 0
}

// cachedFile returns a media file that the peer has sent, or nil.
func (pp *peerSegmentProvider) cachedFile(name string) *hls.Response {
	pp.mu.Lock()
	defer pp.mu.Unlock()
	if p := pp.responses[name+"?"]; p != nil && p.isDone() && p.err == nil && p.res.Keeps > 0 {
		return p.res
	}
	return nil
}

// hasPlaylist reports whether a backend may have served a playlist.
func hasPlaylist(m segmentProvider) bool {
	if peer, ok := m.(*peerSegmentProvider); ok {
		return peer.lastListing().hasResponded
	}
	return !isStarting(m)
}

// expireLeftover frees the leftover once no player waits for the next packager. o.mu must be held.
func (o *feedOutput) expireLeftover(now time.Time) {
	if !o.hasWaitingPlayers(now) {
		o.leftover.Store(nil)
	}
}
