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
	isReferred bool   // the viewer is about to log in at another origin, which may then serve it
	hasBegun   bool   // the budget has allowed the search
	hasEnded   bool   // its token has been returned
	isComplete bool   // all candidates have been asked
}

func (s *Search) newProgress(first reply, isOptional bool) *progress {
	p := &progress{Search: s, known: s.Location, replies: []reply{first}}
	p.isOptional = isOptional || first.Verdict == Outdated
	if first.Verdict == Served {
		p.winner = first.origin
	}
	return p
}

// budget returns the budget that pays for the search.
func (p *progress) budget() *budget {
	switch {
	case p.IsUnknown() && !p.isOptional && !p.Location.failedAt.IsZero():
		return &p.budgets.missing
	case p.IsUnknown() && !p.isOptional:
		return &p.budgets.unknown
	case p.isDoubtful():
		return &p.budgets.optional
	}
	return &p.budgets.moved
}

// rounds yields the groups of origins to ask, in order. One likely origin is asked free of charge, and all others only
// within the budget.
func (p *progress) rounds(ctx context.Context) iter.Seq[[]Candidate] {
	return func(yield func([]Candidate) bool) {
		all := p.Pool.Candidates()
		if c, ok := p.likeliest(all); ok && !yield([]Candidate{c}) {
			return
		}
		if !p.yieldOthers(ctx, yield, all) {
			return
		}
		i := slices.IndexFunc(all, func(c Candidate) bool {
			return c.Tier == AtLimit && !p.isCovered(c, all) && !slices.Contains(p.known.lacking, c.Name)
		})
		if i >= 0 {
			yield(all[i : i+1])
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
		mayAskHolder := isJustFound || len(p.asked) <= 1 && !p.isDoubtful()
		if ok && mayAskHolder && !yield([]Candidate{c}) {
			return false
		}
		if !isJustFound {
			return true
		}
	}
	for left := p.unasked(all); len(left) > 0; left = p.unasked(all) {
		round := nextRound(left)
		if !yield(round[:min(len(round), p.roundSize())]) || !slices.Contains(p.asked, round[0].Name) {
			return false // the request is settled, or has no attempts left
		}
	}
	p.isComplete = true
	return true
}

// nextRound returns the candidates of the first tier, with one address of each service.
func nextRound(left []Candidate) (round []Candidate) {
	for _, c := range left {
		isSameService := func(other Candidate) bool { return other.Service == c.Service }
		isRepeat := c.Service != "" && slices.ContainsFunc(round, isSameService)
		if c.Tier == left[0].Tier && !isRepeat {
			round = append(round, c)
		}
	}
	return round
}

// roundSize returns how many origins are asked at once. While all have answered and none lacks a segment, the others
// probably have it too, and each would start to send it.
func (p *progress) roundSize() int {
	const few = 3
	isLacking := slices.ContainsFunc(p.replies, func(r reply) bool { return r.Verdict != Full && r.Verdict != Broken })
	if p.Resource.Kind == Segment && !isLacking && len(p.replies) == len(p.asked) {
		return few
	}
	return maxRound
}

// isDoubtful reports whether the search is for a segment or a better playlist. If one origin of a stream lacks that,
// all probably do, and that says nothing about the stream.
func (p *progress) isDoubtful() bool { return p.isOptional || p.Resource.Kind == Segment }

// endSearch returns the search's token to its budget, or spends it if no origin serves the request.
func (p *progress) endSearch() {
	if p.hasBegun && !p.hasEnded {
		p.hasEnded = true
		p.budget().end(p.index.id(p.Resource), p.winner != "")
	}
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
		isRepeat := time.Since(p.known.failedAt) < repeatDelay
		if isRepeat && p.Resource.Kind == Manifest && p.known.failures >= offlineFailures {
			return false
		}
		ok, ended := p.budget().begin(p.index.id(p.Resource), isRepeat)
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
		return c.Tier == AtLimit || p.isCovered(c, all)
	})
}

