// Package check holds what the cache needs to let an origin judge each viewer of a stored response: the verdicts, what
// they cover, the comparison of a check's response with the stored one, and the limits on checks in flight.
//
// A viewer is admitted to a scope while two acceptances stand: its own, for ViewerTTL, and that of anyone, for
// verdict.TTL. The second ends expired links and withdrawn files. While the origin leaves checks unanswered, a viewer
// continues for verdict.Grace after its own has expired.
//
// All tables are keyed by a 64-bit HighwayHash, and hold no names or credentials. The package sends no requests.
package check

import (
	"crypto/rand"
	"encoding/gob"
	"time"

	"weir/proxy/policy/verdict"
	"weir/proxy/sys/host"
)

const (
	// ViewerTTL is how long the verdict on one viewer stands.
	ViewerTTL = 5 * time.Minute

	// A renewal begins this long before an acceptance expires. Players request a rendition at least every 15 s.
	viewerMargin, anyoneMargin = time.Minute, verdict.TTL / 2
	// These are the times between two unanswered renewals.
	viewerRetryDelay, scopeRetryDelay = 15 * time.Second, 5 * time.Second

	replicasTTL = time.Hour

	// MaxVerdicts holds 200,000 viewers with ten verdicts each, in at most MaxVerdictBytes. A viewer whose verdict has
	// been evicted is checked again.
	MaxVerdicts     = 1 << 21
	MaxVerdictBytes = 80 << 20
	// maxScopes bounds each table of scopes, at up to 96 bytes an entry.
	maxScopes = 1 << 18
)

// An acceptance is the origin's answer to a check, and the state of its renewal.
type acceptance struct {
	Expires instant
	AskedAt instant // of the last check, unless that has been answered
}

func (a acceptance) keptUntil() instant { return a.Expires.add(verdict.Grace) }

func (a acceptance) isUnanswered(now instant) bool { return now < a.AskedAt.add(verdict.TTL) }

func (a acceptance) holds(now instant) bool { return now < a.Expires || a.isUnanswered(now) }

func (a acceptance) isDue(now instant, margin, retryDelay time.Duration) bool {
	return a.Expires.sub(now) <= margin && now >= a.AskedAt.add(retryDelay)
}

// extend records an answer. Another edge may report one that it has reported before, which answers nothing.
func (a *acceptance) extend(expires time.Time) {
	if instantOf(expires) > a.Expires {
		*a = acceptance{Expires: instantOf(expires)}
	}
}

// A scopeState is what the origin has said about a scope, apart from single viewers.
type scopeState struct {
	Anyone       acceptance // of any viewer's own request
	ViewerUntil  instant    // Anyone.Expires, without the acceptances that are Term.IsOfEdge
	Edge         acceptance // of the edge's anonymous request
	RefusedUntil instant    // until then, the origin is taken to refuse that request

	ReplicasUntil instant // see RecordReplicas
}

func (s scopeState) keptUntil() instant {
	last := max(s.Anyone.Expires, s.Anyone.AskedAt, s.Edge.Expires, s.Edge.AskedAt)
	return max(last.add(ViewerTTL+verdict.Grace), s.RefusedUntil, s.ReplicasUntil)
}

// Verdicts holds the answers to the checks of one cache. It is safe for concurrent use.
type Verdicts struct {
	key      hashKey
	viewers  *table[acceptance] // by Claim.key
	scopes   *table[scopeState]
	lineages *table[lineage]
	listed   *table[listing]
}

// NewVerdicts returns empty Verdicts. Their limits shrink on a small host.
func NewVerdicts() *Verdicts {
	return &Verdicts{
		key:      newHashKey(),
		viewers:  newTable[acceptance](host.Budget(MaxVerdicts)),
		scopes:   newTable[scopeState](host.Budget(maxScopes)),
		lineages: newTable[lineage](host.Budget(maxScopes)),
		listed:   newTable[listing](maxScopes),
	}
}

// Len returns the number of verdicts on viewers, including those that have just expired.
func (v *Verdicts) Len() int { return v.viewers.len() }

// Sweep frees some expired entries. One goroutine calls it every second.
func (v *Verdicts) Sweep(t time.Time) {
	now := instantOf(t)
	v.viewers.sweep(now)
	v.scopes.sweep(now)
	v.lineages.sweep(now)
	v.listed.sweep(now)
}

// A Claim is a viewer's request for a file of a scope.
type Claim struct {
	Viewer Viewer
	Scope  Scope
}

// key needs no further hash, since clients know neither operand.
func (c Claim) key() uint64 { return uint64(c.Viewer) ^ uint64(c.Scope) }

// otherKey is the key of the entry of RecordOtherContent.
func (c Claim) otherKey() uint64 { return ^c.key() }

// A Standing says whether a Claim needs a check.
type Standing uint8

