package passthrough

import (
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/monitor/stream"
)

const (
	measureInterval = time.Second
	// A viewer whose socket has blocked a write for minBlockTime delays its own session, which then says nothing about
	// the stream for blockTTL.
	minBlockTime = 20 * time.Millisecond
	blockTTL     = 30 * time.Second
)

// measure passes the last sample of a live session's first track to its meter. A viewer whose socket has
// blocked for most of the time since the previous sample is falling behind.
func (t *track) measure(uc *upstreamConn, isResumed bool) {
	s, isLive := t.session, !uc.currentSDP().IsVOD()
	blockTime := time.Duration(t.conn.blockTime.Load())
	if isLive && blockTime-t.blockTime > t.last.at.Sub(t.measuredAt)/4*3 {
		s.usage.ticket.RecordLag()
	}
	t.measuredAt, t.blockTime = t.last.at, blockTime
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !isLive, len(s.tracks) == 0, s.tracks[0] != t, t.index < 0, t.media.ClockRate <= 0:
	case isResumed, time.Since(t.conn.lastSlowWrite.Load()) < blockTTL:
		s.meter = stream.Meter{}
	default:
		s.meter.Observe(stream.Arrival{
			Position: rtp.Duration(t.last.ticks, t.media.ClockRate), At: t.last.at,
			Packets: t.sequence.Packets, Lost: t.sequence.Lost,
		})
	}
}

// Receptions returns how the media of the live sessions arrives, by path. The oldest measured session stands for its
// stream.
func (r *Relay) Receptions() map[string]stream.Reception {
	all, starts := map[string]stream.Reception{}, map[string]time.Time{}
	for _, s := range r.listSessions() {
		s.mu.Lock()
		path, got := s.conn.rc.Viewer.Path, s.meter.Reception()
		s.mu.Unlock()
		isOldest := starts[path].IsZero() || s.usage.start.Before(starts[path])
		if isOldest && got.Speed > 0 {
			all[path], starts[path] = got, s.usage.start
		}
	}
	return all
}
