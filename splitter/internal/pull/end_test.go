package pull

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/stream"
	"weir/splitter/internal/live"
)

// A configuredPool is an originPool whose paths are configured sources.
type configuredPool struct{ *originPool }

func (configuredPool) Source(string) bool { return true }

func (o *fakeOrigin) removeStream() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.codes["DESCRIBE"] = 404
}

// The first of two origins has the stream. The other is a standby, and responds with 404.
func TestEndOfEvent(t *testing.T) {
	f := func(name string, isSource, wantOver bool, end func(serving *fakeOrigin)) {
		synctest.Test(t, func(t *testing.T) {
			pool := newOriginPool(2)
			pool.origins[1].removeStream()
			n := newNode(t, testOptions{}, pool)
			if isSource {
				n = newNode(t, testOptions{}, configuredPool{pool})
			}
			for _, o := range pool.origins {
				t.Cleanup(o.close)
			}
			feed := n.open(t, "/cam")
			feed.addViewer()
			<-time.After(5 * time.Second)
			end(pool.origins[0])
			<-time.After(5 * time.Second)
			if state := n.Running()[0].Status.State; (state == stream.Idle) != wantOver {
				t.Errorf("%s: the stream is %s", name, state)
			}
			<-time.After(time.Minute)
			hasFailed := feed.Progress.Status().State == stream.Failed
			if feed.State() != live.Ended || feed.IsOver() != wantOver || hasFailed == wantOver {
				t.Errorf("%s: %s, over %v, failed %v", name, feed.State(), feed.IsOver(), hasFailed)
			}
		})
	}
	unpublish := func(o *fakeOrigin) { o.removeStream(); o.kill(false) }
	f("the origin disconnects", false, true, unpublish)
	f("the origin falls silent", false, true, func(o *fakeOrigin) { o.removeStream(); o.pause(true) })
	f("a configured source", true, false, unpublish)
	f("the origin dies", false, false, func(o *fakeOrigin) { o.kill(true) })
	f("the origin has the stream, and sends nothing", false, false, func(o *fakeOrigin) { o.pause(true) })
}

func TestStreamThatReturnsIsNotOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		f := startFeed(t, o, testOptions{})
		f.addViewer()
		<-time.After(5 * time.Second)
		o.removeStream()
		o.kill(false)
		<-time.After(5 * time.Second)
		wasOver := f.IsOver()
		o.mu.Lock()
		clear(o.codes)
		o.mu.Unlock()
		<-time.After(5 * time.Second)
		if !wasOver || f.IsOver() || f.State() != live.Up {
			t.Errorf("over %v, then %v and %s", wasOver, f.IsOver(), f.State())
		}
	})
}

// The only origin falls silent. One that has frozen fails its stream soon after the timeout of 1 s.
func TestSilenceIsReportedUnlessTheEventIsOver(t *testing.T) {
	for code, want := range map[int]bool{404: false, -1: true, 200: true} {
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			f := startFeed(t, o, testOptions{})
			f.addViewer()
			<-time.After(5 * time.Second)
			o.mu.Lock()
			o.codes["DESCRIBE"] = code
			o.mu.Unlock()
			o.pause(true)
			<-time.After(1800 * time.Millisecond)
			if status := f.Progress.Status(); (status.State == stream.Failed) != want {
				t.Errorf("DESCRIBE gets %d, and the stream is %s", code, status.Label())
			}
		})
	}
}
