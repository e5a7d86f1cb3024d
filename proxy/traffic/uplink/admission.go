package uplink

import (
	"context"
	"fmt"
	"time"

	"weir/proxy"
)

const (
	// A new stream is judged twice: early, by a share of its rate, and fully when its keyframes have averaged out.
	firstVerdictShare = 0.85
	firstVerdictDelay = 2 * time.Second
	lastVerdictDelay  = 10 * time.Second
	// rateTTL is how long a stream is admitted or refused by its last bit rate, without a new trial.
	rateTTL = time.Minute
	// leaveDelay is how long a refusal waits. A player that changes channels may request the new one just before the
	// edge notices that it has left the old one.
	leaveDelay = 400 * time.Millisecond
)

// A measuredRate is the bit rate of a stream that has ended.
type measuredRate struct {
	perSecond  float64
	at         time.Time
	wasRefused bool
}

// Admit is called before a new pull. It returns a refusal if the named stream has just been refused, and still does not
// fit.
func (s *Scheduler) Admit(ctx context.Context, name string) error {
	s.startedAt.Store(time.Now())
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

// The remaining methods need Scheduler.mu.

// judge closes the stream and returns its refusal, unless a share of its rate fits beside the watched streams that
// count.
func (st *Stream) judge(share float64, counts func(*Stream) bool) error {
	st.hasVerdict = true
	if rate := st.rate.perSecond(); st.scheduler.check(share*rate, counts) != nil {
		st.refusal = st.scheduler.check(rate, counts)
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

// isInTheWay reports whether a lingering pull takes what another stream needs. A stream that is behind may have a slow
// encoder or another link, so it counts only if this pull is delayed too. A new pull cannot show its delay before it
// plays, so it counts if the link has recently been congested.
func (st *Stream) isInTheWay(now time.Time) bool {
	const startTime, congestionTTL = 5 * time.Second, 5 * time.Minute
	s := st.scheduler
	isStarting := now.Sub(s.startedAt.Load()) < startTime && s.startedAt.Load().After(st.began)
	mayBeDelayed := st.lag.current > onTime/2 || st.isSegmented // a segment has time to spare
	switch {
	case st.lag.current > onTime && s.isHolding():
		s.shedAt.Store(now)
		return true
	case mayBeDelayed && now.Before(s.shedUntil.Load()):
		return true
	case s.capacity() == 0:
		return isStarting && (st.lag.current > minLag || now.Sub(s.shedAt.Load()) < congestionTTL)
	}
	total := 0.0
	if isStarting {
		total = st.rate.perSecond()
	}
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
	if r, _ := s.rates.Get(name); !r.wasRefused {
		return nil
	}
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
