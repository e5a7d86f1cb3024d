package uplink

import (
	"errors"
	"maps"
	"time"
)

const (
	sampleInterval = 200 * time.Millisecond
	// streamTTL is how long a stream keeps its share of the link without a sample.
	streamTTL = 4 * time.Second
	// burstTime is how long the bytes of a new stream are not measured, because servers begin with their GOP cache.
	burstTime = 300 * time.Millisecond
)

// ErrLingering asks for the end of a pull without viewers, because others need the link.
var ErrLingering = errors.New("other streams need the link to the origins")

// Config describes a Stream.
type Config struct {
	Name        string        // for Scheduler.Admit; "" for a proxied HTTP response
	Path, Query string        // for operators, so without credentials
	CanEnd      bool          // it is new, and may be ended if it does not fit
	Burst       time.Duration // delays the verdicts, which then disregard the bytes of that time
}

// A Stream is a live stream on the link. Its bit rate is known only once it plays, so a new one is on trial.
type Stream struct {
	Config
	scheduler *Scheduler

	// Only the caller of Count uses these.
	unsampled int
	sampledAt time.Time
	fits      bool // the result of the last sample

	// Scheduler.mu guards the rest.
	began, activeAt time.Time // of the first and the last sample
	ttl             time.Duration
	position        time.Duration // the highest so far
	advancedAt      time.Time     // when that last rose
	unmeasured      int           // bytes since then
	rate            averageRate
	lag             lagDetector
	isLingering     bool
	isOnTrial       bool
	hasVerdict      bool
	isClosed        bool
	refusal         error

	segments    segmentClock
	isSegmented bool   // its bytes and its lag are measured in the responses
	title       string // set only for a rendition; see proxy.LiveSegment
	isExcess    bool   // it is a rendition that does not fit
}

// An averageRate is the moving average of bytes per media time, which a congested link does not lower.
type averageRate struct {
	bytes    float64
	duration time.Duration
}

func (r *averageRate) add(bytes float64, d, window time.Duration) {
	keep := float64(window) / float64(window+d)
	r.bytes, r.duration = r.bytes*keep+bytes, time.Duration(float64(r.duration)*keep)+d
}

func (r averageRate) perSecond() float64 {
	if r.duration <= 0 {
		return 0
	}
	return r.bytes / r.duration.Seconds()
}

// NewStream returns a stream that counts from its first sample on.
func (s *Scheduler) NewStream(c Config) *Stream {
	return &Stream{Config: c, scheduler: s, ttl: streamTTL, fits: true, isOnTrial: c.CanEnd && s.capacity() > 0}
}

// A Sample is the progress of a pull.
type Sample struct {
	Bytes       int           // since the previous sample
	Position    time.Duration // the timestamp of the last frame
	Arrived     time.Time     // of that frame
	IsLingering bool
}

// Observe takes a sample, about five times a second. If the pull should end, it returns ErrLingering or a refusal.
func (st *Stream) Observe(p Sample) error {
	s, now := st.scheduler, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	st.isLingering = p.IsLingering
	if !st.isSegmented {
		s.count(live, p.Bytes, 0)
	}
	st.markActive(now)
	st.unmeasured += p.Bytes
	if err := st.observePosition(p, now); err != nil {
		return err
	}
	if st.isLingering && st.isInTheWay(now) {
		return ErrLingering
	}
	return nil
}

// observePosition measures the stream between two rises of its position. In MPEG-TS with one PCR per keyframe, those
// are a GOP apart, and lose that GOP if it has arrived much too early or too late.
func (st *Stream) observePosition(p Sample, now time.Time) error {
	passed, elapsed, bytes := p.Position-st.position, now.Sub(st.advancedAt), st.unmeasured
	if passed < sampleInterval*3/4 {
		return st.refusal
	}
	isFirst := st.advancedAt.IsZero()
	st.position, st.advancedAt, st.unmeasured = p.Position, now, 0
	if !st.isSegmented {
		st.observeLag(p.Position, p.Arrived)
	}
	switch {
	case isFirst:
		return nil
	case elapsed > 4*sampleInterval:
		passed = max(passed, elapsed)
	}
	return st.advance(float64(bytes), passed, now)
}

