package search

import (
	"context"
	"slices"
	"time"
)

const (
	// roundTimeout is how long silent origins delay the next round. Their answers still count after that.
	roundTimeout = time.Second
	// downTimeout limits the wait for an origin that is down, since it delays every refusal.
	downTimeout = 500 * time.Millisecond
	// Once an origin serves the request, the others get another quarter of the time that it took, but at least
	// minGrace. The balancer's order thus decides among origins that are about as fast, and the index learns about all
	// of them.
	graceDivisor = 4
	minGrace     = 10 * time.Millisecond
)

// A Result is the outcome of a request at one origin.
type Result[T any] struct {
	Origin string
	Answer
	Value T // the caller's response or connection
}

// A Request is the caller's side of a search.
type Request[T any] struct {
	// Ask repeats the request at the named origin, and must return soon after ctx is done. If Run returns its result,
	// ctx ends only with that of Run. Unless IsSequential is set, it runs on a goroutine of its own, and must recover
	// panics.
	Ask func(ctx context.Context, origin string) (T, Answer)
	// Discard releases a value that Run does not return.
	Discard func(T)

	// IsSequential is set for a request with side effects, which is sent to one origin at a time.
	IsSequential bool
	// IsPending is set if the first origin has only been silent so far. It is then asked along with the others.
	IsPending bool
	// IsOptional is set if the first result is usable, and only a better one is wanted.
	IsOptional bool
	// IsLoginBound is set if the viewer's login is valid at one origin only, as with the nonce of Digest. The viewer
	// then needs the challenge of an origin that may serve it.
	IsLoginBound bool
	// Session says how the request relates to a session at an origin.
	Session Session
}

// A Session describes the session ID of a request. Origins refuse the IDs of other origins.
type Session uint8

// The values of Session.
const (
	NoSession      Session = iota
	KnownSession           // the first origin has issued it
	UnknownSession         // any origin may have issued it, through another edge or an earlier process
)

// Run takes the result of the origin that the balancer has chosen, and asks other origins until one serves the request
// or refuses the viewer. It returns the result of that origin, or else the most telling one. s may be nil.
func Run[T any](ctx context.Context, s *Search, first Result[T], req Request[T]) Result[T] {
	if s == nil {
		return first
	}
	if req.IsLoginBound { // each login is a run of the same search
		latest := *s
		latest.Location = s.index.locate(s.Resource)
		s = &latest
	}
	r := &race[T]{req: req, first: reply{first.Origin, first.Answer}, best: first}
	r.progress = s.newProgress(r.first, req.IsOptional)
	defer r.record()
	if r.isSettled() {
		return first
	}
	r.results, r.pending = make(chan Result[T]), map[string]context.CancelFunc{}
	if !req.IsPending {
		r.asked = append(r.asked, first.Origin)
	}
	for round := range r.rounds(ctx) {
		r.askRound(ctx, round)
		if r.isSettled() || ctx.Err() != nil {
			break
		}
	}
	r.finish()
	return r.best
}

// A race asks origins concurrently, and keeps the best result.
type race[T any] struct {
	*progress
	req     Request[T]
	first   reply // unlike replies, it may be read by the goroutines that ask
	best    Result[T]
	results chan Result[T]
	pending map[string]context.CancelFunc // by origin
	began   time.Time                     // of the last round
}

// askRound asks the origins of a round, and waits for their answers.
func (r *race[T]) askRound(ctx context.Context, round []Candidate) {
	r.began = time.Now()
	if r.req.IsSequential {
		r.askInTurn(ctx, round)
		return
	}
	for _, c := range round {
		attempt, cancel := context.WithCancel(ctx)
		r.pending[c.Name] = cancel
		go func() { r.results <- r.ask(attempt, cancel, c) }()
	}
	r.receive(time.After(roundTimeout), r.isServed)
}

// askInTurn asks one origin after the other, and last those that have lacked the resource.
func (r *race[T]) askInTurn(ctx context.Context, round []Candidate) {
	now := time.Now()
	slices.SortStableFunc(round, func(a, b Candidate) int {
		return int(r.known.At(a.Name, now)) - int(r.known.At(b.Name, now))
	})
	for _, c := range round {
		if r.isSettled() || ctx.Err() != nil {
			return
		}
		attempt, cancel := context.WithCancel(ctx)
		r.add(r.ask(attempt, cancel, c))
	}
}

