package cache

import (
	"strconv"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
)

// staleDetail ends the Cache-Status of a response that is served although stale.
const staleDetail = "; detail=stale"

// A cacheStatus holds the parameters of one response's Cache-Status header (RFC 9211 §2).
type cacheStatus struct {
	hit       bool
	stale     bool   // served although stale
	fwd       string // why the request went to the origin
	fwdStatus int
	stored    bool
	collapsed bool

	ttl       time.Duration // until the origin is asked again
	verdict   time.Duration // what is left of the origin's verdict, if isChecked
	isChecked bool
	check     check.Verdict // on this viewer, if it has needed one

	isPermitted bool // set only for a peer
}

// setLifetimes sets the parameters that depend on the age of the object.
func (r *cacheStatus) setLifetimes(m *objectMetadata, now time.Time) {
	r.ttl = m.Verdict.Fresh - m.age(now)
	if !r.isChecked && m.isChecked() {
		r.isChecked, r.verdict = true, m.verdictLeft(now)
	}
	if r.isChecked {
		r.verdict = max(0, r.verdict)
		r.ttl = min(r.ttl, r.verdict)
	} else if m.Requester == sharing.ByOwner && r.check.Standing != check.Unknown { // its link may expire
		r.ttl = min(r.ttl, max(0, r.check.AnyoneLeft))
	}
}

// setFillResult sets the parameters that depend on the fill whose object, with the metadata m, is served.
func (r *cacheStatus) setFillResult(result *fillResult, m *objectMetadata) {
	r.fwdStatus = result.status
	r.stored = result.outcome == outcomeStored && !m.Verdict.Brief
	r.stale = result.outcome == outcomeStale
}

// updateFromReader changes the Cache-Status from a hit to fwd=partial if the body's reader had to wait for bytes or
// fetch them. It also does so if lacks is true, which means that later bytes of the response are not cached.
func (r *cacheStatus) updateFromReader(by *store.Reader, lacks bool) {
	switch {
	case !r.hit:
	case by.Fetched || lacks:
		r.hit, r.fwd, r.stored = false, "partial", true
	case by.Waited:
		r.hit, r.fwd, r.collapsed = false, "partial", true
	}
}

// append returns the Cache-Status values of upstream caches followed by this cache's.
func (r *cacheStatus) append(before []string, id string) []string {
	b := r.appendMember(make([]byte, 0, 96), id)
	if len(before) == 0 {
		return []string{string(b)}
	}
	return append(before[:len(before):len(before)], string(b))
}

// appendMember appends this cache's Cache-Status list member to b.
func (r *cacheStatus) appendMember(b []byte, id string) []byte {
	b = append(b, id...)
	switch {
	case r.hit:
		b = append(b, "; hit; ttl="...)
		b = strconv.AppendInt(b, int64(r.ttl/time.Second), 10)
	case r.fwd != "":
		b = append(append(b, "; fwd="...), r.fwd...)
		if r.fwdStatus > 0 {
			b = strconv.AppendInt(append(b, "; fwd-status="...), int64(r.fwdStatus), 10)
		}
		if r.stored {
			b = append(b, "; stored"...)
		}
		if r.collapsed {
			b = append(b, "; collapsed"...)
		}
	}
	b = r.appendVerdicts(b)
	if r.stale {
		b = append(b, staleDetail...)
	}
	return b
}

func (r *cacheStatus) appendVerdicts(b []byte) []byte {
	add := func(parameter string, left time.Duration) {
		b = strconv.AppendInt(append(b, parameter...), int64(max(0, left)/time.Second), 10)
	}
	isJudged := r.check.Standing != check.Unknown
	switch {
	case isJudged && r.isChecked:
		add(sharing.VerdictParameter, min(r.verdict, r.check.AnyoneLeft))
	case isJudged:
		add(sharing.VerdictParameter, r.check.AnyoneLeft)
	case r.isChecked:
		add(sharing.VerdictParameter, r.verdict)
	}
	if isJudged {
		add(sharing.CheckParameter, r.check.ViewerLeft)
	}
	if r.isPermitted {
		b = append(b, sharing.PermittedParameter...)
	}
	return b
}

// uriMiss is the fwd parameter for a key without objects.
const uriMiss = "uri-miss"

// forwardReason returns the fwd parameter (RFC 9211) for a request that needs a fill.
func forwardReason(o *object, m *objectMetadata, all []*object) string {
	switch {
	case o != nil && m.Size < 0:
		return "partial"
	case o != nil:
		return "stale"
	case len(all) > 0:
		return "vary-miss"
	}
	return uriMiss
}
