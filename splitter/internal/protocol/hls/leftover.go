package hls

import (
	"bytes"
	"net/url"
	"time"

	"weir/splitter/internal/format/hls"
)

// A stand-in's playlist begins after the last segment of the failed packager. A player that reloads its playlist once
// per segment has an even chance of not knowing that segment yet. It would lose it, and hls.js would misplace the new
// playlist. An edge therefore goes on serving what it last got from that packager, for as long as a reload takes.

const (
	standardName   = "/" + hls.StandardPlaylist
	lowLatencyName = "/" + hls.LowLatencyPlaylist // players that load no parts get it too, from index.m3u8
)

// isFollowed reports whether the named file is a playlist that can become part of a leftover.
func isFollowed(name string) bool { return name == standardName || name == lowLatencyName }

// A lastPlaylist is a peer's last response for a playlist.
type lastPlaylist struct {
	*hls.Response
	end int64 // the number of the segment that it does not list yet, or 0 if that is unknown
}

// A leftover is what a closed peerSegmentProvider still has.
type leftover struct {
	peer      *peerSegmentProvider
	playlists map[string]*hls.Response // by name; only if the peer cannot have had one with more segments
	until     time.Time                // later requests do not get a playlist
}

// follow reloads the playlists as soon as the peer's open segment is complete, so that the leftover has the last ones,
// however rarely players reload. lastKey is zero without video.
func (pp *peerSegmentProvider) follow(lastFrame, lastKey time.Time) {
	for _, name := range [...]string{standardName, lowLatencyName} {
		pp.mu.Lock()
		l := pp.listing
		end := pp.playlists[name].end
		isWanted := pp.hasSegmentPlayers()
		pp.mu.Unlock()
		isKnown := end > 0 && l.open.number > 0
		if isWanted && isKnown && l.stillOpen(lastFrame, lastKey).number != end {
			pp.request(name, "", nil) // at most once per playlistTTL
		}
	}
}

// hasSegmentPlayers reports whether this edge's players may load whole segments. Low-latency players do so only when
// they start. pp.mu must be held.
func (pp *peerSegmentProvider) hasSegmentPlayers() bool {
	target := time.Duration(pp.state.Segment) * time.Second
	return !pp.listing.hasParts || time.Since(pp.lastSegment.Load()) < 2*target
}

// notePlaylist keeps a playlist. If that has advanced, it fetches its last segment, which players are about to request.
func (pp *peerSegmentProvider) notePlaylist(name string, p lastPlaylist) {
	pp.mu.Lock()
	isWanted := p.end == pp.playlists[name].end+1 && pp.hasSegmentPlayers()
	pp.playlists[name] = p
	pp.mu.Unlock()
	text := p.Pieces[0]
	line := text[bytes.LastIndex(text, []byte("\n"+hls.Prefix))+1:]
	if end := bytes.IndexAny(line, "?\n"); isWanted && end > 0 && bytes.HasPrefix(line, []byte(hls.Prefix)) {
		pp.request("/"+string(line[:end]), "", nil)
	}
}

// keepLeftover is called after cutOffBackend has closed the listing of a peer. o.mu must be held.
func (o *feedOutput) keepLeftover(peer *peerSegmentProvider) {
	peer.mu.Lock()
	defer peer.mu.Unlock()
	until := peer.listing.start.Add(time.Duration(peer.state.Segment) * time.Second)
	l := &leftover{peer: peer, playlists: map[string]*hls.Response{}, until: until}
	open := peer.listing.stillOpen(o.lastFlush, o.lastKey)
	for name, p := range peer.playlists {
		if p.end > 0 && p.end == open.number {
			l.playlists[name] = p.Response
		}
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
	case l.playlists[name] == nil || query.Has("_HLS_msn") || !began.Before(l.until):
		return nil
	}
	m := o.current.Load()
	if (m != nil && hasPlaylist(*m)) || !o.isStillFailed(l.peer) { // the player may have had a newer one
		return nil
	}
	return l.playlists[name]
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
