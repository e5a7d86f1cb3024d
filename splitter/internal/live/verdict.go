package live

import (
	"context"
	"errors"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/policy/verdict"
	"weir/proxy/sys/hashlru"
)

// An origin's verdict admits viewers only for a while. The registry then asks again, on a connection of its own, so
// that the pull and its viewers continue whatever the answer is. A guarded feed needs a verdict for each viewer. Any
// other feed whose query may be a credential has one for that link, which all its viewers share. The remaining feeds
// of an -origin, and the listeners of an endless response, need only not be refused; see recheck.go.

const (
	// VerdictTTL is how long an origin's acceptance or refusal of a link stands.
	VerdictTTL = verdict.TTL
	// UnlimitedTTL is that of a link which the origin has declared public.
	UnlimitedTTL = 365 * 24 * time.Hour
	// VerdictHeader says in RTSP and HTTP responses how much longer the verdict stands, so that another edge or a lower
	// tier does not start a VerdictTTL of its own. Its value is a time.Duration.
	VerdictHeader = "Weir-Verdict"

	// acceptedWaitTimeout is how long a check may delay a client that is already playing.
	acceptedWaitTimeout = time.Second
)

// A CheckFunc asks upstream whether a viewer with the credential c may play f, and returns when that acceptance
// expires. f need not be open. The error is a *proxy.Refusal or ErrVOD. It wraps that of ctx if f is open and the
// origin has not answered.
type CheckFunc func(ctx context.Context, f *Feed, c Credential) (expires time.Time, err error)

// A PlayerOutput is an Output whose viewers make one request after another.
type PlayerOutput interface {
	// HasPlayer reports whether the request of v continues a playback.
	HasPlayer(v *proxy.Viewer) bool
}

// A verdictSet holds what origins have last said, and the checks in progress.
type verdictSet struct {
	accepted *verdict.Table
	failed   *hashlru.Map[verdict.Key, cachedError]

	mu      sync.Mutex
	pending map[verdict.Key]*check
}

func newVerdictSet() *verdictSet {
	return &verdictSet{
		accepted: verdict.NewTable(), failed: hashlru.New[verdict.Key, cachedError](maxCached),
		pending: map[verdict.Key]*check{},
	}
}

// A question is what a check asks an origin.
type question struct {
	id         verdict.Key
	key        StreamKey
	credential Credential
	feed       *Feed // nil unless one is open
	isRecheck  bool  // only a refusal counts; see recheck.go
}

// A check is one call of the CheckFunc, which all waiting viewers share.
type check struct {
	began time.Time
	done  chan struct{}
	err   error // set when done is closed
}

func guardedQuestion(k StreamKey, c Credential, f *Feed) question {
	id := verdict.Key{Addr: c.addr, Credentials: c.header + "?" + c.key.Query, Scope: k.ID()}
	return question{id: id, key: k, credential: c, feed: f}
}

// linkID identifies the verdict on the feed's link, which ends with the feed.
func (f *Feed) linkID() verdict.Key { return verdict.Key{Scope: f.loops.id} }

func (f *Feed) linkQuestion() question {
	return question{id: f.linkID(), key: f.StreamKey, credential: f.Credential(), feed: f, isRecheck: !f.hasToken}
}

// questionFor returns what the origin must have accepted for v, if anything. Other edges check the viewers of a guarded
// feed themselves.
func (f *Feed) questionFor(v *proxy.Viewer) (q question, isNeeded bool) {
	switch {
	case f.hasToken:
		return f.linkQuestion(), true
	case f.IsGuarded() && !v.Peer:
		return guardedQuestion(f.StreamKey, f.reg.CredentialOf(v, f.StreamKey), f), true
	}
	return q, false
}

// mayHaveToken reports whether all viewers of f send an origin a parameter that may be a credential.
func (f *Feed) mayHaveToken() bool {
	if f.reg.cfg.Check == nil || f.Asset != "" || f.IsGuarded() {
		return false
	}
	query := publicParameters.Strip(f.Credential().key.OriginQuery())
	return query != "" && f.reg.rulesOf(f.Path).Unkeyed().Strip(query) != ""
}

