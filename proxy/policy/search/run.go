package search

import (
	"context"
	"iter"
	"net/http"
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

// A Round is one step of Run: it asks some origins at once, and waits until they have answered, an origin serves the
// request, or Timeout has passed. Answers still count after that. A round without origins waits for any answer.
type Round struct {
	Origins []Candidate
	Timeout time.Duration
}

// A Policy yields the rounds for one reason to ask other origins. It is stopped when the request is settled.
type Policy = iter.Seq[Round]

// A Request is the caller's side of a search.
type Request[T any] struct {
	// Ask repeats the request at the named origin, and must return soon after ctx is done. If Run returns its result,
	// ctx ends only with that of Run. Unless IsSequential is set, it runs on a goroutine of its own, and must recover
	// panics.
	Ask func(ctx context.Context, origin string) (T, Answer)
	// Discard releases a value that Run does not return.
	Discard func(T)
	// Policies returns the policies to follow, in order. If it is nil, the only one is Race.Search.
	Policies func(*Race[T]) []Policy
	// IsBetter decides between values with the same verdict. If it is nil or prefers neither, the earlier origin wins.
	IsBetter func(a, b T) bool

	// IsSequential is set for a request with side effects, which is sent to one origin at a time.
	IsSequential bool
	// IsPending is set if the first origin has only been silent so far. It may then be asked like the others.
	IsPending bool
	// IsPatient is set if a refusal settles nothing while an origin that was asked earlier may still serve the viewer.
	IsPatient bool
	// IsOptional is set if the first result is usable, and only a better one is wanted.
	IsOptional bool
	// IsLoginBound is set if the viewer's login is valid at one origin only, as with the nonce of Digest. The viewer
	// then needs the challenge of an origin that may serve it.
	IsLoginBound bool
	// Session says how the request relates to a session at an origin.
	Session Session
	// Attempts is the budget of an HTTP request. It may be nil.
	Attempts *Attempts
}

// A Session describes the session ID of a request. Origins refuse the IDs of other origins.
type Session uint8

// The values of Session.
const (
	NoSession      Session = iota
	KnownSession           // the first origin has issued it
	UnknownSession         // any origin may have issued it, through another edge or an earlier process
)

// Run is the loop of attempts. It takes the result of the origin that the balancer has chosen, and asks the origins
// that the policies name until one serves the request or refuses the viewer, or req.Attempts are spent. It
// returns the result of that origin, or else the most telling one. s may be nil.
func Run[T any](ctx context.Context, s *Search, first Result[T], req Request[T]) Result[T] {
	attempts := req.Attempts
	isDoubted := first.Verdict == Lacks && attempts.DoubtsLack()
	if s == nil || isDoubted && !s.Location.isElsewhere(first.Origin) {
		return first
	}
	if req.IsLoginBound { // each login is a run of the same search
		latest := *s
		latest.Location = s.index.locate(s.Resource)
		s = &latest
	}
	if first.Verdict == Served { // the common case needs no Race
		s.newProgress(reply{first.Origin, first.Answer}, req.IsOptional).record()
		return first
	}
	r := &Race[T]{ctx: ctx, req: req, first: reply{first.Origin, first.Answer}, best: first}
	r.progress = s.newProgress(r.first, req.IsOptional)
	defer r.record()
	if r.isSettled() {
		return first
	}
	r.results, r.pending = make(chan Result[T]), map[string]context.CancelFunc{}
	if !req.IsPending {
		r.asked = append(r.asked, first.Origin)
	}
	for round := range r.allRounds {
		spare := attempts.spare()
		if req.IsPending && !slices.Contains(r.asked, first.Origin) { // its request is under way
			spare++
		}
		if spare == 0 && len(r.pending) == 0 {
			break
		}
		if len(round.Origins) > spare {
			round = Round{round.Origins[:spare], min(round.Timeout, roundTimeout)}
		}
		r.askRound(round)
		if r.isSettled() || ctx.Err() != nil {
			break
		}
	}
	r.finish()
	return r.best
}

// A Race is the state of Run, which asks origins concurrently and keeps the best result. Only policies may use it.
type Race[T any] struct {
	*progress
	ctx     context.Context
	req     Request[T]
	first   reply // unlike replies, it may be read by the goroutines that ask, if IsLoginBound is set
	best    Result[T]
	results chan Result[T]
	pending map[string]context.CancelFunc // by origin
	round   []Candidate                   // the last that had origins
	began   time.Time                     // of that round
}

// Best returns the best result so far.
func (r *Race[T]) Best() Result[T] { return r.best }

// Lacking returns the origins that have lacked the resource, in the order in which they were asked.
func (r *Race[T]) Lacking() []string {
	return slices.DeleteFunc(slices.Clone(r.asked), func(origin string) bool {
		return !slices.ContainsFunc(r.replies, func(a reply) bool { return a.origin == origin && a.Verdict == Lacks })
	})
}

// IsPending reports whether the answer of the named origin is outstanding.
func (r *Race[T]) IsPending(origin string) bool { return r.pending[origin] != nil }

// HasPending reports whether any answer is outstanding.
func (r *Race[T]) HasPending() bool { return len(r.pending) > 0 }

// Abandon cancels the pending requests.
func (r *Race[T]) Abandon() {
	for _, cancel := range r.pending {
		cancel()
	}
}

// Search is the policy that looks for the resource at the origins that have not been asked.
func (r *Race[T]) Search(yield func(Round) bool) {
	before := len(r.asked)
	for origins := range r.rounds(r.ctx) {
		if !yield(Round{origins, roundTimeout}) {
			return
		}
	}
	if !slices.ContainsFunc(r.asked[before:], r.IsPending) { // others need not wait for the policies that follow
		r.endSearch()
	}
}

func (r *Race[T]) allRounds(yield func(Round) bool) {
	policies := []Policy{r.Search}
	if r.req.Policies != nil {
		policies = r.req.Policies(r)
	}
	for _, policy := range policies {
		for round := range policy {
			if !yield(round) {
				return
			}
		}
	}
}

// askRound asks the origins of a round, and waits for their answers.
func (r *Race[T]) askRound(round Round) {
	if len(round.Origins) == 0 {
		r.pause(round.Timeout)
		return
	}
	r.round, r.began = round.Origins, time.Now()
	for _, c := range round.Origins {
		r.asked = append(r.asked, c.Name)
	}
	if r.req.IsSequential {
		r.askInTurn(r.ctx, round.Origins)
		return
	}
	for _, c := range round.Origins {
		attempt, cancel := context.WithCancel(r.ctx)
		r.pending[c.Name] = cancel
		go func() { r.results <- r.ask(attempt, cancel, c) }()
	}
	r.receive(time.After(round.Timeout), func() bool { return r.isServed() || r.isRoundOver() })
}

func (r *Race[T]) isRoundOver() bool {
	return !slices.ContainsFunc(r.round, func(c Candidate) bool { return r.IsPending(c.Name) })
}

// pause waits for one answer, but no longer than d.
func (r *Race[T]) pause(d time.Duration) {
	select {
	case res := <-r.results:
		r.add(res)
	case <-time.After(d):
	case <-r.ctx.Done():
	}
}

// askInTurn asks one origin after the other, and last those that have lacked the resource.
func (r *Race[T]) askInTurn(ctx context.Context, round []Candidate) {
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

func (r *Race[T]) ask(ctx context.Context, cancel context.CancelFunc, c Candidate) Result[T] {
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
func (r *Race[T]) isRuledOut(c Candidate) bool {
	isAbsent := r.Location.At(c.Name, time.Now()) == Absent && !r.Location.isOutdatedBy(r.first)
	return c.Tier >= LastResort || isAbsent
}

// receive adds the pending results until there is none left, timeout fires, or isDone reports true.
func (r *Race[T]) receive(timeout <-chan time.Time, isDone func() bool) {
	for len(r.pending) > 0 && !isDone() {
		select {
		case res := <-r.results:
			r.add(res)
		case <-timeout:
			return
		}
	}
}

// finish waits for the origins that are still pending, or cancels them if they are no longer needed.
func (r *Race[T]) finish() {
	if !r.isSettled() {
		r.receive(nil, r.isServed)
	}
	if slices.ContainsFunc(r.round, func(c Candidate) bool { return c.Name == r.best.Origin }) {
		r.receive(time.After(max(minGrace, time.Since(r.began)/graceDivisor)), r.isRoundOver)
	}
	r.Abandon()
	for range len(r.pending) {
		r.req.Discard((<-r.results).Value)
	}
}

// add keeps res if it is better than the best result so far, and discards the other one.
func (r *Race[T]) add(res Result[T]) {
	delete(r.pending, res.Origin)
	r.replies = append(r.replies, reply{res.Origin, res.Answer})
	if r.isBetter(res, r.best) {
		r.best, res = res, r.best
	}
	if r.isServed() {
		r.winner = r.best.Origin
	}
	r.isReferred = r.req.IsLoginBound && r.best.isChallenge()
	r.req.Discard(res.Value)
}

func (r *Race[T]) isBetter(a, b Result[T]) bool {
	switch {
	case r.rank(a) != r.rank(b):
		return r.rank(a) > r.rank(b)
	case r.req.IsBetter != nil && r.req.IsBetter(a.Value, b.Value):
		return true
	case r.req.IsBetter != nil && r.req.IsBetter(b.Value, a.Value):
		return false
	}
	return r.precedes(a.Origin, b.Origin)
}

// precedes reports whether one origin was asked before another.
func (r *Race[T]) precedes(a, b string) bool {
	return slices.Index(r.asked, a) < slices.Index(r.asked, b)
}

// rank orders results by how telling they are; higher is better.
func (r *Race[T]) rank(res Result[T]) Verdict {
	// Other origins may well refuse what belongs to the first one's playlist or session.
	belongsToFirst := r.isDoubtful() && r.first.Verdict != Full || r.req.Session == KnownSession
	switch {
	case res.Verdict >= Outdated:
		return res.Verdict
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
func (r *Race[T]) isSoleHolder(origin string) bool {
	l := &r.Location
	return l.isOwn && len(l.lacking) > 0 && slices.Equal(l.holders, []string{origin})
}

func (r *Race[T]) isServed() bool { return r.best.Verdict == Served }

// isSettled reports whether no further origin needs to be asked.
func (r *Race[T]) isSettled() bool {
	if r.best.Verdict != Refuses {
		return r.isServed()
	}
	for origin := range r.pending {
		if r.req.IsPatient && r.precedes(origin, r.best.Origin) {
			return false
		}
	}
	if r.best.Status == http.StatusGone { // the link has expired, wherever the stream or its session is
		return true
	}
	// Many origins check credentials before they look for the stream.
	isElsewhere := r.Location.isOwn && slices.Contains(r.Location.lacking, r.best.Origin) && len(r.replies) == 1
	return !r.best.IsLogin && !isElsewhere && r.req.Session != UnknownSession
}
