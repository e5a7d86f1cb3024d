package front

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// batchSize is the number of bytes at which a batch of TLS records is sent.
	batchSize = 64 << 10
	// maxRecordSize is the size of the largest TLS record (RFC 5246 §6.2.3).
	maxRecordSize = 5 + 16<<10 + 2<<10
	// batchDelay is how long records wait for announced bytes, which HTTP/2 flow control may hold back.
	batchDelay = 2 * time.Millisecond
)

var batchPool = sync.Pool{New: func() any { return new([batchSize + maxRecordSize]byte) }}

// A recordBatcher sits below TLS, and joins records into fewer writes while more are known to follow. crypto/tls writes
// each record separately, and net/http's HTTP/2 server needs two for a small response and two for each 16 KiB frame. It
// holds a buffer only during a batch.
type recordBatcher struct {
	*conn
	expected atomic.Int64 // bytes announced by expect, and not written yet

	turn   chan struct{} // capacity 1; orders the writes and guards the fields below, but Close does not wait for it
	corked bool
	batch  []byte // from batchPool, or nil
	timer  *time.Timer
	err    error // of the first failed write
}

func newRecordBatcher(c *conn) *recordBatcher {
	return &recordBatcher{conn: c, turn: make(chan struct{}, 1)}
}

func (b *recordBatcher) takeTurn() { b.turn <- struct{}{} }
func (b *recordBatcher) endTurn()  { <-b.turn }

func (b *recordBatcher) isWriting() bool { return len(b.turn) > 0 }

// cork holds records until uncork, except for full batches.
func (b *recordBatcher) cork() {
	b.takeTurn()
	defer b.endTurn()
	b.corked = true
}

func (b *recordBatcher) uncork() error {
	b.takeTurn()
	defer b.endTurn()
	b.corked = false
	return b.flush()
}

// expect announces that another goroutine is about to encrypt n bytes. Records are held until as many bytes have been
// written, or for batchDelay. Framing only adds bytes, so the last record never waits.
func (b *recordBatcher) expect(n int) { b.expected.Add(int64(n)) }

// Write implements [net.Conn].
func (b *recordBatcher) Write(p []byte) (int, error) {
	b.takeTurn()
	defer b.endTurn()
	isLast := !b.corked && b.expected.Add(int64(-len(p))) <= 0
	if isLast {
		b.expected.Store(0)
	}
	switch {
	case b.err != nil:
		return 0, b.err
	case b.batch == nil && isLast:
		return b.conn.Write(p)
	case b.batch == nil:
		b.begin()
	}
	if b.batch = append(b.batch, p...); isLast || len(b.batch) >= batchSize {
		if err := b.flush(); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// begin starts a batch. The caller has the turn.
func (b *recordBatcher) begin() {
	b.batch = batchPool.Get().(*[batchSize + maxRecordSize]byte)[:0]
	switch {
	case b.corked:
	case b.timer == nil:
		b.timer = time.AfterFunc(batchDelay, b.flushLate)
	default:
		b.timer.Reset(batchDelay)
	}
}

// flushLate gives up on the announced bytes.
func (b *recordBatcher) flushLate() {
	b.takeTurn()
	defer b.endTurn()
	b.expected.Store(0)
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
	batchPool.Put((*[batchSize + maxRecordSize]byte)(b.batch[:batchSize+maxRecordSize]))
	b.batch = nil
	return b.err
}
