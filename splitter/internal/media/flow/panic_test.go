package flow

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// fakeReceiver counts its calls, and panics in Flush and Abort if it is faulty.
type fakeReceiver struct {
	faulty          bool
	flushes, aborts atomic.Int32
}

func (r *fakeReceiver) Flush(DatagramBatch) bool {
	if r.flushes.Add(1); r.faulty {
		panic("in Flush")
	}
	return false
}

func (r *fakeReceiver) Abort(error) {
	r.aborts.Add(1)
	panic("in Abort")
}

// batchFunc is a DatagramBatch whose Send calls the function.
type batchFunc func()

func (f batchFunc) Send() { f() }

// startPool runs a pool of one worker until the test ends.
func startPool(t testing.TB, p *FanoutPool, send func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { p.Run(ctx, func() DatagramBatch { return batchFunc(send) }) })
	t.Cleanup(func() { cancel(); wg.Wait() })
}

// A panic ends only the receiver that caused it, on a worker and in a synchronous flush.
func TestReceiverPanicAbortsOnlyThatReceiver(t *testing.T) {
	for _, onWorker := range []bool{true, false} {
		panics := proxytest.WatchPanics(t, proxy.ScopeFanout)
		p, sent := NewFanoutPool(1, 0), make(chan struct{}, 1)
		p.SetLogger(panics.Log)
		startPool(t, p, func() { sent <- struct{}{} })
		group := p.NewGroup()
		receivers := []*fakeReceiver{{faulty: true}, {}, {faulty: true}, {faulty: true}, {}, {faulty: true}}
		for _, r := range receivers {
			defer group.Join(r)()
		}
		for range 3 {
			if onWorker {
				group.Publish()
				<-sent
			} else {
				group.Flush()
			}
		}
		panics.Expect("fakeReceiver).Flush")
		for i, r := range receivers {
			flushes, aborts := r.flushes.Load(), r.aborts.Load()
			if r.faulty && (flushes != 1 || aborts != 1) || !r.faulty && (flushes != 3 || aborts != 0) {
				t.Errorf("receiver %d (faulty: %v) had %d flushes and %d aborts", i, r.faulty, flushes, aborts)
			}
		}
	}
}

func TestWorkerSurvivesBatchPanic(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeFanout)
	p, sent := NewFanoutPool(1, 0), make(chan struct{})
	p.SetLogger(panics.Log)
	startPool(t, p, func() { sent <- struct{}{}; panic("in Send") })
	group := p.NewGroup()
	defer group.Join(&fakeReceiver{})()
	for range 2 {
		group.Publish()
		<-sent
	}
	panics.Expect("batchFunc.Send")
}

// A panic on a timer goroutine is recovered and leaves the flow unlocked.
func TestBurstTimerPanicReleasesLock(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeSource)
	f := newFlow(parseSDP(t, "v=0\r\nm=audio 0 RTP/AVP 0\r\n"), "weir", func() { panic("in publish") })
	f.log = panics.Log
	defer f.stop()
	f.Packet(0, append([]byte{0x80}, make([]byte, 171)...), time.Now())
	panics.Expect("TestBurstTimerPanicReleasesLock")
	if n := f.BytesReceived(); n != 172 {
		t.Errorf("received %d bytes, want 172", n)
	}
}
