// Package search finds an origin that can serve a viewer, when the origins of a pool differ.
//
// Pulls, relayed sessions, fills and proxied requests all go the same way. The balancer creates a [Search], and chooses
// the first origin with the help of its [Location]. The caller sends its request there, classifies the response as an
// [Answer], and passes it to [Run]. Unless that answer settles the request, Run has the caller ask the other origins,
// and records in the [Index] which of them have the stream. The package knows origins only by name, and sends no
// requests itself.
//
// Run is the only loop that repeats a request at other origins. The search is one [Policy] of it; HTTP adds failover,
// hedging and polling. [Attempts] limits what all of them together may send for one request of a viewer.
package search

import "time"

// A Pool is the set of origins that a search may ask.
type Pool interface {
	// Candidates returns the origins in order of preference, which keeps those of a tier together.
	Candidates() []Candidate
	// MarkFull makes an origin the last choice for the given time.
	MarkFull(origin string, d time.Duration)
	// RecordMiss counts a request for an unknown name against the MissRate of the origin that lacked it.
	RecordMiss(origin string)
	// RecordFailure counts a failure against an origin's health.
	RecordFailure(origin string, err error)
}

// A Candidate is an origin that a search may ask.
type Candidate struct {
	Name string
	Tier Tier
	// Service is the same for origins that are addresses of one store, and otherwise empty. They are asked in turn.
	Service string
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

// A Search describes where to look for one resource. A nil Search looks nowhere. One that has only a Pool is for
// a request that must not be searched for, but may follow other policies.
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

// IsUnknown reports whether no origin has served the resource, nor the stream that a segment may belong to.
func (s *Search) IsUnknown() bool {
	isOfStream := s.Location.isOwn || s.Location.isOfPath || s.Resource.Kind == Segment
	return s.Location.last == "" || !isOfStream
}

// WasServed reports whether an origin has served this very resource, or a manifest that lists such segments.
func (s *Search) WasServed() bool { return s.Location.isOwn && s.Location.last != "" }

// Note records the answer of an origin without asking any other, for a caller that chooses the next origin itself.
func (s *Search) Note(origin string, a Answer) {
	if s != nil {
		s.newProgress(reply{origin, a}, false).record()
	}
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
