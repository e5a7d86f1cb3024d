package credentials

import (
	"context"
	"path"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/manifest"
)

// A hook is asked about the folder of an origin's file, but nginx-rtmp and SRS write all streams into one, and SRS
// takes a.x for the stream a. So the name has a veto over an approval. A service that knows only folders refuses that
// name too, and is told from one that singles the stream out by a name that no stream has.

const (
	// reservedName is that name.
	reservedName = "weir-no-such-stream"
	// maxVetoNames bounds the names that one request is asked about. Only a crafted path has more than five.
	maxVetoNames = 16
	// onlyFoldersTTL is how long a service is known to refuse any name in a folder to one viewer. Some lock a client
	// out after a few refusals.
	onlyFoldersTTL = 10 * time.Minute
)

// queryWithVeto asks about q.Path, and then about the other streams that an origin may take the request of v for.
func (c *Authenticator) queryWithVeto(ctx context.Context, v *proxy.Viewer, q hookRequest) (*Grant, error) {
	g, err := c.hook.query(ctx, q)
	if err != nil || q.Action != "read" {
		return g, err
	}
	names, ok := otherStreamsOf(v, "/"+q.Path)
	if !ok {
		return nil, refuse(proxy.Forbidden, "an origin may take the path for that of many streams")
	}
	if len(names) > 0 && v.Protocol == "http" && httprule.MayBeOwnSegment(v.Path, v.EscapedPath()) {
		v.EndlessCheck = &deferredVeto{c, q, g, names} // or each segment would cost a request
		return g, nil
	}
	if err := c.hook.checkVeto(ctx, q, g, names); err != nil {
		return nil, err
	}
	return g, nil
}

// A deferredVeto holds the arguments of checkVeto until the response turns out to be a stream.
type deferredVeto struct {
	sources  *Authenticator
	approved hookRequest
	grant    *Grant
	names    []string
}

// CheckStream implements proxy.StreamChecker.
func (d *deferredVeto) CheckStream(ctx context.Context, v *proxy.Viewer) error {
	if err := d.sources.hook.checkVeto(ctx, d.approved, d.grant, d.names); err != nil {
		return d.sources.withChallenges(err, v, time.Now())
	}
	return nil
}

// FileRefusal implements proxy.StreamChecker.
func (*deferredVeto) FileRefusal() error { return nil }

// otherStreamsOf returns the names that have a veto once the hook has approved a path for v, unless there are too many.
func otherStreamsOf(v *proxy.Viewer, approved string) (names []string, ok bool) {
	isStream := v.Protocol != "http" || approved == v.Route.Stream
	if isStream && v.Route.Exists {
		return nil, true
	}
	if isStream {
		names = httprule.SpellingsOf(approved)
	}
	if v.Protocol != "http" || v.FlatStream != "" {
		return names, true
	}
	isUnnamed := playlist.Of(v.Path).IsManifest() && manifest.IsUnnamed(v.Path)
	if isUnnamed && httprule.HasOneReading(v.Path, v.EscapedPath()) { // index.m3u8 belongs to its folder
		return names, true
	}
	named, ok := httprule.NamedStreams(v.Path, v.EscapedPath())
	return append(names, named...), ok && len(named) <= maxVetoNames
}

// checkVeto returns the service's refusal of one of names, the canonical paths of streams, unless it refuses any name
// there. g is its approval of q.
func (h *authHook) checkVeto(ctx context.Context, q hookRequest, g *Grant, names []string) error {
	if g.isFailOpen {
		return nil
	}
	for _, name := range names {
		if name[1:] == q.Path {
			continue
		}
		if err := h.checkName(ctx, q, name[1:], g.approvedUntil); err != nil {
			return err
		}
	}
	return nil
}

// checkName is checkVeto for one name, while the approval of a question lasts until the given time.
func (h *authHook) checkName(ctx context.Context, approved hookRequest, name string, until time.Time) error {
	q, reserved := approved, approved
	q.Path, q.vetoUntil = name, until
	reserved.Path, reserved.vetoUntil = path.Join(path.Dir(name), reservedName), time.Now().Add(onlyFoldersTTL)
	if known := h.cache.get(reserved.cacheKey(), time.Now()); known != nil && known.refusal != nil {
		return nil
	}
	_, refusal := h.queryCached(ctx, q)
	if refusal == nil {
		return nil
	}
	_, err := h.queryCached(ctx, reserved)
	switch {
	case err == nil:
		return refusal
	case !isUnavailable(err):
		return nil
	case ctx.Err() != nil:
		return err
	}
	// Either the service is down, or it fails at any name that it does not know.
	switch again := h.ask(&approved); {
	case again.grant != nil && again.grant.isFailOpen:
	case again.refusal != nil && isUnavailable(again.refusal):
		return err
	default:
		h.cache.add(reserved.cacheKey(), reserved.toCache(&hookResult{refusal: proxy.Refused(err)}))
	}
	return nil
}

// askForVeto is ask for a name that the service may not know. Its failure says nothing about the service's health.
func (h *authHook) askForVeto(ctx context.Context, q *hookRequest) *hookResult {
	if h.breaker.isOpen(time.Now()) {
		return &hookResult{refusal: refuseUnavailable("auth hook is down; requests to it are paused")}
	}
	a, err := h.send(ctx, q)
	if err != nil {
		return &hookResult{refusal: refuseUnavailable("auth hook request failed")}
	}
	return a
}

func isUnavailable(err error) bool { return proxy.Refused(err).Reason == proxy.AuthUnavailable }

// toCache returns what is cached of the answer a. An answer that lets an approval stand lasts as long as that.
func (r *hookRequest) toCache(a *hookResult) *hookResult {
	isReserved := path.Base(r.Path) == reservedName
	if r.vetoUntil.IsZero() || isReserved == (a.refusal == nil) {
		return a
	}
	return &hookResult{refusal: a.refusal, expires: r.vetoUntil, confirms: true}
}
