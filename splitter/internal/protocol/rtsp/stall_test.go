package rtsp

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

// A stalled viewer retains no more media than the GOP cache, whatever the GOP length. Its jumps are counted.
func TestStalledViewerMemoryIsBounded(t *testing.T) {
	t.Parallel()
	f := func(what string, frameCount int) {
		t.Helper()
		r := newTCPFixture(t, connOptions{})
		now := r.at
		r.cam.SendFrame(true, 8, now)
		r.play()
		r.fillSocket()
		r.want, r.startPoint = flow.Reader{}, nil // drop the test's own references
		media, served := livetest.NewRetainedMemoryProbe(r.feed.Feed), newWorkerProbes(r.feed)
		const packets, rounds = 64, 300 // 19 MB
		for n := range rounds {
			if n%50 == 0 {
				now = now.Add(2 * time.Second)
			}
			r.cam.SendFrame(n%frameCount == frameCount-1, packets, now)
			media.Sample()
			if n%20 == 0 { // let the workers keep up
				served.wait(t)
			}
		}
		proxytest.WaitFor(t, what+": old media is garbage collected", func() bool {
			r.cam.SendFrame(false, 1, now) // makes the workers visit the viewer again
			return media.RetainedBytes() <= 10<<20
		})
		r.connWriter.mu.Lock()
		dead := r.err
		r.connWriter.mu.Unlock()
		if dead != nil {
			t.Errorf("%s: closed before the write timeout: %v", what, dead)
		}
		// There is one jump until the viewer reads again, and one more each time that its socket accepted data.
		n := r.session.Status().Jumps
		if n < 1 || n > 3 || metricValue(t, r.s, "jumps_total") != float64(n) {
			t.Errorf("%s: %d jumps in the status, %v in the metric", what, n, metricValue(t, r.s, "jumps_total"))
		}
		runtime.KeepAlive(r)
	}
	f("short GOPs", 10)
	f("GOPs of 6 MB", 100)
	f("GOPs too large for the GOP cache", 200)
	f("no more keyframes", 1<<20)
}

// workerProbes are the flush counts of one receiver on each worker.
type workerProbes []*atomic.Int64

// A workerProbe is a receiver that counts its flushes.
type workerProbe struct{ n *atomic.Int64 }

func (r workerProbe) Flush(flow.DatagramBatch) (left bool) {
	r.n.Add(1)
	return false
}

func newWorkerProbes(f *liveStream) (all workerProbes) {
	for range runtime.GOMAXPROCS(0) { // receivers are distributed evenly
		r := workerProbe{&atomic.Int64{}}
		f.Flow.Join(r)
		all = append(all, r.n)
	}
	return all
}

// wait returns once every worker has flushed the feed since the last call.
func (all workerProbes) wait(t *testing.T) {
	t.Helper()
	for _, n := range all {
		proxytest.WaitFor(t, "every worker has flushed", func() bool { return n.Swap(0) > 0 })
	}
}
