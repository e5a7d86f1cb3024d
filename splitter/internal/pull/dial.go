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
func (p *puller) describe(ctx context.Context) (*pull, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*p.cfg.Timeout)
	defer cancel()
	pl, err := p.reach(ctx, p.feed.IsDirect())
	switch {
	case err == nil || ctx.Err() != nil:
	case pl.fromEdge(): // whatever its reason is, it need not be an origin's
		pl, err = p.reach(ctx, true)
	case pl != nil && pl.another() && (p.again || !answered(err)): // it died just now, or what viewers watch is elsewhere
		pl, err = p.reach(ctx, p.feed.IsDirect())
	}
	if err != nil {
		return nil, err
	}
	return pl, nil
}

// maxRedirects is how often an origin may send us on before it has described the stream.
const maxRedirects = 3

// reach returns a closed pull with an error, or nil where nobody could be dialed. It follows
// redirects to whoever the upstream knows: an origin does not choose whom an edge talks to.
func (p *puller) reach(ctx context.Context, direct bool) (*pull, error) {
	w := proxy.DialRequest{Path: p.feed.Path, Direct: direct, Avoid: slices.Clone(p.others), AnySource: true}
	if p.avoid != "" && p.another(append(w.Avoid, p.avoid)...) {
		w.Avoid = append(w.Avoid, p.avoid)
	}
	var target *url.URL
	var from *pull // that sends us on
	for redirects := 0; ; redirects++ {
		pl, err := p.try(ctx, w, target)
		if pl == nil && target != nil {
			p.avoid = from.link.Origin
			return from, &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("redirected to %s: %w", target.Host, err)}
		}
		to := redirect(err)
		if to == nil || redirects == maxRedirects {
			return pl, err
		}
		from, target, w = pl, to, proxy.DialRequest{Path: p.feed.Path, Direct: true, Origin: to.Host}
	}
}

// redirect returns the target of a redirect, or nil if err is none.
func redirect(err error) *url.URL {
	if e, ok := errors.AsType[*live.SourceError](err); ok {
		return e.Location
	}
	return nil
}

// try is reach at one place. target, if there is one, is what to ask for there.
func (p *puller) try(ctx context.Context, w proxy.DialRequest, target *url.URL) (*pull, error) {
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
	others, known := append(slices.Clone(p.others), link.Origin), p.known
	pl := &pull{of: p, link: link, given: given, transport: p.transport, urgent: p.again}
	pl.another = func() bool {
		if time.Since(known) > otherFor {
			return p.another(link.Origin)
		}
		return p.another(others...)
	}
	p.current = pl
	if err := p.logins.check(link, p.feed.Demanded); err != nil {
		pl.close()
		p.avoid = link.Origin
		return pl, err
	}
	bounded, cancel := context.WithTimeout(ctx, p.patience(pl))
	defer cancel()
	if err = pl.describe(bounded); err == nil {
		return pl, nil
	}
	pl.close()
	p.logins.record(link, err)
	if redirect(err) == nil {
		p.avoid = link.Origin
	}
	wrongPassword := !pl.fromEdge() && live.IsLoginRefused(err)
	if wrongPassword || !link.RTSP() && ctx.Err() == nil || pl.fromEdge() && !answered(err) && ctx.Err() == nil { // else it was not given its time
		link.Fail(err)
	}
	return pl, err
}

// patience is how long a pull may take to describe the stream.
func (p *puller) patience(pl *pull) time.Duration {
	d := 2 * p.cfg.Timeout
	switch {
	case pl.fromEdge():
		return min(d, p.PeerTimeout)
	case !pl.link.Dialed() && pl.link.URL.Scheme != "file": // a group has no round trips
		return p.cfg.Timeout
	case p.outage.tries == 1 && p.another(p.outage.origin, pl.link.Origin):
		return min(d, hastily)
	case p.hurries() && pl.another():
		return min(d, quickly)
	}
	return d
}

// hurries reports whether viewers wait, and not for so long that whoever is slow to answer
// has to be waited for.
func (p *puller) hurries() bool { return p.outage.tries > 0 && p.outage.tries <= hurryTries }

// answered reports whether err is a response of the server, as opposed to a failure of the server or the network.
func answered(err error) bool {
	e, ok := errors.AsType[*live.SourceError](err)
	return ok && e.IsRemote
}

// another reports whether there is another source than some origins, or edges.
func (p *puller) another(than ...string) bool {
	return proxy.OriginsOf(p.feed.Upstream).Others(p.feed.Path, than...)
}
