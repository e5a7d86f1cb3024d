package flow

import (
	"time"

	"weir/proxy"
)

// What ends a burst, besides the end of a leading picture. Every burst is one write for each viewer, and only the
// number of writes matters.
const (
	maxBurst  = 64 << 10               // bytes
	maxHold   = 100 * time.Millisecond // a packet waits at most
	audioHold = 40 * time.Millisecond  // with no video to ride along with
	firstHold = 50 * time.Millisecond  // before the frame interval is known
)

// A rhythm says for how long packets may wait for the end of a picture.
type rhythm struct {
	ended    time.Time     // when the last picture did
	interval time.Duration // between pictures, smoothed
	timer    *time.Timer   // publishes what no picture has; nil until first used
	armed    bool
}

// beat notes the end of a picture.
func (r *rhythm) beat(now time.Time) {
	if d := now.Sub(r.ended); !r.ended.IsZero() && d < time.Second {
		if r.interval == 0 {
			r.interval = d
		}
		r.interval += (d - r.interval) / 8
	}
	r.ended = now
}

// hold is how long a packet may wait.
func (r *rhythm) hold(pictures bool) time.Duration {
	switch {
	case !pictures:
		return audioHold
	case r.interval == 0:
		return firstHold
	}
	return min(max(r.interval*5/4, 5*time.Millisecond), maxHold)
}

// maybeFlush publishes at the end of a picture and when enough has gathered;
// else a timer will. Audio waits for the video's burst.
func (f *Flow) maybeFlush(i int, marker bool, now time.Time) {
	b := &f.bursts
	if i == f.lead.track && marker {
		b.beat(now)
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
	if d := b.hold(f.lead.track >= 0); b.timer == nil {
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
	f.passMoment()
}
