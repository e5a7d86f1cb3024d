package pull

import (
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/live"
)

// A track that appears in mid-stream ends the connection, and then the feed, whose SDP cannot change. It would be late
// on the next connection too, so the Puller remembers the new tracks until a connection has been made with them.
const (
	maxChangedStreams = 1024
	// lateTrackTimeout is how long such a track may take to start. It is generous, because giving up too early would
	// restart the feed over and over.
	lateTrackTimeout = time.Minute
)

// noteChangedTracks remembers the tracks of a source that has ended because they changed.
func (s *upstreamSession) noteChangedTracks() {
	if now := s.source.Description(); !sdp.Compatible(s.sdp, now, false) {
		s.sup.changedTracks.Add(s.sup.feed.StreamKey, now)
	}
}

// expectedTracks returns the tracks that the next connection should have.
func (p *reconnectSupervisor) expectedTracks() live.ExpectedTracks {
	if changed, ok := p.changedTracks.Get(p.feed.StreamKey); ok {
		return live.ExpectedTracks{SDP: changed, Timeout: lateTrackTimeout}
	}
	return p.feed.ExpectedTracks()
}
