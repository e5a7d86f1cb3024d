package splitter

import "time"

// SetOrphanGrace is for tests that cannot wait. It holds for who gives a word from here on.
func (s *Splitter) SetOrphanGrace(d time.Duration) { s.rtsp.SetOrphanTimeout(d) }

// SetOriginPatience is for tests on machines that are slower than an origin may be. It comes before the first request.
func (s *Splitter) SetOriginPatience(d time.Duration) { s.nextFiles.patience = d }

// SetEdgePatience is for tests on machines that are slower than another edge may be. It comes before the first request.
func (s *Splitter) SetEdgePatience(d time.Duration) { s.edgeTime = d }

// SetJoinTime is for tests on machines where viewers are slow to join what they have asked about. It comes before the first request.
func (s *Splitter) SetJoinTime(d time.Duration) { s.joinTime = d }

// SetDecoderPatience is for tests on machines that are slower than a decoder may be. It comes before the first request.
func (s *Splitter) SetDecoderPatience(d time.Duration) { s.decoder.Patience = d }

// Orphans is how many sessions have lost their connection.
func (s *Splitter) Orphans() int { return s.rtsp.Orphans() }

// TakenApart reports whether a feed is a transport stream whose pictures and sound somebody wants apart.
func (s *Splitter) TakenApart(path string) bool {
	s.mu.Lock()
	f := s.feeds[name{path: path}]
	s.mu.Unlock()
	f.apart.mu.Lock()
	defer f.apart.mu.Unlock()
	return f.apart.demux != nil
}
