// Package search finds an origin that can serve a viewer, when the origins of a pool differ.
//
// Pulls, relayed sessions, fills and proxied requests all go the same way. The balancer creates a [Search], and chooses
// the first origin with the help of its [Location]. The caller sends its request there, classifies the response as an
// [Answer], and passes it to [Run]. Unless that answer settles the request, Run has the caller ask the other origins,
// and records in the [Index] which of them have the stream. The package knows origins only by name, and sends no
// requests itself.
//
// The package is internal to Weir, and may change in any release. It is importable only because three top-level
// directories share it.
package search

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"
)

const (
	// A full origin gets no new viewers for the time in its Retry-After header, up to maxFullTTL, or else for fullTTL.
	fullTTL    = 5 * time.Second
	maxFullTTL = 30 * time.Second
	// maxRound limits the origins that are asked at once.
	maxRound = 32
)

// A Pool is the set of origins that a search may ask.
type Pool interface {
	// Candidates returns the origins in order of preference, which keeps those of a tier together.
	Candidates() []Candidate
	// MarkFull makes an origin the last choice for the given time.
	MarkFull(origin string, d time.Duration)
	// RecordFailure counts a failure against an origin's health.
	RecordFailure(origin string, err error)
}

// A Candidate is an origin that a search may ask.
type Candidate struct {
	Name string
	Tier Tier
}

// A Tier is a group of origins that are asked at the same time, after all earlier tiers.
type Tier uint8

// The tiers.
const (
	Primary    Tier = iota
	Backup          // also origins that are about to leave
	LastResort      // recently full, ejected or draining
	Down            // asked only briefly, in case it has just come back with the stream
	AtLimit         // the balancer itself refuses, which is more telling than that all others lack the stream
)

// A Search describes where to look for one resource. A nil Search looks nowhere.
type Search struct {
	Resource Resource
	Location Location // at the time of New
	Pool     Pool     // must be set before Run

	index   *Index
	budgets *Budgets
}

// New returns the search for r among origins with the given budgets.
func (x *Index) New(r Resource, budgets *Budgets) *Search {
	return &Search{Resource: r, Location: x.locate(r), index: x, budgets: budgets}
}

// Note records the answer of an origin without asking any other, for a caller that chooses the next origin itself.
func (s *Search) Note(origin string, a Answer) {
	if s != nil {
		s.newProgress(reply{origin, a}, false).record()
	}
}

// Prefer routes the resource to one origin rather than to another whose version is outdated.
func (s *Search) Prefer(origin, outdated string) {
	s.index.update(s.Resource, func(l *Location, now time.Time) {
		l.addLacking(outdated, now)
		l.holders, l.last, l.servedAt = []string{origin}, origin, now
		l.addHolder(origin)
	})
}

// Lists records that the manifest refers to the segment at path, so that such segments follow it between origins. Its
// directory does not suffice, because nginx-rtmp puts all streams into one.
func (s *Search) Lists(path string) {
	from, r := s.index.locate(s.Resource), s.Resource
	r.Kind, r.Path = Segment, path
	s.index.update(r, func(l *Location, _ time.Time) {
		*l = from
		l.path = ""
	})
}

// A reply is the answer of a named origin.
type reply struct {
	origin string
	Answer
}

// progress is the state of one run of a search.
type progress struct {
	*Search
	known      Location // the latest
	isOptional bool     // see Request.IsOptional
	replies    []reply  // the first is that of the balancer's choice
	asked      []string
	winner     string // the origin that serves the request; empty if there is none
	hasBegun   bool   // the budget has allowed the search
	isComplete bool   // all candidates have been asked
}

func (s *Search) newProgress(first reply, isOptional bool) *progress {
	p := &progress{Search: s, known: s.Location, isOptional: isOptional, replies: []reply{first}}
	if first.Verdict == Served {
		p.winner = first.origin
	}
	return p
}

// budget returns the budget that pays for the search.
func (p *progress) budget() *budget {
	isKnown := p.Location.last != ""
	switch {
	case p.isOptional, isKnown && p.Resource.Kind == Segment:
		return &p.budgets.optional
	case isKnown && p.Location.isOwn:
		return &p.budgets.moved
	}
	return &p.budgets.unknown
}

// rounds yields the groups of origins to ask, in order. One likely origin is asked free of charge, and all others only
// within the budget.
func (p *progress) rounds(ctx context.Context) iter.Seq[[]Candidate] {
	return func(yield func([]Candidate) bool) {
		p.asked = append(p.asked, p.replies[0].origin)
		all := p.Pool.Candidates()
		if c, ok := p.likeliest(all); ok && !p.yieldRound(yield, c) {
			return
		}
		if !p.yieldOthers(ctx, yield, all) {
			return
		}
		i := slices.IndexFunc(all, func(c Candidate) bool {
			return c.Tier == AtLimit && !slices.Contains(p.asked, c.Name) && !slices.Contains(p.known.lacking, c.Name)
		})
		if i >= 0 {
			p.yieldRound(yield, all[i])
		}
	}
}

