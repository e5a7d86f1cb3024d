package publish

import (
	"sync"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/flow"
)

const (
	// minStall is the shortest silence that counts as a stall.
	minStall = time.Second
	// checkInterval is how often a stream is examined if nothing happens: for its timeouts, bit rates and title.
	checkInterval = time.Second
	// checkGrid lets the checks of many streams share a wakeup.
	checkGrid = 100 * time.Millisecond
	// keyframeSpread is how long the slices of one keyframe may take to arrive.
	keyframeSpread = 100 * time.Millisecond
	// keyframeTimeout is how long a keyframe is waited for. A flow drops its GOP cache then.
	keyframeTimeout = 10 * time.Second
)

// A delivery describes how the media of a source has arrived. If there is video, only video counts as delivering,
// because an encoder whose capture has frozen may go on sending audio.
type delivery struct {
	flow.Arrivals
	last     time.Time // when media that counts last arrived; zero if none has
	stallsAt time.Time // when the source counts as stalled, unless more arrives
	since    time.Time // when it began to deliver, or resumed
	pausedAt time.Time // the value of last in its last stall; zero if there was none

	keyframeInterval time.Duration // the last one without a stall; 0 if unknown
}

func (d delivery) isDelivering(now time.Time) bool { return now.Before(d.stallsAt) }

// untilCheck returns how long the state of the source stays the same at least, up to checkInterval, unless it resumes.
// It ends on the grid if it can, since waking a thread costs more than a check.
func (d delivery) untilCheck(now time.Time) time.Duration {
	wait := checkInterval
	if d.isDelivering(now) {
		wait = min(d.stallsAt.Sub(now), wait)
	}
	if wait > checkGrid {
		wait -= time.Duration(now.Add(wait).UnixNano()) % checkGrid
	}
	return wait
}

// An activity follows the arrival times of a flow. The zero value is ready to use.
type activity struct {
	mu       sync.Mutex
	state    delivery
	gaps     rtp.StallDetector
	gopBegan time.Time
	awaited  time.Time // see awaitKeyframe; zero if none is
}

func (a *activity) load() delivery {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.state
}

// postponeStall excuses the current pause until a time, and returns the new state.
func (a *activity) postponeStall(until time.Time) delivery {
	a.mu.Lock()
	defer a.mu.Unlock()
	if until.After(a.state.stallsAt) {
		a.state.stallsAt = until
		a.gaps.Reset() // or the pause would count as a usual gap
	}
	return a.state
}

// awaitKeyframe makes observe report the first keyframe after a time.
func (a *activity) awaitKeyframe(after time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.awaited = after
}

// A change is what the arrival of media means to a selector.
type change int

const (
	unchanged change = iota
	resumed
	reachedKeyframe
)

// observe must be called whenever media has arrived.
func (a *activity) observe(at flow.Arrivals) (c change) {
	a.mu.Lock()
	defer a.mu.Unlock()
	d, latest := &a.state, at.Video
	if latest.IsZero() {
		latest = at.Any
	}
	if !a.awaited.IsZero() && at.Keyframe.After(a.awaited) {
		c, a.awaited = reachedKeyframe, time.Time{}
	}
	d.Arrivals = at
	if latest.After(d.last) {
		if !d.isDelivering(latest) {
			c = resumed
			a.resume(latest)
		}
		a.gaps.Observe(latest)
		_, _, limit := a.gaps.Silence(latest)
		d.last, d.stallsAt = latest, latest.Add(max(limit, minStall))
	}
	a.measureGOP()
	return c
}

// resume records that media has arrived for the first time, or after a stall.
func (a *activity) resume(now time.Time) {
	d := &a.state
	if !d.last.IsZero() { // a low frame rate looks like a stall at first
		a.gaps.TolerateGap(min(now.Sub(d.last), d.stallsAt.Sub(d.last)*9/8))
	}
	a.gaps.Paced = true
	a.gaps.Reset() // or the stall would count as a usual gap
	d.since, d.pausedAt = now, d.last
}

// measureGOP updates the keyframe interval, at a keyframe or when one is long overdue.
func (a *activity) measureGOP() {
	d := &a.state
	isUnbroken := a.gopBegan.After(d.pausedAt)
	if interval := d.Keyframe.Sub(a.gopBegan); interval > keyframeSpread {
		a.gopBegan = d.Keyframe
		if isUnbroken {
			d.keyframeInterval = interval
		}
	} else if age := d.Video.Sub(a.gopBegan); isUnbroken && age >= keyframeTimeout {
		d.keyframeInterval = age
	}
}
