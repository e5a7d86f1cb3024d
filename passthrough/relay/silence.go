package relay

import (
	"slices"
	"time"

	"weir/proxy"
)

// listen looks, now and then, whether an origin that plays has gone silent, or wants
// its sessions to go elsewhere; if so it wakes up the leg's goroutine.
func (uc *upstreamConn) checkHandover(now time.Time) {
	if now.Before(uc.nextStallCheck.Load()) || !uc.isStalled(now) && !uc.isDraining() {
		return
	}
	if uc.viewer.isBackpressured() || !slices.ContainsFunc(uc.listSessions(), func(s *session) bool { return s.playing.Load() }) {
		return
	}
	uc.nextStallCheck.Store(now.Add(stallRecheckDelay))
	uc.reader.interrupt()
}

// sentAway reports whether the origin drains, and it is this leg's turn.
func (uc *upstreamConn) isDraining() bool {
	select {
	case <-uc.link.Leave:
		return true
	default:
		return false
	}
}

// silent reports whether media that should come has not for long, or for some time from
// an origin that is believed to be dead.
func (uc *upstreamConn) isStalled(now time.Time) bool {
	d, limit, gone := uc.stall.Silence(now)
	return d > limit || d > gone && proxy.OriginsOf(uc.relay.Env.Upstream).Gone(uc.link.Origin)
}

// respite is how long the next origin is left alone though it be silent, where the
// present one is left for that.
func (uc *upstreamConn) stallGrace() time.Duration {
	if d, _ := uc.stall.Plays(); d >= minStablePlay {
		return 0
	}
	return min(max(minStallGrace, 2*uc.handover.backoff), maxSearchDelay)
}