// isCovered reports whether c has been asked, or its service has answered or is silent at two addresses.
func (p *progress) isCovered(c Candidate, all []Candidate) bool {
	if isAsked := slices.Contains(p.asked, c.Name); isAsked || c.Service == "" {
		return isAsked
	}
	silent := 0
	for _, other := range all {
		hasReplied := slices.ContainsFunc(p.replies, func(r reply) bool { return r.origin == other.Name })
		if other.Service == c.Service && slices.Contains(p.asked, other.Name) && !hasReplied {
			silent++
		}
	}
	return silent >= 2 || slices.ContainsFunc(p.replies, func(r reply) bool { return r.Service == c.Service })
}

// shareReplies repeats the answer of a service for its addresses that have not been asked.
func (p *progress) shareReplies() {
	for _, r := range p.replies {
		if r.Service == "" {
			continue
		}
		for _, c := range p.Pool.Candidates() {
			if c.Service == r.Service && !slices.Contains(p.asked, c.Name) {
				p.replies = append(p.replies, reply{c.Name, r.Answer})
			}
		}
	}
}

// likeliest returns an origin that probably has the resource. After a full or broken origin, any other does. After one
// that has only been asked whether it still lacks the resource, those that had it do. No origin is likely to have a
// version of a file that the first one lacks.
func (p *progress) likeliest(all []Candidate) (Candidate, bool) {
	first, now := p.replies[0], time.Now()
	if first.Verdict == Outdated && p.Resource.Kind != Manifest {
		return Candidate{}, false
	}
	hasLacked := slices.Contains(p.known.lacking, first.origin)
	if first.Verdict == Lacks || first.Verdict == Refuses && hasLacked {
		c, ok := p.holder(all)
		return c, ok && hasLacked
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
	if isFound {
		p.shareReplies()
	}
	switch {
	case p.index == nil, p.isUneventful():
	case isFound || !p.isDoubtful():
		p.index.update(p.Resource, p.applyReplies)
	case p.hasBegun && p.Location.isOwn:
		p.index.update(p.Resource, func(l *Location, now time.Time) { l.failedAt = now })
	}
	p.endSearch()
	if first := p.replies[0]; first.Verdict == Lacks && !isFound && p.index != nil && p.IsUnknown() {
		p.Pool.RecordMiss(first.origin)
	}
	for _, r := range p.replies {
		switch {
		case r.Verdict == Full && (isFound || p.isReferred || r.isCertainlyFull()):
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

// isOutdatedBy reports whether r shows that the resource must be looked for everywhere again: it has left its last
// origin, or has none and is requested from one that has lacked it before.
func (l *Location) isOutdatedBy(r reply) bool {
	isKnown := slices.Contains(l.holders, r.origin) || slices.Contains(l.lacking, r.origin)
	return r.Verdict == Lacks && isKnown && len(without(l.holders, r.origin)) == 0
}

// applyReplies updates the resource's location.
func (p *progress) applyReplies(l *Location, now time.Time) {
	if len(l.holders) == 0 && slices.Contains(l.lacking, p.replies[0].origin) {
		l.lacking = nil // the balancer has chosen each origin in turn, and starts again
	}
	if p.isReferred && l.isOutdatedBy(p.replies[0]) {
		l.lacking = nil // the viewer tries each origin in turn
	}
	isNowhere := p.isComplete
	for _, r := range p.replies {
		isNowhere = isNowhere && (r.Verdict == Lacks || r.Verdict == Broken)
		switch {
		case r.Verdict == Lacks:
			l.addLacking(r.origin, now)
		case r.Verdict != Served || r.isRedirect():
		case r.origin == p.winner:
			l.last, l.servedAt, l.failures = r.origin, now, 0
			fallthrough
		default:
			l.addHolder(r.origin)
		}
	}
	switch {
	case p.isReferred: // the search continues with the viewer's next request
	case p.hasBegun && p.winner == "":
		l.failedAt = now
		l.failures++
	case p.hasBegun:
		l.foundAt = now
	}
	// It may appear at all origins at once, or they all deny this viewer. A holder that is down does not change that.
	if isNowhere && (len(l.holders) == 0 || slices.Contains(l.lacking, l.last)) {
		l.lacking = nil
	}
}