func (r *race[T]) ask(ctx context.Context, cancel context.CancelFunc, c Candidate) Result[T] {
	if c.Tier == Down {
		defer time.AfterFunc(downTimeout, cancel).Stop()
	}
	value, answer := r.req.Ask(ctx, c.Name)
	if ctx.Err() != nil { // the origin is not at fault, and its response is unusable
		answer = Answer{}
	}
	if r.req.IsLoginBound && answer.isChallenge() && r.isRuledOut(c) { // the viewer would be led in a circle
		answer = Answer{}
	}
	return Result[T]{c.Name, answer, value}
}

// isRuledOut reports whether c was recently full or without the stream.
func (r *race[T]) isRuledOut(c Candidate) bool {
	isAbsent := r.Location.At(c.Name, time.Now()) == Absent && !r.Location.isOutdatedBy(r.first)
	return c.Tier >= LastResort || isAbsent
}

// receive adds the pending results until there is none left, timeout fires, or isDone reports true.
func (r *race[T]) receive(timeout <-chan time.Time, isDone func() bool) {
	for len(r.pending) > 0 && !isDone() {
		select {
		case res := <-r.results:
			delete(r.pending, res.Origin)
			r.add(res)
		case <-timeout:
			return
		}
	}
}

// finish waits for the origins that are still pending, or cancels them if they are no longer needed.
func (r *race[T]) finish() {
	if !r.isSettled() {
		r.receive(nil, r.isServed)
	}
	r.receive(time.After(max(minGrace, time.Since(r.began)/graceDivisor)), func() bool { return false })
	for _, cancel := range r.pending {
		cancel()
	}
	for range len(r.pending) {
		r.req.Discard((<-r.results).Value)
	}
}

// add keeps res if it is better than the best result so far, and discards the other one.
func (r *race[T]) add(res Result[T]) {
	r.replies = append(r.replies, reply{res.Origin, res.Answer})
	rank, bestRank := r.rank(res), r.rank(r.best)
	isPreferred := slices.Index(r.asked, res.Origin) < slices.Index(r.asked, r.best.Origin)
	if rank > bestRank || rank == bestRank && isPreferred {
		r.best, res = res, r.best
	}
	if r.isServed() {
		r.winner = r.best.Origin
	}
	r.isReferred = r.req.IsLoginBound && r.best.isChallenge()
	r.req.Discard(res.Value)
}

// rank orders results by how telling they are; higher is better.
func (r *race[T]) rank(res Result[T]) Verdict {
	// Other origins may well refuse what belongs to the first one's playlist or session.
	belongsToFirst := r.isDoubtful() || r.req.Session == KnownSession
	switch {
	case res.Verdict == Served:
		return Served
	case belongsToFirst && res.Origin != r.first.origin:
		return min(res.Verdict, Lacks)
	case r.req.IsLoginBound && res.Verdict == Refuses && res.Origin == r.first.origin:
		return Full // it is known to lack the stream, or else no other would have been asked
	case res.Verdict == Broken && r.isSoleHolder(res.Origin): // the stream is unavailable, but not gone
		return Full
	}
	return res.Verdict
}

// isSoleHolder reports whether the other origins were already known to lack what this one has.
func (r *race[T]) isSoleHolder(origin string) bool {
	l := &r.Location
	return l.isOwn && len(l.lacking) > 0 && slices.Equal(l.holders, []string{origin})
}

func (r *race[T]) isServed() bool { return r.best.Verdict == Served }

// isSettled reports whether no further origin needs to be asked.
func (r *race[T]) isSettled() bool {
	if r.best.Verdict != Refuses {
		return r.isServed()
	}
	// Many origins check credentials before they look for the stream.
	isElsewhere := r.Location.isOwn && slices.Contains(r.Location.lacking, r.best.Origin) && len(r.replies) == 1
	return !r.best.IsLogin && !isElsewhere && r.req.Session != UnknownSession
}