// RuleTTL returns for how long -rule lets an origin's acceptance of the feed's token stand, or 0 if it does not say.
func (f *Feed) RuleTTL() time.Duration {
	if !f.hasToken {
		return 0
	}
	if ttl, isSet := f.reg.rulesOf(f.Path).TTL(); isSet {
		return ttl
	}
	return 0
}

// NoteAccepted records that upstream has accepted the feed's link, until the given time.
func (f *Feed) NoteAccepted(expires time.Time) {
	if !f.IsGuarded() && expires.After(time.Now()) {
		f.reg.verdicts.accepted.Accept(f.linkID(), expires)
		f.reg.verdicts.failed.Remove(f.linkID())
	}
}

// IsAccepted reports whether CheckViewer would at once admit v, which must be playing already.
func (f *Feed) IsAccepted(v *proxy.Viewer) bool {
	q, isNeeded := f.questionFor(v)
	return !isNeeded || f.reg.isAccepted(v, q)
}

// AddVerdictHeader passes the VerdictHeader to add, if v needs a verdict or may be an edge that rechecks the feed.
func (f *Feed) AddVerdictHeader(v *proxy.Viewer, add func(name, value string)) {
	q, isNeeded := f.questionFor(v)
	if !isNeeded && v.Protocol == "rtsp" && f.isRechecked() {
		q, isNeeded = f.linkQuestion(), true
	}
	if isNeeded {
		expires, _ := f.reg.verdicts.accepted.Use(q.id)
		add(VerdictHeader, max(0, time.Until(expires)).Truncate(time.Millisecond).String())
	}
}

// CheckViewer returns a *proxy.Refusal unless the origin would let v play the open feed. Registry.OpenFor does that
// too. Whatever serves a viewer from a feed that it has found in another way must call it.
//
// If the origin gives no verdict in time, a player that was accepted before continues. So does another edge, which
// learns from the VerdictHeader that it must not admit new viewers.
func (f *Feed) CheckViewer(ctx context.Context, v *proxy.Viewer) error {
	if q, isNeeded := f.questionFor(v); isNeeded {
		return f.reg.admit(ctx, v, q)
	}
	return f.recheckLink(ctx, v)
}

// isPlaying reports whether the request of v continues a playback. f may be nil.
func (f *Feed) isPlaying(v *proxy.Viewer) bool {
	if f == nil {
		return false
	}
	out := findOutput[PlayerOutput](f)
	return v.Peer || v.Route.Kind == proxy.RouteSegmented && out != nil && out.HasPlayer(v)
}

// isAccepted reports whether v need not wait for a check. It renews the verdict of a guarded feed's player in time.
func (r *Registry) isAccepted(v *proxy.Viewer, q question) bool {
	expires, isAdmitted := r.verdicts.accepted.Use(q.id)
	if !q.key.IsGuarded() || !q.feed.isPlaying(v) {
		return time.Now().Before(expires)
	}
	if end := r.verdicts.accepted.BeginRenewal(q.id); end != nil {
		r.startCheck(q, end)
	}
	return isAdmitted
}

// mayContinue reports whether v plays on without a verdict. A link has no time limit, because its own pull may hold
// the only session that the origin allows.
func (r *Registry) mayContinue(v *proxy.Viewer, q question) bool {
	if !q.feed.isPlaying(v) {
		return false
	}
	if q.key.IsGuarded() {
		return r.verdicts.accepted.IsInGrace(q.id)
	}
	expires, _ := r.verdicts.accepted.Use(q.id)
	return !expires.IsZero()
}

// admit is CheckViewer for a question.
func (r *Registry) admit(ctx context.Context, v *proxy.Viewer, q question) error {
	if r.isAccepted(v, q) {
		return nil
	}
	if err := r.ask(ctx, v, q); err != nil && !r.mayContinue(v, q) {
		return err
	}
	return nil
}

var errNotChecked = &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}

