package flow

import (
	"encoding/binary"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/rtp"
)

// A publishedFlow is the input of a publisher, which shares its GOP with the flow of the path.
type publishedFlow struct {
	input, path *Flow
	now         time.Time
	frames      uint32
	seq         [2]uint16
	packet      [1400]byte
}

func newPublishedFlow(t testing.TB, pool *FanoutPool) *publishedFlow {
	s := parseSDP(t, avSDP)
	p := &publishedFlow{input: pool.New(s), path: pool.New(s), now: time.Now()}
	for _, f := range []*Flow{p.input, p.path} {
		f.Begin(s, p.now)
		t.Cleanup(f.stop)
	}
	p.input.Forward(p.path, StartBurst, p.path.Packet).ShareGOP()
	p.deliverFrame()
	return p
}

// deliverFrame delivers 40 ms: two audio packets, and a video frame in eight fragments.
func (p *publishedFlow) deliverFrame() {
	const fragments, start, end = 8, 0x80, 0x40
	for i := range uint32(2) {
		p.now = p.now.Add(20 * time.Millisecond)
		p.deliver(1, p.packet[:360], (2*p.frames+i)*960, true)
	}
	kind := byte(1)
	if p.frames%50 == 0 {
		kind = 5
	}
	for i, flags := range [fragments]byte{0: start, fragments - 1: end} {
		copy(p.packet[rtp.HeaderLen:], []byte{28, flags | kind, 0x9a})
		p.deliver(0, p.packet[:], p.frames*3600, i == fragments-1)
	}
	p.frames++
}

func (p *publishedFlow) deliver(track int, pkt []byte, ts uint32, marker bool) {
	p.seq[track]++
	pkt[0], pkt[1] = 0x80, byte(96+track)
	if marker {
		pkt[1] |= 0x80
	}
	binary.BigEndian.PutUint16(pkt[2:], p.seq[track])
	binary.BigEndian.PutUint32(pkt[4:], ts)
	p.input.Deliver(track, pkt, p.now)
}

// A receiverFunc is a Receiver whose Flush calls the function.
type receiverFunc struct{ flush func(DatagramBatch) bool }

func (r *receiverFunc) Flush(b DatagramBatch) bool { return r.flush(b) }

// Deliver flushes a few receivers and sends their datagrams before it returns, without the locks of the flows.
func TestDeliverFlushesFewReceivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool, flushes, sends := NewFanoutPool(1, 0), 0, 0
		startPool(t, pool, func() { sends++ })
		p := newPublishedFlow(t, pool)
		synctest.Wait()
		for range fewReceivers {
			p.path.Join(&receiverFunc{func(DatagramBatch) bool {
				flushes++
				p.input.Arrivals()
				p.path.Arrivals()
				return false
			}})
		}
		for n := 1; n <= 3; n++ {
			if p.deliverFrame(); flushes != n*fewReceivers || sends != n {
				t.Fatalf("after %d frames: %d flushes and %d batches", n, flushes, sends)
			}
		}
	})
}

// Deliver does not wait for many receivers, nor for a busy worker. The worker flushes them later.
func TestDeliverLeavesReceiversToWorker(t *testing.T) {
	for name, receivers := range map[string]int{"many": fewReceivers + 1, "busy": 1} {
		synctest.Test(t, func(t *testing.T) {
			pool, release := NewFanoutPool(1, 0), make(chan struct{})
			startPool(t, pool, func() {})
			p, other := newPublishedFlow(t, pool), pool.NewGroup()
			var flushes atomic.Int32
			slow := func(DatagramBatch) bool { <-release; flushes.Add(1); return false }
			for range receivers {
				p.path.Join(&receiverFunc{slow})
			}
			if name == "busy" {
				other.Join(&receiverFunc{func(DatagramBatch) bool { <-release; return false }})
				other.Publish()
			}
			synctest.Wait()
			p.deliverFrame()
			close(release)
			synctest.Wait()
			if got := int(flushes.Load()); got != receivers {
				t.Errorf("%s: %d flushes, want %d", name, got, receivers)
			}
		})
	}
}

// A group's Deliver passes the caller's batch to a few receivers, and leaves the rest of their work to a worker.
func TestGroupDeliver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewFanoutPool(1, 0)
		startPool(t, pool, func() {})
		group, batches := pool.NewGroup(), make(chan DatagramBatch, 3)
		group.Join(&receiverFunc{func(b DatagramBatch) (more bool) {
			batches <- b
			return len(batches) == 1
		}})
		group.Deliver(nopBatch{})
		synctest.Wait()
		if len(batches) != 2 {
			t.Fatalf("%d flushes, want 2", len(batches))
		}
		_, isOwn := (<-batches).(nopBatch)
		_, isWorkers := (<-batches).(batchFunc)
		if !isOwn || !isWorkers {
			t.Errorf("the first flush had the caller's batch: %t; the second the worker's: %t", isOwn, isWorkers)
		}
	})
}

// BenchmarkPublishedFrame measures the way of a frame of 11 KB through both flows of a published stream.
func BenchmarkPublishedFrame(b *testing.B) {
	p := newPublishedFlow(b, NewFanoutPool(1, 0))
	for b.Loop() {
		p.deliverFrame()
	}
}
