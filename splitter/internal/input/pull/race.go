package pull

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/splitter/internal/live"
)

const (
	// hedgeDelay is how long the balancer's choice may be silent before the other origins are asked too.
	hedgeDelay = 100 * time.Millisecond
	// silenceDelay is how long an origin must be silent to count as lacking the stream. SRS may buffer for 350 ms.
	silenceDelay = 500 * time.Millisecond
	// Both grow by the round trips that precede the media, as estimated from the first dial, up to maxSetupDelay.
	setupRoundTrips = 6
	maxSetupDelay   = 2 * time.Second
	// recordTimeout is how long a winner waits for the search to record it. The search may still be queued.
	recordTimeout = 20 * time.Millisecond
	// repeatInterval is how often a feed that has lost its stream asks the origins again that have refused it.
	repeatInterval = 500 * time.Millisecond
)

// An originRace runs a search among origins that may stay silent about a stream that they lack, as RTMP servers do.
// The search takes a short silence for an answer, and so goes on to other origins and frees its budget. The session
// stays open nonetheless, since the stream may be about to start there. The first session with a sign of it wins.
type originRace struct {
	sup        *reconnectSupervisor
	search     *search.Search
	ctx        context.Context // of the sessions
	setupDelay time.Duration
	changed    chan struct{} // signals that an entry has ended; capacity 1
	decided    chan struct{} // closed when winner is set
	describing atomic.Int32  // sessions at RTSP origins, which always answer

	// Only await uses these.
	completedAt time.Time // see holdSessions
	forwardedTo string    // see enterForwarded

	mu      sync.Mutex
	entries []*raceEntry // the latest one of each origin
	winner  *raceEntry
}

// A raceEntry is one session of an originRace.
type raceEntry struct {
	origin string
	began  time.Time
	cancel context.CancelFunc
	done   chan struct{} // closed when the attempt is complete
	attempt
}

// mayUseRTMP reports whether the feed's origins include an RTMP server.
func (p *reconnectSupervisor) mayUseRTMP() bool {
	return !p.feed.IsResponse() && p.feed.Origins.PullsOverRTMP(p.feed.Path)
}

// awaitsStart reports whether the pull waits at silent origins for as long as its feed is requested.
func (p *reconnectSupervisor) awaitsStart() bool {
	return !p.hasPlayed && p.checked == nil && p.mayUseRTMP()
}

// awaitsReturn reports whether a new pull has come during an outage: an edge claims the stream, but could not serve it.
// A pull with a credential may have been refused for that instead.
func (p *reconnectSupervisor) awaitsReturn() bool {
	return p.awaitsStart() && !p.feed.HasCredential() && len(p.feed.Holders()) > 0
}

// watchClaims returns a function that reports whether another edge has found the stream whose start the pull awaits.
// It may have appeared at an origin that has refused this pull, and that is not asked again for a while.
func (p *reconnectSupervisor) watchClaims() (hasNewClaim func() bool) {
	isWatching := p.awaitsStart() && len(p.feed.Holders()) == 0
	return func() bool { return isWatching && len(p.feed.Holders()) > 0 }
}

// forwardedTo recognizes the origin to which an edge forwards the stream. It returns nil if none does, and for a pull
// that plays, which only dials in order to leave its origin.
func (p *reconnectSupervisor) forwardedTo() func(origin string) bool {
	if p.cfg.OriginOf == nil || p.checked == nil && p.feed.State() == live.Up {
		return nil
	}
	return p.cfg.OriginOf(p.feed.StreamKey)
}

// raceOrigins opens first, which is the balancer's choice, and searches the other origins if necessary. It returns the
// session that has the stream, or else a closed one and the most telling error.
func (p *reconnectSupervisor) raceOrigins(
	ctx context.Context, first *upstreamSession, dialTime time.Duration,
) (*upstreamSession, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &originRace{
		sup: p, search: first.link.Search, ctx: ctx, setupDelay: min(setupRoundTrips*dialTime, maxSetupDelay),
		changed: make(chan struct{}, 1), decided: make(chan struct{}),
	}
	entry, searched := r.enter(first.link.Origin, first), make(chan struct{})
	go func() {
		defer close(searched)
		defer proxy.Recover(p.feed.Log, proxy.ScopeSource, nil)
		r.runSearch(entry)
	}()
	isAbandoned := r.await(searched)
	if proxy.IsClosed(r.decided) {
		recording := time.After(recordTimeout)
		<-r.winner.done
		select {
		case <-searched:
		case <-recording:
		}
	}
	cancel()
	<-searched
	best := r.finish()
	if best.conn == nil {
		best.conn = first
	}
	if isAbandoned && r.winner == nil {
		best.err = live.ErrOriginsSilent
	}
	best.conn.isRaced, best.conn.isSearched = true, r.winner == nil
	return best.conn, best.err
}

