package live

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/policy/verdict"
)

// OpenFor is Open on behalf of a viewer, which may be a peer edge. A feed that it starts counts toward v's
// pre-admission quota until the feed's first viewer subscribes. The feed has another key than k if the origin needs
// parameters that k ignores; see KeyFor and Feed.CheckViewer.
func (r *Registry) OpenFor(ctx context.Context, v *proxy.Viewer, k StreamKey) (*Feed, error) {
	if v.Peer {
		return r.openForPeer(ctx, v, k)
	}
	if k.IsGuarded() {
		return r.openGuarded(ctx, v, k)
	}
	if personal, ok := r.personalKey(v, k); ok {
		return r.openSharedOrPersonal(ctx, v, k, personal)
	}
	return r.openWith(ctx, v, k, Credential{})
}

func (r *Registry) openForPeer(ctx context.Context, v *proxy.Viewer, k StreamKey) (*Feed, error) {
	if named := (StreamKey{k.Path, v.Query}); named.isInternal() {
		k = named // KeyOf never returns one
	}
	if headerOf(v, ExclusiveHeader) != "" {
		r.exclusive.Add(k.Path, struct{}{})
	}
	// This process would ask the new one for a feed that it lacks. That one would then stop borrowing the path's other
	// feeds, and pull each a second time.
	if v.NewProcess && r.lookup(k) == nil && slices.ContainsFunc(r.AtPath(k.Path), (*Feed).HasCredential) {
		return nil, &proxy.Refusal{Reason: proxy.NotFound}
	}
	c, ok := forwardedCredential(v, k.Path)
	if k.HasCredential() && !ok {
		return nil, &proxy.Refusal{Reason: proxy.PeerChain}
	}
	f, err := r.openWith(ctx, v, k, c)
	if err == nil && k.IsResponse() && c.addr.IsValid() { // another edge checks a listener
		err = f.CheckListener(ctx, c.addr)
	}
	return f, err
}

// openGuarded checks v before it touches the feed, so that a stranger can neither start, fail nor prolong a pull.
func (r *Registry) openGuarded(ctx context.Context, v *proxy.Viewer, k StreamKey) (f *Feed, err error) {
	const maxAttempts = 3 // each may wait for a pull whose credential has expired since its check
	c := r.CredentialOf(v, k)
	q := guardedQuestion(k, c, r.Active(k))
	if err := r.admit(ctx, v, q); err != nil {
		return nil, err
	}
	for range maxAttempts {
		f, err = r.openWith(ctx, v, k, c)
		if f == nil || !isDenial(err) {
			break
		}
		if f.Credential() == c {
			r.verdicts.accepted.Revoke(q.id)
			break
		}
	}
	return f, err
}

// openSharedOrPersonal opens k, or else the personal feed of v if only that is what the origin serves.
func (r *Registry) openSharedOrPersonal(ctx context.Context, v *proxy.Viewer, k, personal StreamKey) (*Feed, error) {
	c := r.CredentialOf(v, k)
	refusedAt, wasRefused := r.negative.incomplete.Get(k)
	isKnown := time.Since(refusedAt) < verdict.TTL && r.Active(k) == nil
	if isKnown || wasRefused && r.Active(personal) != nil {
		return r.openWith(ctx, v, personal, c)
	}
	f, sharedErr := r.openWith(ctx, v, k, Credential{})
	if !isDenial(sharedErr) {
		return f, sharedErr
	}
	f, err := r.openWith(ctx, v, personal, c)
	if err != nil && errors.Is(sharedErr, ErrViewerChallenged) { // a relayed session may still play
		return nil, sharedErr
	}
	if err != nil {
		return f, err
	}
	// The stream may just have started. Its waiting audience must not get a pull each.
	defer f.Hold()()
	f.releaseAllowance()
	r.negative.errors.Remove(k)
	if shared, err := r.openWith(ctx, v, k, Credential{}); err == nil {
		return shared, nil
	}
	r.negative.incomplete.Add(k, time.Now())
	f.extendGrace()
	return f, nil
}

// openWith opens the feed of k for v. c matters only if k has a marker.
func (r *Registry) openWith(ctx context.Context, v *proxy.Viewer, k StreamKey, c Credential) (*Feed, error) {
	req := feedOpenRequest{StreamKey: k, credential: c, needsQuery: k.isPersonal()}
	for {
		var err error
		req.allowance, err = r.reserveFeed(ctx, v, k)
		if err != nil {
			return nil, err
		}
		f, err := r.openReserved(ctx, v, req)
		if !errors.Is(err, errTooManyQueries) {
			return f, err
		}
		if req.needsQuery || !r.refusesBareName(ctx, v, k) {
			r.cfg.Log.Warn("too many different queries for one path; add parameters that do not select a stream to "+
				"-cache.ignore-query, or declare them with the -rule option credential",
				zap.String("path", k.Path), zap.Int("streams", req.queryLimit()))
			return nil, err
		}
		req.needsQuery = true
	}
}

// refusesBareName reports whether the origin serves the stream of k only with a query.
func (r *Registry) refusesBareName(ctx context.Context, v *proxy.Viewer, k StreamKey) bool {
	bare := k.without(proxy.QueryFilter{"*"})
	if k.IsResponse() || !r.isFromOrigin(k.Path) || r.Active(bare) != nil {
		return false
	}
	q := question{id: verdict.Key{Scope: bare.ID()}, key: bare, credential: Credential{key: bare}}
	return isDenial(r.admit(ctx, v, q))
}
