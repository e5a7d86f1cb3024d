package rtsp

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/flow"
	"weir/splitter/internal/live/livetest"
)

// A viewer who has stopped reading holds no more of the stream than a new one would
// be given, whatever comes and however long he is left; and he is told from others.
func TestStalledViewerMemoryIsBounded(t *testing.T) {
	t.Parallel()
	f := func(what string, frameCount int) {
		t.Helper()
		r := newTCPFixture(t, connOptions{})
		now := r.at
		r.cam.SendFrame(true, 8, now)
		r.play()
		r.fillSocket()
		r.want, r.startPoint = flow.Reader{}, nil // the test's own holds
		media, served := livetest.NewMemoryProbe(r.feed.Feed), newWorkerProbes(r.feed)
		const packets, rounds = 64, 300 // 19 MB
		for n := range rounds {
			if n%50 == 0 {
				now = now.Add(2 * time.Second)
			}
			r.cam.SendFrame(n%frameCount == frameCount-1, packets, now)
			media.Sample()
			if n%20 == 0 { // what is published is seen by the workers before long
				served.wait(t)
			}
		}
		proxytest.WaitFor(t, what+": what nobody needs is collected", func() bool {
			r.cam.SendFrame(false, 1, now) // has workers look at the viewers again
			return media.RetainedBytes() <= 10<<20
		})
		r.conn.mu.Lock()
		dead := r.err
		r.conn.mu.Unlock()
		if dead != nil {
			t.Errorf("%s: closed before the lag: %v", what, dead)
		}
		// One until he reads; what the sockets still took counts as that.
		n := r.session.Status().Jumps
		if n < 1 || n > 3 || metricValue(t, r.s, "jumps_total") != float64(n) {
			t.Errorf("%s: %d jumps, %v counted", what, n, metricValue(t, r.s, "jumps_total"))
		}
		runtime.KeepAlive(r)
	}
	f("short groups", 10)
	f("groups of 6 MB", 100)
	f("groups too long to start at", 200)
	f("no key frame any more", 1<<20)
}

// rounds are receivers that tell when all workers have been round.
type workerProbes []*atomic.Int64

// A round counts the times that a worker served a feed.
type workerProbe struct{ n *atomic.Int64 }

func (r workerProbe) Flush(flow.Batch) (left bool) {
	r.n.Add(1)
	return false
}

func newWorkerProbes(f *liveStream) (all workerProbes) {
	for range runtime.GOMAXPROCS(0) { // they are shared out evenly
		r := workerProbe{&atomic.Int64{}}
		f.Flow.Join(r)
		all = append(all, r.n)
	}
	return all
}

// wait returns when each worker has served the feed since the last time.
func (all workerProbes) wait(t *testing.T) {
	t.Helper()
	for _, n := range all {
		proxytest.WaitFor(t, "workers have been round", func() bool { return n.Swap(0) > 0 })
	}
}

// One who has stopped reading a slow stream is closed after the lag, though his socket
// would take all of it for a minute.
func TestStalledViewerOfLowBitRateStream(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the kernel does not tell here")
	}
	const lag = time.Second
	r := newTCPFixture(t, connOptions{lag: lag})
	if err := r.conn.TCP().SetWriteBuffer(1 << 20); err != nil {
		t.Fatal(err)
	}
	r.cam.SendFrame(true, 8, r.at)
	r.play()
	start, last := time.Now(), time.Time{}
	proxytest.WaitFor(t, "closed", func() bool {
		if time.Since(last) > 200*time.Millisecond { // too little to fill the socket
			last = time.Now()
			r.cam.SendFrame(false, 1, r.at)
		}
		return r.session.closeReason() == "too slow"
	})
	if took := time.Since(start); took < lag {
		t.Errorf("closed after %v", took)
	}
}