// yieldOthers yields the origins that are left, tier by tier, if the budget allows it. It returns false as soon as
// yield does.
func (p *progress) yieldOthers(ctx context.Context, yield func([]Candidate) bool, all []Candidate) bool {
	for len(p.unasked(all)) > 0 {
		isJustFound := p.begin(ctx)
		if p.hasBegun {
			break
		}
		c, ok := p.holder(all)
		mayAskHolder := isJustFound || len(p.asked) == 1 && !p.isDoubtful()
		if ok && mayAskHolder && !p.yieldRound(yield, c) {
			return false
		}
		if !isJustFound {
			return true
		}
	}
	for left := p.unasked(all); len(left) > 0; left = p.unasked(all) {
		tier := left[0].Tier
		round := slices.DeleteFunc(left, func(c Candidate) bool { return c.Tier != tier })
		if !p.yieldRound(yield, round[:min(len(round), maxRound)]...) {
			return false
		}
	}
	p.isComplete = true
	return true
}

// isDoubtful reports whether the search is for a segment or a better playlist. If one origin of a stream lacks that,
// all probably do, and that says nothing about the stream.
func (p *progress) isDoubtful() bool { return p.isOptional || p.Resource.Kind == Segment }

func (p *progress) yieldRound(yield func([]Candidate) bool, round ...Candidate) bool {
	for _, c := range round {
		p.asked = append(p.asked, c.Name)
	}
	return yield(round)
}

// begin sets hasBegun if the budget allows the search. It first waits for another search for the same resource, or for
// those that hold the remaining tokens, and returns true if the resource has been found meanwhile.
func (p *progress) begin(ctx context.Context) (isJustFound bool) {
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	for foundAt := p.known.foundAt; ; {
		p.known = p.index.locate(p.Resource)
		if p.known.isOwn && p.known.foundAt.After(foundAt) {
			return true
		}
		ok, ended := p.budget().begin(p.index.id(p.Resource), time.Since(p.known.failedAt) < repeatDelay)
		if ended == nil {
			p.hasBegun = ok
			return false
		}
		select {
		case <-ended:
		case <-ctx.Done():
			return false
		}
	}
}

// unasked returns the candidates that are left to ask.
func (p *progress) unasked(all []Candidate) []Candidate {
	return slices.DeleteFunc(slices.Clone(all), func(c Candidate) bool {
		return c.Tier == AtLimit || slices.Contains(p.asked, c.Name)
	})
}

// likeliest returns an origin that probably has the resource. After a full or broken origin, any other does. After one
// that has only been asked whether it still lacks the resource, those that had it do.
func (p *progress) likeliest(all []Candidate) (Candidate, bool) {
	first, now := p.replies[0], time.Now()
	if first.Verdict == Lacks {
		c, ok := p.holder(all)
		return c, ok && slices.Contains(p.known.lacking, first.origin)
	}
	for _, c := range p.unasked(all) {
		if p.known.At(c.Name, now) != Absent {
			return c, true
		}
	}
	return Candidate{}, false
}

// holder returns the best origin left that has served the resource. A backup counts only if it was needed before.
func (p *progress) holder(all []Candidate) (Candidate, bool) {
	for _, c := range p.unasked(all) {
		isHolder := p.known.isOwn && slices.Contains(p.known.holders, c.Name)
		if isHolder && (c.Tier == Primary || len(p.known.lacking) > 0) {
			return c, true
		}
	}
	return Candidate{}, false
}

// record applies the replies to the index, the budget and the pool.
func (p *progress) record() {
	isFound := p.winner != ""
	switch {
	case p.isUneventful():
	case isFound || !p.isDoubtful():
		p.index.update(p.Resource, p.applyReplies)
	case p.hasBegun && p.Location.isOwn:
		p.index.update(p.Resource, func(l *Location, now time.Time) { l.failedAt = now })
	}
	if p.hasBegun {
		p.budget().end(p.index.id(p.Resource), isFound)
	}
	for _, r := range p.replies {
		switch {
		case r.Verdict == Full && (isFound || r.isCertainlyFull()):
			p.Pool.MarkFull(r.origin, min(cmp.Or(r.RetryAfter, fullTTL), maxFullTTL))
		case r.Verdict == Broken && isFound && r.Err != nil:
			p.Pool.RecordFailure(r.origin, r.Err)
		}
	}
}

// isUneventful reports whether the only reply is not worth an entry in the index.
func (p *progress) isUneventful() bool {
	first := p.replies[0]
	if len(p.replies) > 1 {
		return false
	}
	isExpectedSegment := p.Resource.Kind == Segment && !slices.Contains(p.Location.lacking, first.origin)
	return isExpectedSegment || first.isRedirect() || first.Verdict != Served && first.Verdict != Lacks
}

// applyReplies updates the resource's location.
func (p *progress) applyReplies(l *Location, now time.Time) {
	if len(l.holders) == 0 && slices.Contains(l.lacking, p.replies[0].origin) {
		l.lacking = nil // the balancer has chosen each origin in turn, and starts again
	}
	isNowhere := p.isComplete
	for _, r := range p.replies {
		isNowhere = isNowhere && r.Verdict == Lacks
		switch {
		case r.Verdict == Lacks:
			l.addLacking(r.origin, now)
		case r.Verdict != Served || r.isRedirect():
		case r.origin == p.winner:
			l.last, l.servedAt = r.origin, now
			fallthrough
		default:
			l.addHolder(r.origin)
		}
	}
	switch {
	case p.hasBegun && p.winner == "":
		l.failedAt = now
	case p.hasBegun:
		l.foundAt = now
	}
	if isNowhere && len(l.holders) == 0 { // it may appear at all origins at once, and must then be balanced
		l.lacking = nil
	}
}
