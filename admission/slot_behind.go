package admission

import (
	"cmp"
	"fmt"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/alert"
)

const (
	// A viewer is behind once it has lagged twice, at least behindDelay apart, so that one hiccup does not count. That
	// ends behindTTL after its last lag.
	behindDelay = 4 * time.Second
	behindTTL   = 30 * time.Second
	// Fewer than minBehind viewers may all have slow links of their own.
	minBehind = 10
	// usualSegmentDuration stands in for that of a segment whose manifest is unknown.
	usualSegmentDuration = 6 * time.Second
)

// A lagPeriod spans the recent times at which a viewer has received media more slowly than it plays.
type lagPeriod struct{ first, last time.Time }

func (l *lagPeriod) extend(now time.Time) {
	if now.Sub(l.last) > behindTTL {
		l.first = now
	}
	l.last = now
}

func (l *lagPeriod) isBehind(now time.Time) bool {
	return now.Sub(l.last) <= behindTTL && l.last.Sub(l.first) >= behindDelay
}

// RecordLag implements proxy.Ticket. It takes no lock, since fan-out workers call it.
func (v *viewerSlot) RecordLag() { v.hasLagged.Store(true) }

// A playbackClock follows the segments that a viewer receives. Socket buffers hide much of a transfer's time, so writes
// that block only show that the link is involved, and the clock shows whether the viewer keeps up.
type playbackClock struct {
	end        time.Time // when the segments so far have been played
	hasBlocked bool      // since the last late segment
}

// add counts a segment, and reports whether the link has made it late.
func (c *playbackClock) add(now time.Time, duration, sendTime time.Duration) (lags bool) {
	c.hasBlocked = c.hasBlocked || sendTime > duration/4
	if now.Sub(c.end) > duration {
		lags = c.hasBlocked && !c.end.IsZero()
		*c = playbackClock{end: now}
	}
	c.end = c.end.Add(duration)
	return lags || sendTime > max(duration, time.Second)
}

// RecordSendTime records how long the writes of a response to v have blocked.
func (g *Gate) RecordSendTime(v *proxy.Viewer, d time.Duration) {
	id := g.identify(v)
	isSegment := id.segment > 0 || (!id.download && !id.playlist)
	if !isSegment {
		return
	}
	g.slots.mu.Lock()
	defer g.slots.mu.Unlock()
	p := g.slots.http[id.key]
	if p != nil && p.clock.add(time.Now(), cmp.Or(id.segment, usualSegmentDuration), d) {
		p.RecordLag()
	}
}

// Alerts returns the alerts of admission control.
func (g *Gate) Alerts() []alert.Alert {
	return append(g.alertsOfLag(), g.policy().credentials.Alerts()...)
}

// alertsOfLag returns an alert while most of many viewers are behind.
func (g *Gate) alertsOfLag() []alert.Alert {
	behind, all := g.slots.countBehind(time.Now())
	if behind < minBehind || 2*behind <= all {
		return nil
	}
	return []alert.Alert{{
		Kind: alert.ViewersBehind, NeedsLog: true,
		Message: "most viewers fall behind, so the edge's link may be full; set -admission.bandwidth below its rate",
		Error:   fmt.Sprintf("%d of %d viewers receive media more slowly than it plays", behind, all),
	}}
}

// countBehind returns how many viewers of streams are behind, and how many there are.
func (st *viewerSlotTable) countBehind(now time.Time) (behind, all int) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, p := range st.slots {
		switch {
		case p.lag.isBehind(now):
			behind++
			all++
		case !p.download && !p.isPublisher():
			all++
		}
	}
	return behind, all
}