// runSearch lets the search choose the origins that join first.
func (r *originRace) runSearch(first *raceEntry) {
	result := search.Result[struct{}]{Origin: first.origin, Answer: r.answerOf(r.ctx, first, hedgeDelay)}
	search.Run(r.ctx, r.search, result, search.Request[struct{}]{
		Ask: func(ctx context.Context, origin string) (struct{}, search.Answer) {
			return struct{}{}, r.answerOf(ctx, r.enter(origin, nil), silenceDelay)
		},
		Discard: func(struct{}) {}, IsPending: !first.hasFailed(),
	})
}

// answerOf waits for the answer of an entry, which lacks the stream if it is silent for the given time.
func (r *originRace) answerOf(ctx context.Context, e *raceEntry, silence time.Duration) search.Answer {
	select {
	case <-e.done:
	case <-r.decided:
	case <-ctx.Done():
	case <-time.After(time.Until(e.began.Add(r.setupDelay + silence))):
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.winner == e:
		return live.AnswerOf(nil)
	case r.winner != nil, ctx.Err() != nil:
		e.cancel()
		return search.Answer{}
	case e.hasFailed():
		return live.AnswerOf(e.err)
	}
	return search.Answer{Verdict: search.Lacks}
}

func (e *raceEntry) hasFailed() bool { return proxy.IsClosed(e.done) && e.err != nil }

// enter returns the entry of an origin, and starts one if there is none or it has failed. conn may be nil.
func (r *originRace) enter(origin string, conn *upstreamSession) *raceEntry {
	r.mu.Lock()
	defer r.mu.Unlock()
	isAtOrigin := func(e *raceEntry) bool { return e.origin == origin }
	i := slices.IndexFunc(r.entries, isAtOrigin)
	if i >= 0 && (r.winner != nil || !r.entries[i].hasFailed()) {
		return r.entries[i]
	}
	ctx, cancel := context.WithCancel(r.ctx)
	if r.winner != nil {
		cancel()
	}
	e := &raceEntry{origin: origin, began: time.Now(), cancel: cancel, done: make(chan struct{})}
	e.conn, r.entries = conn, append(slices.DeleteFunc(r.entries, isAtOrigin), e)
	go r.open(ctx, e)
	return e
}

// open completes the attempt of an entry.
func (r *originRace) open(ctx context.Context, e *raceEntry) {
	defer proxy.Notify(r.changed)
	defer close(e.done)
	defer proxy.Recover(r.sup.feed.Log, proxy.ScopeSource, e.abort)
	if e.conn == nil {
		e.attempt = r.sup.dialAt(ctx, e.origin, r.search)
	}
	if e.err != nil {
		return
	}
	if e.conn.isRTMPOrigin() {
		e.conn.onFound = func() { r.decide(e) }
		if r.sup.awaitsStart() {
			e.conn.tracksTimeout = r.sup.openTimeout()
		}
	} else {
		r.describing.Add(1)
		defer r.describing.Add(-1)
	}
	e.err = e.conn.open(ctx)
	if e.err == nil {
		r.decide(e)
	}
}

// decide makes e the winner and ends the other sessions, unless there is a winner already.
func (r *originRace) decide(e *raceEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.winner != nil {
		return
	}
	r.winner = e
	close(r.decided)
	for _, other := range r.entries {
		if other != e {
			other.cancel()
		}
	}
}