// The values of Standing.
const (
	Unknown  Standing = iota // the viewer waits for a check
	Lapsed                   // likewise, but it continues if the origin does not answer
	Due                      // it is admitted, and checked in the background
	Accepted                 // it is admitted
)

// A Verdict is the state of a Claim.
type Verdict struct {
	Standing Standing
	// These say for how much longer the acceptances of the viewer and of anyone stand. They may be negative.
	ViewerLeft, AnyoneLeft time.Duration
}

// Of returns the verdict on c.
func (v *Verdicts) Of(c Claim, t time.Time) Verdict {
	now := instantOf(t)
	own := v.viewers.get(c.key())
	if now >= own.keptUntil() {
		return Verdict{}
	}
	anyone := v.scopes.get(uint64(c.Scope)).Anyone
	result := Verdict{Accepted, own.Expires.sub(now), anyone.Expires.sub(now)}
	switch {
	case !own.holds(now), !anyone.holds(now):
		result.Standing = Lapsed
	case own.isDue(now, viewerMargin, viewerRetryDelay), anyone.isDue(now, anyoneMargin, scopeRetryDelay):
		result.Standing = Due
	}
	return result
}

// A Term says until when an acceptance stands. It is shorter if it comes from another edge.
type Term struct {
	Viewer, Anyone time.Time
	IsOfEdge       bool // the request was a lower tier's anonymous fill, so it shows nothing that a permission needs
}

// Accept records that the origin has served c.
func (v *Verdicts) Accept(c Claim, t Term) {
	v.viewers.update(c.key(), func(a *acceptance) { a.extend(t.Viewer) })
	v.AcceptAnyone(c.Scope, t)
}

// AcceptAnyone records that the origin has served some viewer.
func (v *Verdicts) AcceptAnyone(s Scope, t Term) {
	v.scopes.update(uint64(s), func(s *scopeState) {
		s.Anyone.extend(t.Anyone)
		if !t.IsOfEdge {
			s.ViewerUntil = max(s.ViewerUntil, instantOf(t.Anyone))
		}
	})
}

// IsInUse reports whether the origin has recently been asked about a scope.
func (v *Verdicts) IsInUse(s Scope) bool { return v.scopes.get(uint64(s)) != scopeState{} }

// Refuse records that the origin has not served c. The next viewer renews the acceptance of anyone.
func (v *Verdicts) Refuse(c Claim) {
	v.viewers.remove(c.key())
	if v.scopes.get(uint64(c.Scope)).Anyone.AskedAt != 0 {
		v.scopes.update(uint64(c.Scope), func(s *scopeState) { s.Anyone.AskedAt = 0 })
	}
}

// RecordUnanswered records that a check of c is pending in the background, or has failed.
func (v *Verdicts) RecordUnanswered(c Claim, t time.Time) {
	now := instantOf(t)
	v.scopes.update(uint64(c.Scope), func(s *scopeState) { s.Anyone.AskedAt = now })
	v.recordUnanswered(c, now)
}

func (v *Verdicts) recordUnanswered(c Claim, now instant) {
	if now < v.viewers.get(c.key()).keptUntil() {
		v.viewers.update(c.key(), func(a *acceptance) { a.AskedAt = now })
	}
}

// RecordOtherContent records that the origin has answered c with other content than the stored one.
func (v *Verdicts) RecordOtherContent(c Claim, now time.Time) {
	v.viewers.set(c.otherKey(), acceptance{Expires: instantOf(now.Add(verdict.TTL))})
}

// GetsOtherContent reports whether it has recently done so, and another check would be in vain.
func (v *Verdicts) GetsOtherContent(c Claim, now time.Time) bool {
	return instantOf(now) < v.viewers.get(c.otherKey()).Expires
}

// RecordReplicas records that the origin has answered the same request with several validators for a file of a scope.
func (v *Verdicts) RecordReplicas(s Scope, now time.Time) {
	v.scopes.update(uint64(s), func(s *scopeState) { s.ReplicasUntil = instantOf(now.Add(replicasTTL)) })
}

// HasReplicas reports whether it has recently done so.
func (v *Verdicts) HasReplicas(s Scope, now time.Time) bool {
	return instantOf(now) < v.scopes.get(uint64(s)).ReplicasUntil
}

// A viewer that plays a segment also gets a Claim on its stream or folder. That admits it only while the origin fails.

// AcceptStream records that the viewer plays the stream that is the scope of c.
func (v *Verdicts) AcceptStream(c Claim, t Term) {
	v.viewers.update(c.key(), func(a *acceptance) { *a = acceptance{Expires: max(a.Expires, instantOf(t.Viewer))} })
}

// PlaysStream reports whether AcceptStream has been called, and its grace period lasts.
func (v *Verdicts) PlaysStream(c Claim, now time.Time) bool {
	return c.Scope != 0 && instantOf(now) < v.viewers.get(c.key()).keptUntil()
}

