package front

import (
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy/server/front/internal/h2"
	"weir/proxy/sys/poison"
)

const (
	// batchSize is the size of a full batch of TLS records: 45 Ethernet segments, the most that the kernel passes on as
	// one packet with TCP segmentation offload. Four whole records would take a second packet for their last bytes.
	batchSize = 45 * 1448
	// smallBatchSize holds a playlist or a header. Thousands of viewers can be in the middle of one at a time.
	smallBatchSize = 6 << 10
	// maxRecordPayload is the size of the largest plaintext of a TLS record (RFC 5246 §6.2).
	maxRecordPayload = 16 << 10
	// batchDelay is how long records wait for announced bytes, which HTTP/2 flow control may hold back.
	batchDelay = 2 * time.Millisecond
	// maxLateBatches is how many batches may wait for batchDelay before the rest of the announced bytes go unbatched.
	// On a busy machine, one is often late only because the writer was preempted.
	maxLateBatches = 3
)

var (
	batchPool      = sync.Pool{New: func() any { return new([batchSize]byte) }}
	smallBatchPool = sync.Pool{New: func() any { return new([smallBatchSize]byte) }}
	recordPool     = sync.Pool{New: func() any { return new([maxRecordPayload]byte) }}
)

// A recordBatcher sits below TLS, and joins records into fewer writes while more are known to follow. crypto/tls writes
// each record separately, and net/http's HTTP/2 server needs two for a small response and two for each 16 KiB frame. It
// holds a buffer only during a batch.
type recordBatcher struct {
	*conn
	queue *h2.SendQueue // takes all records if package h2 serves the connection; set before it does

	isHTTP1  bool         // announced bytes always follow at once, so a batch needs no timer; set before the first expect
	expected atomic.Int64 // bytes announced by expect, and not written yet

	turn  chan struct{} // capacity 1; orders the writes and guards the fields below, but Close does not wait for it
	late  int           // batches that have waited for batchDelay, since the announced bytes were last complete
	batch []byte        // from one of the pools, or nil
	timer *time.Timer
	err   error // of the first failed write
}

func newRecordBatcher(c *conn) *recordBatcher {
	return &recordBatcher{conn: c, turn: make(chan struct{}, 1)}
}

func (b *recordBatcher) takeTurn() { b.turn <- struct{}{} }
func (b *recordBatcher) endTurn()  { <-b.turn }

func (b *recordBatcher) isWriting() bool { return len(b.turn) > 0 }

// expect announces that n bytes are about to be encrypted. Records are held until as many bytes have been written, or
// for batchDelay. Framing only adds bytes, so the last record never waits.
func (b *recordBatcher) expect(n int) { b.expected.Add(int64(n)) }

// Write implements [net.Conn].
func (b *recordBatcher) Write(p []byte) (int, error) {
	if b.queue != nil {
		return b.queue.Write(p)
	}
	b.takeTurn()
	defer b.endTurn()
	isLast := b.expected.Add(int64(-len(p))) <= 0
	if isLast {
		b.expected.Store(0)
		b.late = 0
	}
	if b.err != nil {
		return 0, b.err
	}
	if b.batch == nil && isLast {
		return b.conn.Write(p)
	}
	for rest := p; len(rest) > 0; {
		if b.batch == nil {
			b.begin()
		}
		n := min(len(rest), batchSize-len(b.batch))
		b.append(rest[:n])
		rest = rest[n:]
		if isLast || len(b.batch) == batchSize {
			if err := b.flush(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

// begin starts a batch. The caller has the turn.
func (b *recordBatcher) begin() {
	b.batch = smallBatchPool.Get().(*[smallBatchSize]byte)[:0]
	if b.isHTTP1 {
		return
	}
	if b.timer == nil {
		b.timer = time.AfterFunc(batchDelay, b.flushLate)
	} else {
		b.timer.Reset(batchDelay)
	}
}

// flushLate sends a batch that has waited for batchDelay.
func (b *recordBatcher) flushLate() {
	b.takeTurn()
	defer b.endTurn()
	if b.late++; b.late >= maxLateBatches {
		b.expected.Store(0)
	}
	if b.flush() != nil {
		b.conn.Close() //nolint:errcheck // no writer is there to see the error; the reader fails
	}
}

// flush sends the batch, if there is one. The caller has the turn.
func (b *recordBatcher) flush() error {
	if b.batch == nil {
		return b.err
	}
	if b.timer != nil {
		b.timer.Stop()
	}
	_, b.err = b.conn.Write(b.batch)
	recycleBatch(b.batch)
	b.batch = nil
	return b.err
}

// append adds bytes that fit into a full batch. The caller has the turn.
func (b *recordBatcher) append(p []byte) {
	if small := b.batch; len(small)+len(p) > cap(small) {
		b.batch = append(batchPool.Get().(*[batchSize]byte)[:0], small...)
		recycleBatch(small)
	}
	b.batch = append(b.batch, p...)
}

func recycleBatch(batch []byte) {
	poison.Fill(batch)
	if cap(batch) == smallBatchSize {
		smallBatchPool.Put((*[smallBatchSize]byte)(batch[:smallBatchSize]))
	} else {
		batchPool.Put((*[batchSize]byte)(batch[:batchSize]))
	}
}
