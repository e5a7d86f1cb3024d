package hls

import (
	"bytes"
	"maps"
	"net/url"
	"sync"
	"time"

	"weir/splitter/internal/format/hls"
)

// A cold start begins after the last segment of the failed packager. A player that reloads once per segment has an even
// chance of not knowing that segment yet, and would lose it. An edge without a spare therefore fetches each segment as
// soon as it is complete, and after a failure serves its last playlist for one more reload.

// lastPlaylists holds a packager's last responses for the playlists that players poll. The zero value is ready to use.
type lastPlaylists struct {
	mu     sync.Mutex
	byName map[string]lastPlaylist
}

type lastPlaylist struct {
	*hls.Response
	open     int64     // the number of the segment that it does not list yet
	polledAt time.Time // by a player
}

// isPolled reports whether a request is a reload of a muxed playlist that does not block.
func isPolled(name string, query url.Values) bool {
	isMuxed := name == "/"+hls.StandardPlaylist || name == "/"+hls.LowLatencyPlaylist
	return isMuxed && !query.Has("_HLS_msn")
}

// poll records a player's request.
func (l *lastPlaylists) poll(name string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byName == nil {
		l.byName = map[string]lastPlaylist{}
	}
	p := l.byName[name]
	p.polledAt = now
	l.byName[name] = p
}

// update records a response, if players poll that playlist.
func (l *lastPlaylists) update(name string, a *hls.Response, open int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p, ok := l.byName[name]; ok {
		l.byName[name] = lastPlaylist{a, open, p.polledAt}
	}
}

// wanted returns the files to fetch, given the number of the open segment or 0: each playlist that players have polled
// since a time if it is outdated, and otherwise its last segment.
func (l *lastPlaylists) wanted(open int64, since time.Time) (names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, p := range l.byName {
		switch {
		case p.open == 0 || p.polledAt.Before(since):
			continue
		case p.open == open:
			names = append(names, lastSegmentOf(p.Pieces[0]))
		default:
			names = append(names, name)
		}
	}
	return names
}

// lastSegmentOf returns the name of the last segment in a media playlist.
func lastSegmentOf(playlist []byte) string {
	line := playlist[bytes.LastIndex(playlist, []byte("\n"+hls.Prefix))+1:]
	return "/" + string(line[:max(bytes.IndexAny(line, "?\n"), 0)])
}

// dropOutdated keeps only the playlists that end just before the given open segment, and none for 0. A player may have
// had a newer version of the others.
func (l *lastPlaylists) dropOutdated(open int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.byName, func(_ string, p lastPlaylist) bool { return p.open == 0 || p.open != open })
}

func (l *lastPlaylists) get(name string) *hls.Response {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byName[name].Response
}

// follow keeps the last playlists and their last segments current; see listing.end for the arguments.
func (pp *peerSegmentProvider) follow(lastFrame, lastKey time.Time) {
	l := pp.lastListing()
	for _, name := range pp.playlists.wanted(l.stillOpen(lastFrame, lastKey), lastFrame.Add(-2*l.target)) {
		pp.request(name, "", nil) // mostly cached
	}
}

// lastPlaylist returns the playlist of the failed packager for a request that began at the given time, or nil. A later
// request is from a player that has had it, and waits for the next.
func (o *feedOutput) lastPlaylist(name string, query url.Values, began time.Time) *hls.Response {
	pp := o.lastPeer.Load()
	if pp == nil || !isPolled(name, query) {
		return nil
	}
	if l := pp.lastListing(); began.After(l.start.Add(l.target)) {
		return nil
	}
	if o.feed.FailedRank() == 0 || o.hasServed() { // a player may have had the next packager's playlist
		return nil
	}
	return pp.playlists.get(name)
}
