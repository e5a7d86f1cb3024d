package splitter

import (
	"time"

	"weir/splitter/internal/live"
)

// SetOrphanGrace is for tests that cannot wait. It holds for who gives a word from here on.
func (s *Splitter) SetOrphanTimeout(d time.Duration) { s.servers.RTSP.Sessions.SetOrphanTimeout(d) }

// SetOriginPatience is for tests on machines that are slower than an origin may be. It comes before the first request.
func (s *Splitter) SetFileTimeout(d time.Duration) { s.env.Router.FileTimeout = d }

// SetEdgePatience is for tests on machines that are slower than another edge may be. It comes before the first request.
func (s *Splitter) SetPeerTimeout(d time.Duration) { s.puller.PeerTimeout = d }

// SetJoinTime is for tests on machines where viewers are slow to join what they have asked about. It comes before the first request.
func (s *Splitter) SetJoinGrace(d time.Duration) { s.env.Feeds.JoinGrace = d }

// SetDecoderPatience is for tests on machines that are slower than a decoder may be. It comes before the first request.
func (s *Splitter) SetDecoderTimeout(d time.Duration) { s.env.Decoder.Patience = d }

// Orphans is how many sessions have lost their connection.
func (s *Splitter) Orphans() int { return s.servers.RTSP.Sessions.Orphans() }

// TakenApart reports whether a feed is a transport stream whose pictures and sound somebody wants apart.
func (s *Splitter) IsDemuxing(path string) bool {
	return s.env.Feeds.Active(live.Key{Path: path}).IsDemuxing()
}

// SetDrainTimeout sets how long an ended feed waits for its RTSP viewers. Call it before the first request.
func (s *Splitter) SetDrainTimeout(d time.Duration) { s.servers.RTSP.DrainTimeout = d }

// SetHandoverTimeout sets how long a recording's origin connection is kept for the next mode. Call it before the first
// request.
func (s *Splitter) SetHandoverTimeout(d time.Duration) { s.env.Feeds.HandoverTimeout = d }
