package pull

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/splitter/internal/live"
)

// When fifty feeds lose one origin, their reconnects are spread out, whether it recovers at once or later.
func TestReconnectsAreStaggered(t *testing.T) {
	t.Parallel()
	f := func(down time.Duration, least, most time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.sdp, o.frameInterval = sdpHead+sdpH264, 200*time.Millisecond
			t.Cleanup(o.close)
			s := newNode(t, testOptions{}, o.upstream())
			feeds := make([]*openedFeed, 50)
			for i := range feeds {
				feeds[i] = s.open(t, fmt.Sprint("/cam/", i))
				feeds[i].addViewer()
			}
			<-time.After(10 * time.Second)
			o.dials = nil
			lost := time.Now()
			o.kill(down > 0)
			<-time.After(down)
			o.kill(false)
			<-time.After(most)
			synctest.Wait()
			for _, f := range feeds {
				if f.State() != live.Up {
					t.Fatalf("%s is %s %v after the origin recovered", f.Path, f.State(), most)
				}
			}
			o.mu.Lock()
			defer o.mu.Unlock()
			if len(o.dials) < 50 {
				t.Fatalf("%d dials, want at least 50", len(o.dials))
			}
			if d := o.dials[len(o.dials)-1].Sub(lost.Add(down)); d < least {
				t.Errorf("all feeds reconnected within %v, want them spread over %v", d, least)
			}
			if n := maxInWindow(o.dials, 100*time.Millisecond); n > len(feeds)/2 { // a loose bound, because of jitter
				t.Errorf("%d of %d feeds dialed within 100 ms", n, len(feeds))
			}
			if n := s.limiter.waiting("one"); n != 0 {
				t.Errorf("the limiter still counts %d feeds", n)
			}
		})
	}
	f(0, 700*time.Millisecond, 3*time.Second)
	f(5*time.Second, 300*time.Millisecond, 3*time.Second)
}

// maxInWindow returns the largest number of times within any interval of length d. It sorts times.
func maxInWindow(times []time.Time, d time.Duration) (most int) {
	slices.SortFunc(times, time.Time.Compare)
	for i := range times {
		j := i
		for j < len(times) && times[j].Sub(times[i]) < d {
			j++
		}
		most = max(most, j-i)
	}
	return most
}

func TestSingleFeedReconnectsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264
		f := startFeed(t, o, testOptions{})
		f.addViewer()
		<-time.After(10 * time.Second)
		o.kill(false)
		lost := time.Now()
		synctest.Wait()
		o.mu.Lock()
		defer o.mu.Unlock()
		if n := len(o.dials); n != 2 || o.dials[1].Sub(lost) > time.Millisecond {
			t.Errorf("%d dials, the last %v after the loss", n, o.dials[n-1].Sub(lost))
		}
	})
}
