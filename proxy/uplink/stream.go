package uplink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"weir/proxy"
)

const (
	sampleInterval = 200 * time.Millisecond
	// streamTTL is how long a stream keeps its share of the link without a sample.
	streamTTL = 4 * time.Second
	// burstTime is how long the bytes of a new stream are not measured, because servers begin with their GOP cache.
	burstTime = 300 * time.Millisecond
	// A new stream is judged twice: early, and when its keyframes have averaged out.
	firstVerdictDelay = 2 * time.Second
	lastVerdictDelay  = 10 * time.Second
	// rateTTL is how long a stream is admitted or refused by its last bit rate, without a new trial.
	rateTTL = time.Minute
	// leaveDelay is how long a refusal waits. A player that changes channels may request the new one just before the
	// edge notices that it has left the old one.
	leaveDelay = 400 * time.Millisecond
)

// ErrLingering asks for the end of a pull without viewers, because others need the link.
var ErrLingering = errors.New("other streams need the link to the origins")

// Config describes a Stream.
type Config struct {
	Name        string // for Scheduler.Admit; "" for a proxied HTTP response
	Path, Query string // for operators, so without credentials
	CanEnd      bool   // it is new, and may be ended if it does not fit
}

// A Stream is a live stream on the link. Its bit rate is known only once it plays, so a new one is on trial.
type Stream struct {
	Config
	scheduler *Scheduler

	// Only the caller of Count uses these.
	unsampled int
	sampledAt time.Time

	// Scheduler.mu guards the rest.
	began, activeAt time.Time // of the first and the last sample
	ttl             time.Duration
	position        time.Duration // the highest so far
	rate            averageRate
	lag             lagDetector
	isLingering     bool
	isOnTrial       bool
	hasVerdict      bool
	isClosed        bool
	refusal         error

	segments    segmentClock
	isSegmented bool   // its bytes and its lag are measured in the responses
	title       string // set only for a rendition; see Segment
	isExcess    bool   // it is a rendition that does not fit
}

// An averageRate is the moving average of bytes per media time, which a congested link does not lower.
type averageRate struct {
	bytes    float64
	duration time.Duration
}

func (r *averageRate) add(bytes float64, d time.Duration) {
	keep := float64(lastVerdictDelay) / float64(lastVerdictDelay+d)
	r.bytes, r.duration = r.bytes*keep+bytes, time.Duration(float64(r.duration)*keep)+d
}

func (r averageRate) perSecond() float64 {
	if r.duration <= 0 {
		return 0
	}
	return r.bytes / r.duration.Seconds()
}

type measuredRate struct {
	perSecond float64
	at        time.Time
}

// NewStream returns a stream that counts from its first sample on.
func (s *Scheduler) NewStream(c Config) *Stream {
	return &Stream{Config: c, scheduler: s, ttl: streamTTL, isOnTrial: c.CanEnd && s.capacity() > 0}
}

// Admit returns a refusal if the named stream is known not to fit.
func (s *Scheduler) Admit(ctx context.Context, name string) error {
	check := func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.checkKnown(name)
	}
	if check() == nil {
		return nil
	}
	proxy.Sleep(ctx, leaveDelay)
	return check()
}

// AwaitVerdict returns the refusal of a stream that has just begun to play, or nil. It waits for the measurement only
// if a stream like the running ones would not fit.
func (st *Stream) AwaitVerdict(ctx context.Context) error {
	for deadline := time.Now().Add(firstVerdictDelay + time.Second); ; {
		isPending, err := st.verdict()
		if !isPending || time.Now().After(deadline) || !proxy.Sleep(ctx, sampleInterval/4) {
			return err
		}
	}
}