// RecordOutage records that a check for a file of the stream has failed.
func (v *Verdicts) RecordOutage(c Claim, now time.Time) { v.recordUnanswered(c, instantOf(now)) }

// IsInOutage reports whether the viewer plays the stream, and its last check has failed.
func (v *Verdicts) IsInOutage(c Claim, now time.Time) bool {
	return v.PlaysStream(c, now) && v.viewers.get(c.key()).isUnanswered(instantOf(now))
}

// A Permission is what a scope has of the two answers that the origin's permission needs.
type Permission struct {
	HasServedViewer, HasServedEdge bool
	HasRefusedEdge                 bool
	IsViewerDue, IsEdgeDue         bool // the request should be repeated for the files to come
}

// PermissionFor returns the answers that cover a response of a scope. They cover those that have arrived before them,
// or up to verdict.TTL later.
func (v *Verdicts) PermissionFor(scope Scope, arrival, t time.Time) Permission {
	s, at, now := v.scopes.get(uint64(scope)), instantOf(arrival), instantOf(t)
	isRefused := now < s.RefusedUntil
	return Permission{
		HasServedViewer: at < s.ViewerUntil, HasServedEdge: at < s.Edge.Expires, HasRefusedEdge: isRefused,
		IsViewerDue: acceptance{s.ViewerUntil, s.Anyone.AskedAt}.isDue(now, anyoneMargin, scopeRetryDelay),
		IsEdgeDue:   !isRefused && s.Edge.isDue(now, scopeRetryDelay, scopeRetryDelay),
	}
}

// AskEdge records that the edge's anonymous request has been sent.
func (v *Verdicts) AskEdge(s Scope, now time.Time) {
	v.scopes.update(uint64(s), func(s *scopeState) { s.Edge.AskedAt = instantOf(now) })
}

// AcceptEdge records that the origin has served that request.
func (v *Verdicts) AcceptEdge(s Scope, until time.Time) {
	v.scopes.update(uint64(s), func(s *scopeState) { s.Edge.extend(until) })
}

// RefuseEdge records that the origin has refused it.
func (v *Verdicts) RefuseEdge(s Scope, now time.Time) {
	v.scopes.update(uint64(s), func(s *scopeState) {
		s.Edge = acceptance{}
		s.RefusedUntil = instantOf(now.Add(ViewerTTL))
	})
}

// A lineage is a sequence of versions of a live manifest that the origin gives to the same viewers. A verdict covers
// all of them.
type lineage struct {
	Expires instant
	Scope   Scope
	IsEdges bool // the origin has given the last version to the edge's anonymous request
}

func (l lineage) keptUntil() instant { return l.Expires }

// A Version describes a new copy of a live manifest.
type Version struct {
	Name      string // see keys.Key.Stream
	IsEdges   bool
	Leader    Viewer      // whose own request has fetched it, unless IsEdges
	Continues func() bool // reports whether it shares a segment with the last copy
}

// LineageScope returns the scope of a new copy of a live manifest. That is a new one if the viewers of the last copy
// may not be given this one, as when the origin has a playlist for each region.
func (v *Verdicts) LineageScope(next Version, now time.Time) Scope {
	key := v.key.sum("lineage", next.Name)
	last := v.lineages.get(key)
	isForSameViewers := next.IsEdges && last.IsEdges
	if !next.IsEdges {
		isForSameViewers = v.Of(Claim{next.Leader, last.Scope}, now).Standing != Unknown
	}
	scope := last.Scope
	if scope == 0 || (!isForSameViewers && !next.Continues()) {
		scope = Scope(v.key.sum(rand.Text()))
	}
	v.lineages.set(key, lineage{instantOf(now.Add(ViewerTTL + verdict.Grace)), scope, next.IsEdges})
	return scope
}

// A shardCopy is one shard of each table. Its field names are part of the protocol between the processes of an upgrade.
type shardCopy struct {
	Viewers  map[uint64]acceptance
	Scopes   map[uint64]scopeState
	Lineages map[uint64]lineage
	Listed   map[uint64]listing
}

// Export writes all that v holds, for the Import of another process.
func (v *Verdicts) Export(out *gob.Encoder) error {
	err := out.Encode(v.key)
	for i := 0; i < shardCount && err == nil; i++ {
		err = out.Encode(shardCopy{
			v.viewers.copyShard(i), v.scopes.copyShard(i), v.lineages.copyShard(i), v.listed.copyShard(i),
		})
	}
	return err
}

// Import reads the output of Export. It must precede all other uses of v, except Sweep and Len.
func (v *Verdicts) Import(in *gob.Decoder) error {
	err := in.Decode(&v.key)
	for i := 0; i < shardCount && err == nil; i++ {
		var s shardCopy
		err = in.Decode(&s)
		v.viewers.addAll(s.Viewers)
		v.scopes.addAll(s.Scopes)
		v.lineages.addAll(s.Lineages)
		v.listed.addAll(s.Listed)
	}
	return err
}