// ask returns the error of a recent check, or else the result of a new one.
func (r *Registry) ask(ctx context.Context, v *proxy.Viewer, q question) (err error) {
	if last, _ := r.verdicts.failed.Get(q.id); time.Now().Before(last.expires) {
		return last.err
	}
	release := func() {} // any other feed has one check at a time
	if q.key.IsGuarded() {
		name := StreamKey{q.id.Scope, q.credential.Encode()}
		if release, err = r.allowances.checks.acquire(ctx, q.id.Addr, name); err != nil {
			return err
		}
	} else if q.feed != nil && q.feed.State() == Ended {
		return errNotChecked
	}
	c := r.startCheck(q, release)
	if r.mayContinue(v, q) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, c.began.Add(acceptedWaitTimeout))
		defer cancel()
	}
	select {
	case <-c.done:
		return c.err
	case <-r.stopped:
		return errNotChecked
	case <-ctx.Done():
		return proxy.Refused(ctx.Err())
	}
}

// startCheck returns the pending check of q. It calls release when a check that it has started ends, or else at once.
func (r *Registry) startCheck(q question, release func()) *check {
	c, isNew := r.verdicts.begin(q.id)
	if !isNew {
		release()
		return c
	}
	run := func(ctx context.Context) {
		defer release()
		expires, err := r.check(ctx, q)
		if q.isRecheck {
			r.verdicts.recordRecheck(q, expires, err)
		} else {
			r.verdicts.record(q, expires, err)
		}
		r.verdicts.finish(q.id, err)
	}
	select {
	case r.checks <- run:
	case <-r.stopped:
	}
	return c
}

func (r *Registry) check(ctx context.Context, q question) (expires time.Time, err error) {
	f := q.feed
	if f == nil {
		f = newUnlistedFeed(r, q.key)
	}
	defer proxy.Recover(f.Log, proxy.ScopeSource, func(cause error) {
		err = &proxy.Refusal{Reason: proxy.OriginBad, Err: cause}
	})
	switch {
	case q.feed != nil && f.isPermitted(q):
		return time.Now().Add(VerdictTTL), nil
	case q.isRecheck:
		return r.cfg.Recheck(ctx, f, q.credential)
	}
	expires, err = r.cfg.Check(ctx, f, q.credential)
	if err == nil && q.key.IsGuarded() {
		expires = time.Now().Add(VerdictTTL) // whatever the response says, it concerns one viewer
		f.offerCredential(q.credential)
	}
	return expires, err
}

func (s *verdictSet) begin(id verdict.Key) (c *check, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isNew = s.pending[id] == nil
	if isNew {
		s.pending[id] = &check{began: time.Now(), done: make(chan struct{})}
	}
	return s.pending[id], isNew
}

func (s *verdictSet) finish(id verdict.Key, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending[id].err = err
	close(s.pending[id].done)
	delete(s.pending, id)
}

// record stores the result of a check.
func (s *verdictSet) record(q question, expires time.Time, err error) {
	delay := verdict.RetryDelay
	switch {
	case err == nil:
		s.accepted.Accept(q.id, expires)
		return
	case q.feed.isRefusal(err):
		s.accepted.Revoke(q.id)
		if !q.key.IsGuarded() { // a whole audience may have the link
			delay = VerdictTTL
		}
	default:
		s.accepted.Fail(q.id)
	}
	s.failed.Add(q.id, cachedError{err, time.Now().Add(delay)})
}

// isDenial reports whether err may be an origin's refusal of a credential. Many origins refuse one by denying that they
// have the stream.
func isDenial(err error) bool {
	isSilence := errors.Is(err, ErrNotSent) || errors.Is(err, context.DeadlineExceeded)
	if err == nil || isSilence {
		return false
	}
	switch proxy.Refused(err).Reason {
	case proxy.Forbidden, proxy.OriginRefused:
		return true
	case proxy.NotFound, proxy.OriginBad:
		return AnswerOf(err).Verdict != search.Broken
	}
	return false
}

// isRefusal reports whether the error of a check is a verdict. That the origin lacks the stream is known to be untrue
// only while the feed is up. f may be nil.
func (f *Feed) isRefusal(err error) bool {
	isExplicit := IsLoginRefused(err) || proxy.Refused(err).Reason == proxy.Forbidden
	isUp := f != nil && f.State() == Up
	return isDenial(err) && (isExplicit || isUp)
}