// Count is Observe for a stream whose timestamps are not known. One goroutine calls it for all bytes.
func (st *Stream) Count(n int, now time.Time) error {
	st.scheduler.count(live, n, 0)
	return st.measure(n, now)
}

// measure is Count for bytes that the scheduler has counted. A stream that does not fit arrives at just the rate that
// is left, so the measurement has a margin.
func (st *Stream) measure(n int, now time.Time) error {
	const margin = 1.05
	st.unsampled += n
	passed := now.Sub(st.sampledAt)
	if passed < sampleInterval {
		return nil
	}
	n, st.unsampled, st.sampledAt = st.unsampled, 0, now
	st.scheduler.mu.Lock()
	defer st.scheduler.mu.Unlock()
	st.markActive(now)
	bytes := margin * float64(n)
	if st.scheduler.addBacklog(0) > maxBacklog[live]*3/4 { // live streams fill the link, so this one may lack bytes
		bytes = max(bytes, st.rate.perSecond()*passed.Seconds())
	}
	err := st.advance(bytes, passed, now)
	st.fits = err == nil
	if st.isOnTrial && st.fits {
		st.fits = st.scheduler.check(st.rate.perSecond(), st.isJuniorTo) == nil
	}
	return err
}

// Reconnect records that a pull has a new source. It ends the trial of one that comes from another edge or process,
// whose viewers must not be lost when it moves to an origin.
func (st *Stream) Reconnect(isOrigin bool) {
	st.scheduler.mu.Lock()
	defer st.scheduler.mu.Unlock()
	st.lag, st.isSegmented = lagDetector{}, false
	st.isOnTrial = st.isOnTrial && isOrigin
}

// Close frees the stream's share of the link. st may be nil.
func (st *Stream) Close() {
	if st == nil {
		return
	}
	st.scheduler.mu.Lock()
	defer st.scheduler.mu.Unlock()
	st.close()
}

// The remaining methods need Scheduler.mu.

func (st *Stream) close() {
	if st.hasVerdict && st.Name != "" {
		st.scheduler.rates.Add(st.Name, measuredRate{st.rate.perSecond(), time.Now(), st.refusal != nil})
	}
	st.isClosed = true
	delete(st.scheduler.streams, st)
}

// advance measures the bit rate, and judges a stream on trial when that is due.
func (st *Stream) advance(bytes float64, passed time.Duration, now time.Time) error {
	age := now.Sub(st.began) - st.Burst
	switch {
	case age+st.Burst <= burstTime:
	case age < 0:
		st.rate.add(bytes, passed, time.Second)
	default:
		st.rate.add(bytes, passed, lastVerdictDelay)
	}
	isUrgent := age >= firstVerdictDelay/2 && st.scheduler.isHolding()
	switch {
	case !st.isOnTrial, st.isClosed, st.rate.duration < firstVerdictDelay/4:
	case age >= lastVerdictDelay:
		st.isOnTrial = false
		return st.judge(1, st.isJuniorTo)
	case !st.hasVerdict && (age >= firstVerdictDelay || isUrgent):
		return st.judge(firstVerdictShare, st.isJuniorTo)
	}
	return st.refusal
}

func (st *Stream) markActive(now time.Time) {
	s := st.scheduler
	if st.began.IsZero() {
		st.began = now
	}
	st.activeAt = now
	if !st.isClosed {
		s.streams[st] = struct{}{}
	}
	if now.Sub(s.sweptAt) > streamTTL {
		s.sweptAt = now
		maps.DeleteFunc(s.streams, func(other *Stream, _ struct{}) bool { return other.hasExpired(now) })
	}
}

func (st *Stream) hasExpired(now time.Time) bool { return now.Sub(st.activeAt) > st.ttl }
