// Package uplink shares the link to the origins between live streams, other viewers and background transfers.
//
// A receiver can limit a TCP sender only by reading more slowly. A Scheduler therefore paces the bodies of HTTP
// responses (body.go). It counts pulls, but never delays them. If the link's bandwidth is known, it also refuses a new
// Stream that does not fit (admission.go). Otherwise it acts only while a stream falls behind the clock (lag.go).
//
// The package starts no goroutines and calls nothing back, so its methods may be called with any lock held, unless they
// take a context.
package uplink

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/sys/hashlru"
	"weir/proxy/sys/moment"
	"weir/proxy/traffic/manifest"
)

// A class is the priority of a transfer. The first is the highest.
type class uint8

const (
	live class = iota
	viewer
	background
	classes
)

// maxBacklog is how far ahead of the link the reads of each class may be. A class that uses the whole link keeps the
// backlog above the limits of the lower ones.
var maxBacklog = [classes]time.Duration{230 * time.Millisecond, 130 * time.Millisecond, 30 * time.Millisecond}

const (
	// payloadShare is the part of the bandwidth that is handed out. Packet headers take 4%, and the rest keeps the
	// link's queue short.
	payloadShare = 0.9
	// behindFactor slows other viewers further while a stream is behind. Their socket buffers take more from the link
	// than is read until they are full, and the link may have less than its stated bandwidth.
	behindFactor = 4
	// quantum is the link's time that one read may take.
	quantum = 10 * time.Millisecond
	// After maxPause, a transfer reads minRead bytes out of turn, so that no idle timeout ends it.
	maxPause = time.Second
	minRead  = 256
)

// A Scheduler manages one link. It is safe for concurrent use.
type Scheduler struct {
	// Streams says which requests are for live segments. It may be replaced before the first use.
	Streams *manifest.Index

	bandwidth atomic.Int64 // bits per second; 0 if unknown
	distant   atomic.Int64 // origins
	received  [classes]atomic.Int64
	turns     [classes]chan struct{} // held by the transfer of a class that reads next
	holdUntil moment.Time            // background transfers wait until then
	busyUntil moment.Time            // a transfer has recently waited for maxPause in vain
	shedUntil moment.Time            // likewise, if the stream has kept time before

	backgroundAt moment.Time // when a background transfer last read
	startedAt    moment.Time // when a pull last started
	shedAt       moment.Time // when a lingering pull last ended for a delay

	backlogMu sync.Mutex
	idleAt    time.Time // when the link will have carried the bytes read so far

	rates      *hashlru.Map[string, measuredRate] // by the name of a stream
	renditions *hashlru.Map[string, *Stream]      // likewise

	mu      sync.Mutex // also guards each Stream
	streams map[*Stream]struct{}
	sweptAt time.Time
}

// maxNames bounds the streams whose bit rate is remembered, and the renditions.
const maxNames = 4096

// New returns a Scheduler for a link of unknown bandwidth.
func New() *Scheduler {
	s := &Scheduler{
		streams: map[*Stream]struct{}{}, Streams: manifest.NewIndex(),
		rates: hashlru.New[string, measuredRate](maxNames), renditions: hashlru.New[string, *Stream](maxNames),
	}
	for c := range classes {
		s.turns[c] = make(chan struct{}, 1)
	}
	return s
}

// SetBandwidth states the bandwidth, or with 0 that it is unknown. It applies to running transfers too, but ends no
// stream that has been admitted.
func (s *Scheduler) SetBandwidth(r proxy.BitRate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bandwidth.Swap(int64(r)) == int64(r) {
		return
	}
	for st := range s.watched {
		st.isOnTrial = false
	}
}

// Bandwidth returns the value of SetBandwidth.
func (s *Scheduler) Bandwidth() proxy.BitRate { return proxy.BitRate(s.bandwidth.Load()) }

// capacity returns the bytes per second that are handed out, or 0 if there is no limit.
func (s *Scheduler) capacity() float64 { return payloadShare * float64(s.bandwidth.Load()) / 8 }

// AddDistant changes the number of HTTP origins that are not in the edge's own network.
func (s *Scheduler) AddDistant(n int) { s.distant.Add(int64(n)) }

// IsSlow reports whether the link may be narrow, so that the order of transfers matters.
func (s *Scheduler) IsSlow() bool { return s.bandwidth.Load() > 0 || s.distant.Load() > 0 }

// IsBusy reports whether background transfers have to wait, so that a new one would only occupy a connection.
func (s *Scheduler) IsBusy() bool { return s.isHolding() || time.Now().Before(s.busyUntil.Load()) }

func (s *Scheduler) isHolding() bool { return time.Now().Before(s.holdUntil.Load()) }

// isPaced reports whether the reads of a class may have to wait.
func (s *Scheduler) isPaced(c class) bool {
	return s.bandwidth.Load() > 0 || c == background && s.isHolding()
}

// count records n bytes that have arrived, of which paid have already been added to the backlog.
func (s *Scheduler) count(c class, n, paid int) {
	s.received[c].Add(int64(n))
	if c == background {
		s.backgroundAt.Store(time.Now())
	}
	if c == viewer && s.capacity() > 0 && time.Now().Before(s.shedUntil.Load()) {
		n *= behindFactor
	}
	s.addBacklog(n - paid)
}

// addBacklog adds n bytes to the backlog, and returns its duration. Pulls that exceed the bandwidth add at most a
// second, which the others would have to make up for later.
func (s *Scheduler) addBacklog(n int) time.Duration {
	capacity := s.capacity()
	if capacity == 0 {
		return 0
	}
	s.backlogMu.Lock()
	defer s.backlogMu.Unlock()
	now := time.Now()
	backlog := max(s.idleAt.Sub(now), 0) + time.Duration(float64(n)/capacity*float64(time.Second))
	s.idleAt = now.Add(min(backlog, time.Second))
	return backlog
}

// await blocks until a transfer may read, and returns how many of size bytes. It has added those to the backlog.
func (s *Scheduler) await(ctx context.Context, d *proxy.Demand, size int) int {
	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	for ctx.Err() == nil {
		if n := s.awaitTurn(ctx, d, size); n > 0 {
			return n
		}
	}
	if ctx.Err() == context.DeadlineExceeded {
		s.busyUntil.Store(time.Now().Add(2 * maxPause))
	}
	size = min(size, minRead)
	s.addBacklog(size)
	return size
}

// awaitTurn is await within one class. It returns 0 if ctx is done or the class changes.
func (s *Scheduler) awaitTurn(ctx context.Context, d *proxy.Demand, size int) int {
	c := classOf(d)
	var promoted <-chan struct{}
	if c == background {
		promoted = d.Promoted()
	}
	select {
	case s.turns[c] <- struct{}{}:
		defer func() { <-s.turns[c] }()
	case <-promoted:
		return 0
	case <-ctx.Done():
		return 0
	}
	for s.mustWait(c) {
		if !proxy.Sleep(ctx, quantum) || classOf(d) != c {
			return 0
		}
	}
	if capacity := s.capacity(); capacity > 0 {
		size = int(min(float64(size), math.Ceil(capacity*quantum.Seconds())))
	}
	s.addBacklog(size)
	return size
}

func (s *Scheduler) mustWait(c class) bool {
	return c == background && s.isHolding() || s.addBacklog(0) > maxBacklog[c]
}
