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
	isOff  bool
}

type lastPlaylist struct {
	*hls.Response
	open     int64     // the number of the segment that it does not list yet
	listedAt time.Time // the first response that has ended there
	polledAt time.Time // by a player
}

// isPolled reports whether a request is a reload of a muxed playlist that does not block.
func isPolled(name string, query url.Values) bool {
	isMuxed := name == "/"+hls.StandardPlaylist || name == "/"+hls.LowLatencyPlaylist
	return isMuxed && !query.Has("_HLS_msn")
}

// setOff stops or resumes the recording of playlists.
func (l *lastPlaylists) setOff(isOff bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isOff = isOff
	if isOff {
		clear(l.byName)
	}
}

// poll records a player's request.
func (l *lastPlaylists) poll(name string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isOff {
		return
	}
	if l.byName == nil {
		l.byName = map[string]lastPlaylist{}
	}
	p := l.byName[name]
	p.polledAt = now
	l.byName[name] = p
}

// update records a response, if players poll that playlist. It reports whether the response lists a new segment.
func (l *lastPlaylists) update(name string, a *hls.Response, open int64) (hasAdvanced bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p, ok := l.byName[name]
	if !ok {
		return false
	}
	hasAdvanced = p.open != 0 && open > p.open
	if p.open != open {
		p.open, p.listedAt = open, time.Now()
	}
	p.Response = a
	l.byName[name] = p
	return hasAdvanced
}

// outdated returns the playlists that do not end just before the given open segment, which is 0 if it is unknown. It
// forgets those that no player has polled since a time.
func (l *lastPlaylists) outdated(open int64, since time.Time) (names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, p := range l.byName {
		if p.polledAt.Before(since) {
			delete(l.byName, name)
		} else if p.open != 0 && p.open != open {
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

// dropOutdated keeps only the playlists that end just before the given open segment. A player may have had a newer
// version of the others.
func (l *lastPlaylists) dropOutdated(open int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.byName, func(_ string, p lastPlaylist) bool { return p.open == 0 || p.open != open })
}

func (l *lastPlaylists) get(name string) lastPlaylist {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byName[name]
}

// follow reloads the last playlists once the open segment may be complete; see listing.end for the arguments.
func (pp *peerSegmentProvider) follow(lastFrame, lastKey time.Time) {
	l := pp.lastListing()
	polledSince := lastFrame.Add(-2 * max(l.target, gridInterval))
	for _, name := range pp.playlists.outdated(l.stillOpen(lastFrame, lastKey), polledSince) {
		pp.request(name, "", nil) // at most once per playlistTTL
	}
}

// lastPlaylist returns the playlist of the failed packager for a request that began at the given time, or nil. A later
// request is from a player that has had it, and waits for the next.
func (o *feedOutput) lastPlaylist(name string, query url.Values, began time.Time) *hls.Response {
	pp := o.lastPeer.Load()
	if pp == nil || !isPolled(name, query) {
		return nil
	}
	p := pp.playlists.get(name)
	if began.After(p.listedAt.Add(pp.lastListing().target)) {
		return nil
	}
	if o.feed.FailedRank() == 0 || o.hasServed() { // a player may have had the next packager's playlist
		return nil
	}
	return p.Response
}
