package publish

import (
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// maxKeyframeInterval is the longest keyframe interval that is not warned of: the 4 s that the large platforms allow,
// and a margin for jitter. OBS sends a keyframe every 250 frames unless it is configured otherwise.
const maxKeyframeInterval = 4500 * time.Millisecond

// A monitor watches a running publisher from a timer, and announces it to the selectors of all edges.
type monitor struct {
	*session
	input *live.Feed

	mu        sync.Mutex
	timer     *time.Timer // nil once it is closed
	withdraw  func()      // its announcement; may be nil
	hasWarned bool
}

// startMonitor returns a running monitor, which must be closed.
func startMonitor(s *session, input *live.Feed) *monitor {
	m := &monitor{session: s, input: input}
	input.Progress.Delivering(originName(s.role))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.announce()
	m.timer = time.AfterFunc(checkInterval, m.check)
	return m
}

func (m *monitor) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.timer.Stop()
	m.timer = nil
	if m.withdraw == nil {
		return
	}
	if m.hasEnded() {
		time.AfterFunc(endTTL, m.hub.directory.Announce(m.input.EndKey(), 0))
	}
	m.withdraw()
}

// announce replaces the publisher's offer with its current one.
func (m *monitor) announce() {
	m.hub.wakeSelector(m.path)
	if m.hub.directory == nil || m.forwarder != nil {
		return
	}
	previous := m.withdraw
	m.withdraw = m.hub.directory.Announce(announcementKey(m.path, m.role), m.offer().rank())
	if previous != nil {
		previous()
	}
}

// check runs every checkInterval, and when the publisher would count as stalled.
func (m *monitor) check() {
	defer proxy.Recover(m.log, proxy.ScopeSource, m.stop)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.timer == nil {
		return
	}
	now := time.Now()
	d := m.delivery(now)
	m.input.ObserveMedia(d.Any, d.Video)
	m.checkStability(d, now)
	m.checkKeyframes(d.keyframeInterval)
	if m.forwarder != nil {
		m.forwarder.check(m.session, d)
	}
	timeout := max(m.hub.cfg.ReconnectTimeout, m.hub.cfg.Timeout)
	if !d.isDelivering(now) && min(now.Sub(d.Any), now.Sub(m.since)) > timeout {
		m.stop(fmt.Errorf("after %v: %w", timeout, live.ErrNoMedia))
	}
	m.timer.Reset(d.untilCheck(now))
}

// checkStability makes the publisher stable once it has delivered for Config.FailbackDelay, and unstable at a stall.
func (m *monitor) checkStability(d delivery, now time.Time) {
	isStable := m.isStable.Load()
	switch {
	case d.last.IsZero():
	case !d.isDelivering(now):
		isStable = false
	case live.IsStable(d.since, now, m.hub.cfg.FailbackDelay):
		isStable = true
	}
	if m.isStable.Swap(isStable) != isStable {
		m.announce()
	}
}

// checkKeyframes warns once if the keyframe interval is too long. An encoder cannot be asked for a keyframe.
func (m *monitor) checkKeyframes(interval time.Duration) {
	if interval > maxKeyframeInterval && !m.hasWarned {
		m.hasWarned = true
		m.log.Warn("the keyframe interval is long, which delays HLS and makes viewers slow to start and to recover; "+
			"set it to 2 s or less in the encoder", zap.Duration("interval", interval.Round(100*time.Millisecond)))
	}
}
