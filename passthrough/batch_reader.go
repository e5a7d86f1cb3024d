package passthrough

import (
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// maxIdleTicks is the number of batch intervals without data after which a batchReader blocks on the socket instead
	// of polling. The stream is then paused or has ended.
	maxIdleTicks = 10
	// lowWater is the SO_RCVLOWAT value, in bytes, that suppresses socket wake-ups between ticks.
	lowWater = 64 << 10
)

// A batchReader reads from an origin's socket in batches. While media is playing, it leaves data in the socket until
// the next tick and then reads all of it, which saves wake-ups. Only isPlaying and interrupt may be used concurrently
// with Read.
type batchReader struct {
	conn      net.Conn
	raw       syscall.RawConn // nil if batching is disabled, or unsupported (TLS, non-Unix)
	isPlaying atomic.Bool
	interval  time.Duration
	epoch     time.Time // origin of the tick schedule, shared by all readers
	lowWater  int       // current SO_RCVLOWAT

	peekFunc func(fd uintptr) bool // peek as a method value, allocated once
	pollFunc func(fd uintptr)      // peek without waiting, allocated once
	readable bool                  // the last peek found data or EOF
	isReady  bool                  // waitReadable has succeeded since the last read
	full     bool                  // the last read was large, so more data is probably waiting

	interrupted atomic.Bool // the current read should return immediately
	deferBudget int         // number of interrupts to postpone, to avoid losing a partial message
	deferred    bool        // an interrupt has been postponed
}

func newBatchReader(c net.Conn, interval time.Duration, began time.Time) *batchReader {
	r := &batchReader{conn: c, interval: interval, epoch: began, lowWater: 1}
	if interval > 0 {
		r.raw = rawConn(c)
	}
	r.peekFunc = r.peek
	r.pollFunc = func(fd uintptr) { r.peek(fd) }
	return r
}

// Read implements [io.Reader].
func (r *batchReader) Read(b []byte) (n int, err error) {
	for {
		if err = r.waitReadable(); err == nil {
			n, err = r.conn.Read(b)
			r.isReady, r.full = false, n > len(b)/2
		}
		if r.deferBudget == 0 || n > 0 || !isInterrupt(err) {
			return n, err
		}
		r.deferBudget, r.deferred = r.deferBudget-1, true
		r.clearInterrupt()
	}
}

// deferInterrupt calls read, which must consume a whole RTSP message. If r.interrupt is called meanwhile, it takes
// effect only after read returns, so that no partial message is lost. A second r.interrupt takes effect at once, since
// the origin may have died mid-message.
func (r *batchReader) deferInterrupt(read func()) {
	r.deferBudget = 1
	read()
	if r.deferBudget = 0; r.deferred {
		r.deferred = false
		r.interrupt()
	}
}

// waitReadable blocks until Read has data, so that the caller holds no buffer while the connection is idle.
func (r *batchReader) waitReadable() error {
	if r.raw == nil || r.isReady {
		return nil
	}
	r.readable = false
	for n := 0; !r.readable && r.isPlaying.Load() && !r.interrupted.Load() && n < maxIdleTicks; n++ {
		r.setLowWater(lowWater)
		if !r.full {
			time.Sleep(r.interval - time.Since(r.epoch)%r.interval)
		}
		r.full = false
		if err := r.raw.Control(r.pollFunc); err != nil {
			return err
		}
	}
	if !r.readable {
		r.setLowWater(1)
		if err := r.raw.Read(r.peekFunc); err != nil {
			return err
		}
	}
	r.isReady = true
	return nil
}

// interrupt makes pending and future reads fail with os.ErrDeadlineExceeded until clearInterrupt is called.
func (r *batchReader) interrupt() {
	r.interrupted.Store(true)
	r.conn.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // if the connection is closed, the next read reports it
}

func (r *batchReader) clearInterrupt() {
	r.interrupted.Store(false)
	r.conn.SetReadDeadline(time.Time{}) //nolint:errcheck // if the connection is closed, the next read reports it
}

// peek checks whether the socket is readable. RawConn.Read calls it again after each wake-up until it returns true.
func (r *batchReader) peek(fd uintptr) bool {
	r.readable = isReadable(fd)
	return r.readable
}

// setLowWater sets the number of buffered bytes that wake a goroutine blocked on the socket.
func (r *batchReader) setLowWater(low int) {
	if low != r.lowWater {
		r.lowWater = low
		r.raw.Control(func(fd uintptr) { setLowWater(fd, low) }) //nolint:errcheck // the next read reports it
	}
}
