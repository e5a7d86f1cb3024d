package flow

import (
	"time"

	"weir/proxy"
)

// What ends a burst, besides the end of a leading picture. Every burst is one write for each viewer, and only the
// number of writes matters.
const (
	maxBurst       = 64 << 10               // bytes
	maxHoldDelay   = 100 * time.Millisecond // a packet waits at most
	audioHoldDelay = 40 * time.Millisecond  // with no video to ride along with
	firstHoldDelay = 50 * time.Millisecond  // before the frame interval is known
)

// A rhythm says for how long packets may wait for the end of a picture.
type burstTimer struct {
	lastFrame time.Time     // when the last picture did
	interval  time.Duration // between pictures, smoothed
	timer     *time.Timer   // publishes what no picture has; nil until first used
	armed     bool
}

// beat notes the end of a picture.
func (r *burstTimer) noteFrame(now time.Time) {
	if d := now.Sub(r.lastFrame); !r.lastFrame.IsZero() && d < time.Second {
		if r.interval == 0 {
			r.interval = d
		}
		r.interval += (d - r.interval) / 8
	}
	r.lastFrame = now
}

// hold is how long a packet may wait.
func (r *burstTimer) holdDelay(frameCount bool) time.Duration {
	switch {
	case !frameCount:
		return audioHoldDelay
	case r.interval == 0:
		return firstHoldDelay
	}
	return min(max(r.interval*5/4, 5*time.Millisecond), maxHoldDelay)
}

// maybeFlush publishes at the end of a picture and when enough has gathered;
// else a timer will. Audio waits for the video's burst.
func (f *Flow) maybeFlush(i int, marker bool, now time.Time) {
	b := &f.bursts
	if i == f.video.track && marker {
		b.noteFrame(now)
		f.flush(now)
		return
	}
	if f.ring.burst >= maxBurst {
		f.flush(now)
		return
	}
	if b.armed {
		return
	}
	b.armed = true
	if d := b.holdDelay(f.video.track >= 0); b.timer == nil {
		b.timer = time.AfterFunc(d, f.expire)
	} else {
		b.timer.Reset(d)
	}
}

// expire is the timer's.
func (f *Flow) expire() {
	defer proxy.Recover(f.log, proxy.ScopeSource, nil)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.bursts.armed {
		f.flush(time.Now())
	}
}

// flush publishes what has gathered.
func (f *Flow) flush(now time.Time) {
	f.bursts.armed = false
	if f.bursts.timer != nil {
		f.bursts.timer.Stop()
	}
	if f.ring.burst == 0 {
		return
	}
	f.maybeReport(now)
	f.ring.publish(now)
	f.publish()
	f.resetFastStart()
}