func (st *Stream) verdict() (isPending bool, refusal error) {
	s := st.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	if !st.isOnTrial || st.hasVerdict || st.isClosed {
		return false, st.refusal
	}
	guess := s.knownRate(st.Name)
	if guess == 0 {
		for other := range s.watched {
			guess = max(guess, other.rate.perSecond())
		}
	}
	return s.check(guess, st.isJuniorTo) != nil, nil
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
		st.observeLag(p.Position, p.Arrived)
	}
	passed := max(p.Position-st.position, 0)
	st.position += passed
	if err := st.advance(float64(p.Bytes), passed, now); err != nil {
		return err
	}
	if st.isLingering && st.isInTheWay(now) {
		return ErrLingering
	}
	return nil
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
	return st.advance(margin*float64(n), passed, now)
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
		st.scheduler.rates.Add(st.Name, measuredRate{st.rate.perSecond(), time.Now()})
	}
	st.isClosed = true
	delete(st.scheduler.streams, st)
}

// advance measures the bit rate, and judges a stream on trial when that is due.
func (st *Stream) advance(bytes float64, passed time.Duration, now time.Time) error {
	st.markActive(now)
	age := now.Sub(st.began)
	if age > burstTime {
		st.rate.add(bytes, passed)
	}
	isUrgent := age >= firstVerdictDelay/2 && st.scheduler.isHolding()
	switch {
	case !st.isOnTrial || st.isClosed:
	case age >= lastVerdictDelay:
		st.isOnTrial = false
		return st.judge(st.isJuniorTo)
	case !st.hasVerdict && (age >= firstVerdictDelay || isUrgent):
		return st.judge(st.isJuniorTo)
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

// judge closes the stream and returns its refusal, unless it fits beside the watched streams that count.
func (st *Stream) judge(counts func(*Stream) bool) error {
	st.hasVerdict, st.refusal = true, st.scheduler.check(st.rate.perSecond(), counts)
	if st.refusal != nil {
		st.close()
	}
	return st.refusal
}

// isJuniorTo reports whether other has the better claim to the link. The proxied responses of a path have none against
// its pull, to which their viewers are about to move.
func (st *Stream) isJuniorTo(other *Stream) bool {
	isReplaced := other.Name == "" && st.Name != "" && other.Path == st.Path
	if other == st || isReplaced {
		return false
	}
	return st.began.IsZero() || st.isExcess || !other.began.After(st.began)
}

// isInTheWay reports whether a lingering pull takes what a watched stream needs. A stream that has never kept time may
// have a slow encoder, so it counts only if this one is delayed too.
func (st *Stream) isInTheWay(now time.Time) bool {
	s := st.scheduler
	if now.Before(s.shedUntil.Load()) || s.isHolding() && st.lag.current > onTime {
		return true
	}
	if s.capacity() == 0 {
		return false
	}
	total := 0.0
	for other := range s.streams {
		total += other.rate.perSecond()
	}
	return total > s.capacity()
}

// watched yields the streams that have viewers and a share of the link.
func (s *Scheduler) watched(yield func(*Stream) bool) {
	now := time.Now()
	for st := range s.streams {
		if st.isLingering || st.isExcess || st.hasExpired(now) {
			continue
		}
		if !yield(st) {
			return
		}
	}
}

// knownRate returns the recent rate of the named stream, or 0.
func (s *Scheduler) knownRate(name string) float64 {
	if r, _ := s.rates.Get(name); time.Since(r.at) < rateTTL {
		return r.perSecond
	}
	return 0
}

func (s *Scheduler) checkKnown(name string) error {
	return s.check(s.knownRate(name), func(*Stream) bool { return true })
}

// check returns a refusal unless rate, in bytes per second, fits beside the watched streams that count.
func (s *Scheduler) check(rate float64, counts func(*Stream) bool) error {
	free := s.capacity()
	if free == 0 || rate == 0 {
		return nil
	}
	for st := range s.watched {
		if counts(st) {
			free -= st.rate.perSecond()
		}
	}
	if rate <= free {
		return nil
	}
	detail := fmt.Sprintf("the stream needs %.2f Mbit/s, and the link to the origin has %.2f Mbit/s left",
		8*rate/1e6, 8*max(free, 0)/1e6)
	return &proxy.Refusal{
		Reason: proxy.NoBandwidth, RetryAfter: 5 * time.Second, Detail: detail,
		Err: fmt.Errorf("%s (-origin.bandwidth %v)", detail, s.Bandwidth()),
	}
}
