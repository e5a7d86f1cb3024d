package hls

import (
	"context"
	"net/http"
	"net/url"
	"sync"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/web"
)

// A stream ends in two steps. When its source is lost, the open segments are completed. When the feed has ended, its
// last playlists and MPD are kept. Players get them, with an end, only if the stream cannot be opened again: a feed
// also ends when its tracks change, and the next one then continues its playlists.

// pauseDelay is how long a source may be away before the open segments are completed. A failover takes less.
const pauseDelay = time.Second

// SourceLost implements live.PausableOutput.
func (o *feedOutput) SourceLost() {
	delay := pauseDelay
	if o.feed.IsLeaving() && o.feed.IsTimeshifted() { // a successor may start cold, and not record the open segments
		delay = 0
	}
	time.AfterFunc(delay, func() {
		defer proxy.Recover(o.feed.Log, proxy.ScopePackager, o.Abort)
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.feed.State() == live.Away && time.Since(o.feed.Since()) >= delay {
			o.pause()
		}
	})
}

// EndSegment implements live.PausableOutput.
func (o *feedOutput) EndSegment(k live.StreamKey) (end time.Time) {
	defer proxy.Recover(o.feed.Log, proxy.ScopePackager, o.Abort)
	o.mu.Lock()
	defer o.mu.Unlock()
	var paused []*hls.Muxer
	if p := o.localLadder(); p != nil && !p.sealed {
		paused = p.packager.PauseVideo(k)
	} else if local := o.pause(); local != nil {
		paused = local.muxers()
	}
	for _, m := range paused {
		if at := endOfSegments(m); at.After(end) {
			end = at
		}
	}
	return end
}

// endOfSegments returns the date at which the complete segments of a muxer end, or the zero time.
func endOfSegments(m *hls.Muxer) time.Time {
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	all, _, _ := m.Segments(expired) // fails if there are none yet
	if len(all) == 0 {
		return time.Time{}
	}
	last := all[len(all)-1]
	return last.Zero.Add(last.Start + last.Lasts)
}

// pause completes the open segments of a local backend, and returns that, or else nil. o.mu must be held.
func (o *feedOutput) pause() localProvider {
	local := o.localBackend()
	if local == nil || local.isSealed() {
		return nil
	}
	local.pause()
	return local
}

// An endedStream has the last media playlists, MPD and segments of a feed.
type endedStream struct {
	respond    respondFunc
	continuity hls.PlaylistContinuity
	peer       *peerSegmentProvider // nil if this edge has packaged them
	end        time.Duration        // of their timestamps; 0 with a peer
}

// finish gives the recorder and the players the last frames of a feed that has ended.
func (o *feedOutput) finish() {
	defer proxy.Recover(o.feed.Log, proxy.ScopePackager, nil)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.isInUse() {
		o.pause()
	}
	if o.players.count() > 0 {
		o.ended = o.newEndedStream()
	}
}

// keepEnded keeps the endedStream, if there is one, for as long as players may use their last playlist.
func (o *feedOutput) keepEnded() {
	if o.ended == nil {
		o.cfg.watched.CompareAndDelete(o.feed.StreamKey, o)
		return
	}
	o.ended.respond = o.cfg.ts.around(o.feed, o.ended.respond)
	time.AfterFunc(o.cfg.windowTTL(time.Duration(o.ended.continuity.Segment)*time.Second), func() {
		o.cfg.watched.CompareAndDelete(o.feed.StreamKey, o)
		if peer := o.ended.peer; peer != nil {
			peer.close()
			peer.requests.Wait()
		}
	})
}

// newEndedStream returns nil if the backend has no playlist. o.mu must be held.
func (o *feedOutput) newEndedStream() *endedStream {
	state := o.continuity()
	if m := o.current.Load(); m != nil && (*m).edge() != "" {
		peer := o.newPeerBackend((*m).edge(), state).(*peerSegmentProvider)
		peer.requests = &sync.WaitGroup{} // they outlive the output
		peer.isEnded = true
		return &endedStream{respond: peer.respond, continuity: state, peer: peer}
	}
	if local := o.pause(); local != nil {
		if window := local.seal(); window != nil {
			return &endedStream{finalFiles(window, local.finalMPD(), o.feed.OriginQuery()), state, nil, window.End()}
		}
	}
	return nil
}

// watch registers the output as that of its stream. If players remain from a feed that has ended, it notes where their
// timestamps go on: VLC and mpv stop if those go back. o.mu must be held.
func (o *feedOutput) watch() {
	found, _ := o.cfg.watched.Swap(o.feed.StreamKey, o)
	if previous, ok := found.(*feedOutput); ok && previous.ctx.Err() != nil && previous.ended != nil {
		o.startAt = previous.ended.end
	}
}

// endedStream returns that of the stream that v requests and may play, or nil. It waits for an output that is closing.
func (s *server) endedStream(ctx context.Context, v *proxy.Viewer) *endedStream {
	found, ok := s.watched.Load(s.Feeds.KeyFor(v, web.KeyOf(v)))
	if !ok {
		return nil
	}
	o := found.(*feedOutput)
	if o.feed.State() != live.Ended || !proxy.Wait(ctx, o.ctx.Done()) || o.feed.CheckViewer(ctx, v) != nil {
		return nil
	}
	return o.ended
}

// finalFiles serves the files of a sealed window. Ended playlists ignore delivery directives (rfc8216bis §6.2.5.2).
func finalFiles(window *hls.Muxer, mpd manifestFunc, query string) respondFunc {
	files := filesOf(window, query)
	return func(ctx context.Context, name string, _ url.Values) (*hls.Response, error) {
		if name == manifestName {
			return mpd(ctx)
		}
		if isPlaylist(name) {
			return window.FinalPlaylist(ctx, name[1:])
		}
		return files.get(ctx, name, nil)
	}
}

// isSourceGone reports whether a feed could not be opened because of its source, and not because of a limit.
func isSourceGone(r *http.Request, err error) bool {
	switch proxy.Refused(err).Reason {
	case proxy.NotFound, proxy.NoOrigin, proxy.NotLive, proxy.OriginDown, proxy.OriginSlow, proxy.OriginBad:
		return true
	case proxy.PeerChain: // this edge is still looking for the source, but the requesting edge may have done so
		return r.Header.Get(endedHeader) != ""
	}
	return false
}

// serveEnded serves a file of an endedStream, and reports whether there is one. New HLS players get none.
func (s *server) serveEnded(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	e := s.endedStream(r.Context(), v)
	if e == nil || isMultivariant(v.Route.Suffix) {
		return false
	}
	if v.Peer && e.peer != nil { // two edges must not ask each other
		return false
	}
	a, err := e.respond(r.Context(), v.Route.Suffix, nil)
	if err != nil {
		return false
	}
	a = asRequested(a, v.Route.Suffix, r)
	ticket := s.Router.Admit(w, r)
	if ticket == nil {
		return true
	}
	defer ticket.Close()
	if v.Peer {
		w.Header().Set(continuityHeader, e.continuity.String())
	}
	if query := s.playerQuery(v, s.Feeds.KeyFor(v, web.KeyOf(v)), v.Route.Suffix); query != "" {
		a = withQuery(a, v.Route.Suffix, query)
	}
	n := writeResponse(w, r, encodedResponse{Response: *a})
	ticket.Sent(n)
	s.Feeds.Counters(v.Route.Stream).Sent(n)
	return true
}
