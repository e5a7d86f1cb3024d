package publish

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
)

const (
	// maxKeyframeInterval is the longest keyframe interval that is not warned of: the 4 s that the large platforms
	// allow, and a margin for jitter. OBS sends a keyframe every 250 frames unless it is configured otherwise.
	maxKeyframeInterval = 4500 * time.Millisecond
	// keyframeTimeout is when the warning is given without waiting for the next keyframe. A flow drops its GOP cache
	// then.
	keyframeTimeout = 10 * time.Second
)

// A monitor watches a running publisher, and announces it to the other edges.
type monitor struct {
	*session
	input *live.Feed

	activity     activity
	lastKeyframe time.Time
	hasWarned    bool
}

// run returns when the session has ended.
func (m *monitor) run() {
	withdraw := m.announce()
	defer func() { withdraw() }()
	m.input.Progress.Delivering(originName(m.role))
	for proxy.Sleep(m.running, pollInterval) {
		if live.IsBuffering(m.source) {
			m.input.IsBuffering.Store(true)
			continue
		}
		wasStable := m.isStable.Load()
		if m.poll(m.input.Flow.Arrivals(), time.Now()); m.isStable.Load() != wasStable {
			previous := withdraw
			withdraw = m.announce()
			previous()
		}
		m.input.IsBuffering.Store(false)
	}
}

func (m *monitor) announce() (withdraw func()) {
	if m.hub.directory == nil {
		return func() {}
	}
	return m.hub.directory.Announce(announcementKey(m.path, m.role), m.offer().rank())
}

func (m *monitor) poll(at flow.Arrivals, now time.Time) {
	cfg, a := &m.hub.cfg, &m.activity
	m.input.ObserveMedia(at.Any, at.Video)
	a.observe(at, now)
	wasDelivering := m.isDelivering.Swap(a.isDelivering())
	switch timeout := max(cfg.ReconnectTimeout, cfg.Timeout); {
	case a.isDelivering():
		if cfg.FailbackDelay > 0 && now.Sub(a.since) >= cfg.FailbackDelay {
			m.isStable.Store(true)
		}
		m.checkKeyframes(at)
	case wasDelivering:
		m.isStable.Store(false)
		m.lastKeyframe = time.Time{}
	case now.Sub(a.last) > timeout && now.Sub(m.since) > timeout:
		m.stop(fmt.Errorf("after %v: %w", timeout, live.ErrNoMedia))
	}
}

// checkKeyframes measures the keyframe interval, and warns once if it is too long. An encoder cannot be asked for a
// keyframe.
func (m *monitor) checkKeyframes(at flow.Arrivals) {
	if m.lastKeyframe.IsZero() {
		if m.activity.since.Sub(at.Keyframe) < minStall { // not one from before a stall
			m.lastKeyframe = at.Keyframe
		}
		return
	}
	interval := at.Keyframe.Sub(m.lastKeyframe)
	if interval == 0 {
		if interval = at.Video.Sub(m.lastKeyframe); interval < keyframeTimeout {
			return
		}
	}
	m.lastKeyframe = at.Keyframe
	m.keyframeInterval.Store(int64(interval))
	if interval > maxKeyframeInterval && !m.hasWarned {
		m.hasWarned = true
		m.log.Warn("the keyframe interval is long, which delays HLS and makes viewers slow to start and to recover; "+
			"set it to 2 s or less in the encoder", zap.Duration("interval", interval.Round(100*time.Millisecond)))
	}
}
