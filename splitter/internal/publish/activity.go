package publish

import (
	"time"

	"weir/proxy/rtp"
	"weir/splitter/flow"
)

const (
	// pollInterval is how often inputs are examined. It is most of the time that a failover takes after a disconnect.
	pollInterval = 100 * time.Millisecond
	// minStall is the shortest silence that counts as a stall.
	minStall = time.Second
)

// An activity tells from the arrival times of a flow whether its source delivers. If there is video, only video counts,
// because an encoder whose capture has frozen may go on sending audio. The zero value is ready to use.
type activity struct {
	gaps  rtp.StallDetector
	last  time.Time // when media last arrived
	since time.Time // when the source began to deliver; zero while it does not
}

// observe updates the activity. It must be called about every pollInterval.
func (a *activity) observe(at flow.Arrivals, now time.Time) {
	latest := at.Video
	if latest.IsZero() {
		latest = at.Any
	}
	if latest.After(a.last) {
		a.gaps.Paced, a.last = true, latest
		if a.gaps.Observe(latest); a.since.IsZero() {
			a.since = now
		}
	}
	if silence, _, limit := a.gaps.Silence(now); silence > max(limit, minStall) {
		a.gaps.TolerateGap(silence)
		a.gaps.Reset() // or the stall would count as a usual gap
		a.since = time.Time{}
	}
}

func (a *activity) isDelivering() bool { return !a.since.IsZero() }
