package pull

import (
	"go.uber.org/zap"

	"weir/proxy"
)

// maxRefusals is how many moves in a row must fail before a source counts as refusing a second session.
const maxRefusals = 3

// isExclusive reports whether a planned move must not open a second session beside the one on a link; see
// live.Registry.ReleaseExclusive. It is safe for concurrent use.
func (p *reconnectSupervisor) isExclusive(l *proxy.Link) bool {
	isConfigured := l.IsExclusive != nil && l.IsExclusive()
	isLearned := p.feed.HasExclusiveSource() || p.accounts.isExclusive(l.Origin)
	return usesUplink(l) && (isConfigured || isLearned)
}

// beginAttempt reports whether old has delivered media since the previous attempt to move began.
func (m *moveState) beginAttempt(old *upstreamSession) (isOldPlaying bool) {
	previous := m.lastMedia
	m.lastMedia, _ = old.lastDelivery()
	return m.lastMedia.After(previous)
}

// noteOverlap learns from an attempt to take a pull over from another edge or process. next is nil if that has failed.
// If old was not playing, the source is down, and a failure says nothing about its sessions.
func (p *reconnectSupervisor) noteOverlap(old, next *upstreamSession, isOldPlaying bool) {
	if isOldPlaying && next == nil {
		p.move.refusals++
	}
	isDropped := next != nil && next.hasDisplacedOld()
	if (isDropped || p.move.refusals >= maxRefusals) && !p.feed.HasExclusiveSource() {
		p.feed.MarkExclusive()
		p.feed.Log.Info("the source seems to allow only one session; drains and upgrades will close it first",
			zap.Bool("dropped", isDropped))
	}
	if old.isOldProcess() && p.feed.HasExclusiveSource() {
		old.isOutdated = false // the feed reconnects when that process exits
	}
}

// hasDisplacedOld reports whether the source has ended the session that s has replaced. If the source is known to be
// exclusive, or has a limit, that session may have been released instead.
func (s *upstreamSession) hasDisplacedOld() bool {
	isSession := usesUplink(s.link) && s.link.Dialed()
	mayBeReleased := s.link.HasLimit || s.sup.isExclusive(s.link)
	return isSession && !mayBeReleased && s.standby.hasOldStopped
}
