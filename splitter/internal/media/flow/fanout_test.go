package flow

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// A recordingReceiver records the newest publication that it has seen.
type recordingReceiver struct {
	published *atomic.Int64
	seen      atomic.Int64
	flushes   atomic.Int64
	busy      atomic.Bool
	overlap   atomic.Bool // two workers flushed it at once
	notify    chan struct{}
	pending   atomic.Int64 // how many more flushes report that there is more
}

func newRecordingReceiver(published *atomic.Int64) *recordingReceiver {
	return &recordingReceiver{published: published, notify: make(chan struct{}, 1)}
}

// nopBatch is a DatagramBatch that sends nothing.
type nopBatch struct{}

func (nopBatch) Send() {}

func (n *recordingReceiver) Flush(DatagramBatch) (more bool) {
	if n.busy.Swap(true) {
		n.overlap.Store(true)
	}
	n.flushes.Add(1)
	n.seen.Store(n.published.Load())
	n.busy.Store(false)
	select {
	case n.notify <- struct{}{}:
	default:
	}
	return n.pending.Add(-1) >= 0
}

// wait blocks until the receiver has seen publication want.
func (n *recordingReceiver) wait(t *testing.T, want int64) {
	late := time.After(proxytest.Timeout)
	for n.seen.Load() < want {
		select {
		case <-n.notify:
		case <-late:
			t.Errorf("publication %d was not seen", want)
			return
		}
	}
}

// runWorkers runs n workers until the test ends.
func runWorkers(t *testing.T, n int) []*fanoutWorker {
	ws := newWorkers(n)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, w := range ws {
		wg.Go(func() { w.run(ctx, func() DatagramBatch { return nopBatch{} }) })
	}
	t.Cleanup(func() { cancel(); wg.Wait() })
	return ws
}

// Every receiver is flushed at least once after every publication, while other receivers join and leave.
func TestEveryPublicationReachesEveryReceiver(t *testing.T) {
	t.Parallel()
	f := newReceiverShardSet(runWorkers(t, 3))
	var published atomic.Int64
	stay := make([]*recordingReceiver, 20)
	for i := range stay {
		stay[i] = newRecordingReceiver(&published)
		f.add(stay[i])
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			for ctx.Err() == nil {
				remove := f.add(newRecordingReceiver(&published))
				if rand.IntN(2) == 0 {
					f.publish()
				}
				remove()
				remove() // a second call is harmless
			}
		})
	}
	for n := range int64(300) {
		published.Store(n)
		f.publish()
		if n%10 > 0 {
			continue // let several publications coalesce
		}
		for _, r := range stay {
			r.wait(t, n)
		}
	}
	cancel()
	wg.Wait()
	for _, r := range stay {
		if r.overlap.Load() {
			t.Error("two workers served one viewer at once")
		}
	}
}

// A receiver that reports more is flushed again without a new publication, until it reports no more.
func TestReceiverWithMoreIsFlushedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws := newWorkers(1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go ws[0].run(ctx, func() DatagramBatch { return nopBatch{} })
		f := newReceiverShardSet(ws)
		r := newRecordingReceiver(new(atomic.Int64))
		r.pending.Store(5)
		f.add(newRecordingReceiver(new(atomic.Int64)))
		f.add(r)
		f.publish()
		synctest.Wait()
		if n := r.flushes.Load(); n != 6 {
			t.Errorf("served %d times, want 5 times with leftovers and once without", n)
		}
	})
}

// Flows that share workers do not wait for each other's publications.
func TestManyFeeds(t *testing.T) {
	t.Parallel()
	ws := runWorkers(t, 2)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			f := newReceiverShardSet(ws)
			var published atomic.Int64
			r := newRecordingReceiver(&published)
			f.add(r)
			for n := range int64(50) {
				published.Store(n + 1)
				f.publish()
				r.wait(t, n+1)
			}
		})
	}
	wg.Wait()
}

// Several publications queue a shard only once until its worker takes it.
func TestQueuedOnce(t *testing.T) {
	ws := newWorkers(1) // not running
	f := newReceiverShardSet(ws)
	f.publish()
	if n := len(ws[0].dequeue(nil)); n != 0 {
		t.Errorf("%d shards without a viewer are queued", n)
	}
	remove := f.add(newRecordingReceiver(new(atomic.Int64)))
	for range 10 {
		f.publish()
	}
	if n := len(ws[0].dequeue(nil)); n != 1 {
		t.Errorf("a shard is queued %d times", n)
	}
	remove()
	f.shards[0].queued.Store(false)
	f.publish()
	if n := len(ws[0].dequeue(nil)); n != 0 {
		t.Errorf("%d shards are queued after the last viewer has left", n)
	}
}

// Receivers stay evenly distributed over the workers when random ones leave.
func TestShardsAreBalanced(t *testing.T) {
	f := newReceiverShardSet(newWorkers(4))
	sizes := func() (smallest, largest, sum int) {
		smallest = 1 << 30
		for _, s := range f.shards {
			n := len(s.snapshot(nil))
			smallest, largest, sum = min(smallest, n), max(largest, n), sum+n
		}
		return smallest, largest, sum
	}
	var removes []func()
	for range 1002 {
		removes = append(removes, f.add(&recordingReceiver{}))
	}
	if a, b, sum := sizes(); b-a > 1 || sum != 1002 {
		t.Errorf("shards of %d to %d, %d in all", a, b, sum)
	}
	rand.Shuffle(len(removes), func(i, j int) { removes[i], removes[j] = removes[j], removes[i] })
	for _, remove := range removes[:502] {
		remove()
	}
	if a, b, sum := sizes(); b-a > 80 || sum != 500 {
		t.Errorf("after half have left: shards of %d to %d, %d in all", a, b, sum)
	}
}

// A snapshot of a shard does not change when receivers join or leave.
func TestShardSnapshotIsStable(t *testing.T) {
	f := newReceiverShardSet(newWorkers(1))
	a, b := &recordingReceiver{}, &recordingReceiver{}
	removeA := f.add(a)
	f.add(b)
	before := f.shards[0].snapshot(nil)
	removeA()
	f.add(&recordingReceiver{})
	if len(before) != 2 || before[0] != Receiver(a) || before[1] != Receiver(b) {
		t.Error("a list that was handed out has changed")
	}
}
