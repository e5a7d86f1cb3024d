package flow

import (
	"time"

	"weir/proxy"
)

// A burst is the packets that are published together, normally one video frame. These limits end a burst earlier. Each
// burst costs one write per viewer, and the number of writes dominates the CPU cost.
const (
	maxBurst       = 64 << 10               // bytes
	maxHoldDelay   = 100 * time.Millisecond // longest time that a packet stays unpublished
	audioHoldDelay = 40 * time.Millisecond  // for streams without video
	firstHoldDelay = 50 * time.Millisecond  // until the frame interval is known
)

// A publishDelayTimer decides how long packets may wait for the end of a video frame before they are published.
type publishDelayTimer struct {
	lastFrame time.Time     // when the last video frame ended
	interval  time.Duration // smoothed frame interval
	timer     *time.Timer   // publishes the burst if no frame ends in time; nil until first used
	armed     bool
	isIdle    bool // no receiver needed the last frame at once
}

// needsTimer reports whether a packet that waits for the end of a frame must arm the timer, which wakes two threads and
// is a sixth of the cost of a lone idle stream. If such a stream stops, its last packets leave with the sender reports.
func (r *publishDelayTimer) needsTimer(now time.Time) bool {
	return !r.armed && (!r.isIdle || now.Sub(r.lastFrame) > maxHoldDelay)
}

// noteFrame records the end of a video frame.
func (r *publishDelayTimer) noteFrame(now time.Time) {
	if d := now.Sub(r.lastFrame); !r.lastFrame.IsZero() && d < time.Second {
		if r.interval == 0 {
			r.interval = d
		}
		r.interval += (d - r.interval) / 8
	}
	r.lastFrame = now
}

// holdDelay returns how long an RTP packet may wait for the end of a video frame before it is published to viewers.
func (r *publishDelayTimer) holdDelay(frameCount bool) time.Duration {
	switch {
	case !frameCount:
		return audioHoldDelay
	case r.interval == 0:
		return firstHoldDelay
	}
	return min(max(r.interval*5/4, 5*time.Millisecond), maxHoldDelay)
}

// maybeFlush publishes the burst at the end of a video frame or at maxBurst bytes, and otherwise arms the timer. Audio
// is thus published together with the next video frame.
func (f *Flow) maybeFlush(i int, marker bool, now time.Time) {
	b := &f.bursts
	if f.sharing != nil {
		return
	}
	if i == f.video.track && marker {
		b.noteFrame(now)
		b.isIdle = f.fanout != nil && f.fanout.isIdle()
		f.flush(now)
		return
	}
	if f.ring.burst >= maxBurst {
		f.flush(now)
		return
	}
	if !b.needsTimer(now) {
		return
	}
	b.armed = true
	if d := b.holdDelay(f.video.track >= 0); b.timer == nil {
		b.timer = time.AfterFunc(d, f.expire)
	} else {
		b.timer.Reset(d)
	}
}

// expire runs when packets have waited too long for the end of a video frame. It publishes them to viewers.
func (f *Flow) expire() {
	defer proxy.Recover(f.log, proxy.ScopeSource, nil)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.bursts.armed {
		f.flush(time.Now())
	}
}

// flush makes the pending packets visible to readers and wakes the fan-out workers. f.mu must be held.
func (f *Flow) flush(now time.Time) {
	f.bursts.armed = false
	if f.bursts.timer != nil {
		f.bursts.timer.Stop()
	}
	if f.ring.burst == 0 {
		return
	}
	f.maybeReport(now)
	f.video.frame.expire(f.ring.writePosition().offset())
	f.ring.publish(now)
	f.publish()
	f.resetCatchUp()
	f.recycle()
}
