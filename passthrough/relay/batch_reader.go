package relay

import (
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// idleBeats is for how many beats nothing may come before a leg waits for its
	// socket as others do: it is paused, or at its end.
	maxIdleTicks = 10
	// lowWater is how much an origin may send before the socket wakes anybody up
	// between two beats, in bytes.
	lowWater = 64 << 10
)

// A beatReader reads from an origin. While media comes, it leaves what arrives in
// the socket until the next beat, and then reads all there is. It is for one
// goroutine; media may be set by any.
type batchReader struct {
	conn      net.Conn
	raw       syscall.RawConn // nil: no beat, TLS, or a system that cannot
	isPlaying atomic.Bool
	interval  time.Duration
	epoch     time.Time // beats are counted from then, the same for all
	lowWater  int       // how many bytes wake up who waits for the socket

	peekFunc func(fd uintptr) bool // g.peek, bound once
	pollFunc func(fd uintptr)      // the same, once only
	readable bool                  // something can be read, were it the end
	isReady  bool                  // ready has said so
	full     bool                  // the last read found so much that there may well be more

	interrupted atomic.Bool // whoever reads is to come back at once
	deferBudget int         // how many nudges are not heeded: what is read must not be lost
	deferred    bool        // one was not
}

func newBatchReader(c net.Conn, beat time.Duration, began time.Time) *batchReader {
	r := &batchReader{conn: c, interval: beat, epoch: began, lowWater: 1}
	if beat > 0 {
		r.raw = rawConn(c)
	}
	r.peekFunc = r.peek
	r.pollFunc = func(fd uintptr) { r.peek(fd) }
	return r
}

// Read implements io.Reader.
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

// undisturbed does what reads something that must be read in one go. One nudge waits for
// that; who takes longer than until the next may be gone in the middle.
func (r *batchReader) deferInterrupt(read func()) {
	r.deferBudget = 1
	read()
	if r.deferBudget = 0; r.deferred {
		r.deferred = false
		r.interrupt()
	}
}

// ready waits until the next Read has something, so that nobody has to hold a
// buffer while nothing comes.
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

// nudge has who reads come back, with an error that says that time is over; calm
// lets him read again.
func (r *batchReader) interrupt() {
	r.interrupted.Store(true)
	r.conn.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // closed: the next read says it
}

func (r *batchReader) clearInterrupt() {
	r.interrupted.Store(false)
	r.conn.SetReadDeadline(time.Time{}) //nolint:errcheck // likewise
}

// peek finds out whether there is something to be read; it is called again when
// the socket has more.
func (r *batchReader) peek(fd uintptr) bool {
	r.readable = isReadable(fd)
	return r.readable
}

// wakeAt says how many bytes are to wake up who waits for the socket.
func (r *batchReader) setLowWater(low int) {
	if low != r.lowWater {
		r.lowWater = low
		r.raw.Control(func(fd uintptr) { setLowWater(fd, low) }) //nolint:errcheck // closed: the next read says it
	}
}
