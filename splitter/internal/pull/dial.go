package pull

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// describe reaches the edge that owns the path, or else an origin, and asks what it
// has. On success the caller closes the pull. Errors are *proxy.Refusal, but for
// errStored.
func (p *supervisor) describe(ctx context.Context) (*connection, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*p.cfg.Timeout)
	defer cancel()
	conn, err := p.dial(ctx, p.feed.IsDirect())
	switch {
	case err == nil || ctx.Err() != nil:
	case conn.isPeer(): // whatever its reason is, it need not be an origin's
		conn, err = p.dial(ctx, true)
	case conn != nil && conn.hasAlternative() && (p.hasPlayed || !isRemoteError(err)): // it died just now, or what viewers watch is elsewhere
		conn, err = p.dial(ctx, p.feed.IsDirect())
	}
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// maxRedirects is how often an origin may send us on before it has described the stream.
const maxRedirects = 3

// reach returns a closed pull with an error, or nil where nobody could be dialed. It follows
// redirects to whoever the upstream knows: an origin does not choose whom an edge talks to.
func (p *supervisor) dial(ctx context.Context, direct bool) (*connection, error) {
	w := proxy.DialRequest{Path: p.feed.Path, Direct: direct, Avoid: slices.Clone(p.mismatched), AnySource: true}
	if p.avoid != "" && p.hasAlternative(append(w.Avoid, p.avoid)...) {
		w.Avoid = append(w.Avoid, p.avoid)
	}
	var target *url.URL
	var from *connection // that sends us on
	for redirects := 0; ; redirects++ {
		conn, err := p.dialOnce(ctx, w, target)
		if conn == nil && target != nil {
			p.avoid = from.link.Origin
			return from, &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("redirected to %s: %w", target.Host, err)}
		}
		to := redirectTarget(err)
		if to == nil || redirects == maxRedirects {
			return conn, err
		}
		from, target, w = conn, to, proxy.DialRequest{Path: p.feed.Path, Direct: true, Origin: to.Host}
	}
}

// redirect returns the target of a redirect, or nil if err is none.
func redirectTarget(err error) *url.URL {
	if e, ok := errors.AsType[*live.SourceError](err); ok {
		return e.Location
	}
	return nil
}

// try is reach at one place. target, if there is one, is what to ask for there.
func (p *supervisor) dialOnce(ctx context.Context, w proxy.DialRequest, target *url.URL) (*connection, error) {
	link, err := p.feed.Upstream.DialRTSP(ctx, w)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	u, given := *link.URL, link.URL
	if link.URL = &u; target != nil {
		given = nil
		u.Path, u.RawPath, u.RawQuery = target.Path, target.RawPath, target.RawQuery
	} else if u.RawQuery == "" { // else the origin is configured with one
		u.RawQuery = p.feed.Query
	}
	others, known := append(slices.Clone(p.mismatched), link.Origin), p.mismatchedAt
	conn := &connection{sup: p, link: link, upstreamURL: given, transport: p.transport, isReconnect: p.hasPlayed}
	conn.hasAlternative = func() bool {
		if time.Since(known) > mismatchTTL {
			return p.hasAlternative(link.Origin)
		}
		return p.hasAlternative(others...)
	}
	p.current = conn
	if err := p.logins.check(link, p.feed.Demanded); err != nil {
		conn.close()
		p.avoid = link.Origin
		return conn, err
	}
	bounded, cancel := context.WithTimeout(ctx, p.describeTimeout(conn))
	defer cancel()
	if err = conn.describe(bounded); err == nil {
		return conn, nil
	}
	conn.close()
	p.logins.record(link, err)
	if redirectTarget(err) == nil {
		p.avoid = link.Origin
	}
	wrongPassword := !conn.isPeer() && live.IsLoginRefused(err)
	if wrongPassword || !link.RTSP() && ctx.Err() == nil || conn.isPeer() && !isRemoteError(err) && ctx.Err() == nil { // else it was not given its time
		link.Fail(err)
	}
	return conn, err
}

// patience is how long a pull may take to describe the stream.
func (p *supervisor) describeTimeout(conn *connection) time.Duration {
	d := 2 * p.cfg.Timeout
	switch {
	case conn.isPeer():
		return min(d, p.PeerTimeout)
	case !conn.link.Dialed() && conn.link.URL.Scheme != "file": // a group has no round trips
		return p.cfg.Timeout
	case p.outage.tries == 1 && p.hasAlternative(p.outage.origin, conn.link.Origin):
		return min(d, fastFailoverTimeout)
	case p.isUrgent() && conn.hasAlternative():
		return min(d, failoverTimeout)
	}
	return d
}

// hurries reports whether viewers wait, and not for so long that whoever is slow to answer
// has to be waited for.
func (p *supervisor) isUrgent() bool { return p.outage.tries > 0 && p.outage.tries <= urgentTries }

// answered reports whether err is a response of the server, as opposed to a failure of the server or the network.
func isRemoteError(err error) bool {
	e, ok := errors.AsType[*live.SourceError](err)
	return ok && e.IsRemote
}

// another reports whether there is another source than some origins, or edges.
func (p *supervisor) hasAlternative(than ...string) bool {
	return proxy.OriginsOf(p.feed.Upstream).Others(p.feed.Path, than...)
}
