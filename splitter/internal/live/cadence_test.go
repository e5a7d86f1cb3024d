package live

import (
	"testing"
	"testing/synctest"
	"time"
)

// A source delivers for 10 s before and after 20 s without packets. In a stop, the heartbeats are missing too.
func TestStopOfProcessIsNoPause(t *testing.T) {
	const interval = 200 * time.Millisecond
	f := func(isStopped, isHeartbeatFirst bool, want CadenceStatus) {
		synctest.Test(t, func(t *testing.T) {
			var c Cadence
			run := func(d time.Duration, hasPackets, hasHeartbeats bool) {
				for range d / interval {
					if hasPackets {
						c.NotePacket()
					}
					if hasHeartbeats {
						c.Heartbeat(time.Now().Add(interval))
					}
					<-time.After(interval)
				}
			}
			run(10*time.Second, true, true)
			run(20*time.Second, false, !isStopped)
			if isHeartbeatFirst {
				c.Heartbeat(time.Now().Add(interval))
				if silence := c.Status().Silence; (silence < time.Second) != isStopped {
					t.Errorf("stopped %v: silent for %v", isStopped, silence)
				}
			}
			run(10*time.Second, true, true)
			if got := c.Status(); got != want {
				t.Errorf("stopped %v: got %+v, want %+v", isStopped, got, want)
			}
		})
	}
	f(true, true, CadenceStatus{Silence: interval, IsSteady: true})
	f(true, false, CadenceStatus{Silence: interval, IsSteady: true})
	f(false, true, CadenceStatus{Silence: interval, LongestPause: 20*time.Second + interval})
}