// await returns when there is a winner, or no reason to wait for one. isAbandoned reports that origins are silent, but
// no viewer waits for them.
func (r *originRace) await(searched <-chan struct{}) (isAbandoned bool) {
	repeat, began := time.NewTicker(repeatInterval), time.Now()
	defer repeat.Stop()
	// To the search, a refused credential looks like a missing stream, so strangers may have spent its budget. An
	// origin that stays silent has accepted the credential, which then earns one round free of charge.
	hasFreeRound := r.sup.feed.HasCredential()
	awaitsStart, hasNewClaim := r.sup.awaitsStart(), r.sup.watchClaims()
	if awaitsStart {
		defer r.sup.feed.SetSilent(false)
	}
	for searched != nil || r.isOpen() {
		isSilent := searched == nil && !proxy.IsClosed(r.decided) && time.Since(began) >= silenceDelay
		if isSilent && r.describing.Load() == 0 && !r.sup.outwaitsSilence() {
			return true
		}
		if awaitsStart && !r.holdSessions(began) {
			return false
		}
		select {
		case <-r.decided:
			return false
		case <-searched:
			searched = nil
		case <-r.changed:
		case <-repeat.C:
			if hasNewClaim() {
				return false
			}
			isReconnecting := (r.sup.hasPlayed || r.sup.isFailureInherited) && time.Since(began) < r.sup.cfg.Timeout
			if isReconnecting || r.sup.awaitsReturn() || (hasFreeRound && r.isOpen()) {
				hasFreeRound = false
				r.enterAll()
			}
			r.enterForwarded()
		}
	}
	return false
}

// holdSessions reports whether a pull that awaits the start of its stream keeps its sessions. Once per timeout, it
// opens those that are missing.
func (r *originRace) holdSessions(began time.Time) bool {
	feed, timeout := r.sup.feed, r.sup.cfg.Timeout
	r.mu.Lock()
	hasAnswer := slices.ContainsFunc(r.entries, func(e *raceEntry) bool {
		return e.hasFailed() && rankOf(e.err) > int(search.Lacks)
	})
	r.mu.Unlock()
	isDescribing := r.describing.Load() > 0
	feed.SetSilent(!hasAnswer && !isDescribing)
	switch waited := time.Since(began); {
	case waited < timeout, isDescribing:
		return true
	case hasAnswer, !feed.IsRequested():
		return false
	case waited >= 2*timeout && time.Since(r.completedAt) >= timeout:
		r.completedAt = time.Now()
		r.enterAll()
	}
	return true
}

// enterForwarded waits at the origin to which an edge has begun to forward the stream, even if the search has not asked
// there. It does so once, because that origin may be refusing the viewer.
func (r *originRace) enterForwarded() {
	hasStream := r.sup.forwardedTo()
	if hasStream == nil {
		return
	}
	for _, c := range r.search.Pool.Candidates() {
		if hasStream(c.Name) && c.Name != r.forwardedTo {
			r.forwardedTo = c.Name
			r.enter(c.Name, nil)
		}
	}
}

// outwaitsSilence reports whether viewers gain from waiting for silent origins. It refuses the tentative ones.
func (p *reconnectSupervisor) outwaitsSilence() bool {
	if p.hasPlayed {
		return !p.hasEncoderChanged()
	}
	return p.checked != nil || p.feed.NoteSilence()
}

// isOpen reports whether a session still waits for the stream, and no origin has said where that is.
func (r *originRace) isOpen() (isOpen bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.entries {
		if e.hasFailed() && redirectTarget(e.err) != nil {
			return false
		}
		isOpen = isOpen || !e.hasFailed()
	}
	return isOpen
}

// enterAll waits at every origin where the encoder of a lost stream may appear, including the one that it has left.
// That is not charged to the search's budget, which a failed origin's streams would exhaust.
func (r *originRace) enterAll() {
	for _, c := range r.search.Pool.Candidates() {
		if c.Tier < search.Down {
			r.enter(c.Name, nil)
		}
	}
	p := r.sup
	isLost := p.outage.tries > 0 || p.isFailureInherited // otherwise the feed is leaving an origin that works
	if isLost && p.avoid != "" && !slices.Contains(p.mismatched, p.avoid) {
		r.enter(p.avoid, nil)
	}
}

// finish waits for the entries, which must have been canceled. It returns the best one, and closes the others.
func (r *originRace) finish() attempt {
	for _, e := range r.entries {
		<-e.done
	}
	if r.winner == nil {
		return slices.MaxFunc(r.entries, func(a, b *raceEntry) int { return rankOf(a.err) - rankOf(b.err) }).attempt
	}
	for _, e := range r.entries {
		if e != r.winner {
			e.discard()
		}
	}
	r.search.Note(r.winner.origin, live.AnswerOf(r.winner.err)) // the search may have ended before
	return r.winner.attempt
}

// rankOf orders the errors of origins by how telling they are; higher is better.
func rankOf(err error) int {
	if redirectTarget(err) != nil {
		return int(search.Served)
	}
	return int(live.AnswerOf(err).Verdict)
}
