package splitter

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
	"weir/splitter/internal/live"
)

// A puller makes pulls of one stream.
type puller struct {
	path      string
	query     string // of viewers: part of the stream's name
	upstream  proxy.Upstream
	log       *zap.Logger
	current   *pull // the pull that is open, to be closed after a panic; nil for none
	logins    *loginBackoff
	transport string        // "tcp", "udp" or "auto"
	timeout   time.Duration // for each answer, and for the silence of a source
	edgeTime  time.Duration // for another edge to describe what it owns
	direct    atomic.Bool   // other edges pull from this one: it asks origins only
	again     bool          // viewers watch already, who are not to see the past once more
	avoid     string        // the origin that fell silent or could not serve: others are asked first
	pulse     rtp.Pulse     // of all pulls
	outage    outage        // of what viewers have had
	before    live.Follower // the last one, for what it remembers
	others    []string      // who has another stream than viewers watch: nobody asks them now
	known     time.Time     // when that was found out last
	lost      atomic.Uint64 // packets that were missing, of all pulls
}

// edgePatience is how long another edge may take to describe what it owns, but in tests.
const edgePatience = 3 * time.Second

// describe reaches the edge that owns the path, or else an origin, and asks what it
// has. On success the caller closes the pull. Errors are *proxy.Refusal, but for
// errStored.
func (p *puller) describe(ctx context.Context) (*pull, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*p.timeout)
	defer cancel()
	pl, err := p.reach(ctx, p.direct.Load())
	switch {
	case err == nil || ctx.Err() != nil:
	case pl.fromEdge(): // whatever its reason is, it need not be an origin's
		pl, err = p.reach(ctx, true)
	case pl != nil && pl.another() && (p.again || !answered(err)): // it died just now, or what viewers watch is elsewhere
		pl, err = p.reach(ctx, p.direct.Load())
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
	w := proxy.Want{Path: p.path, Direct: direct, Avoid: slices.Clone(p.others), AnySource: true}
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
		from, target, w = pl, to, proxy.Want{Path: p.path, Direct: true, Origin: to.Host}
	}
}

// redirect is where an answer points, nil for nowhere.
func redirect(err error) *url.URL {
	s := (*rtspclient.StatusError)(nil)
	if !errors.As(err, &s) || s.Location == "" {
		return nil
	}
	if to, err := url.Parse(s.Location); err == nil && to.Host != "" {
		return to
	}
	return nil
}

// try is reach at one place. target, if there is one, is what to ask for there.
func (p *puller) try(ctx context.Context, w proxy.Want, target *url.URL) (*pull, error) {
	link, err := p.upstream.DialRTSP(ctx, w)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	u, given := *link.URL, link.URL
	if link.URL = &u; target != nil {
		given = nil
		u.Path, u.RawPath, u.RawQuery = target.Path, target.RawPath, target.RawQuery
	} else if u.RawQuery == "" { // else the origin is configured with one
		u.RawQuery = p.query
	}
	others, known := append(slices.Clone(p.others), link.Origin), p.known
	pl := &pull{of: p, link: link, upstream: p.upstream, silence: p.timeout, lost: make(chan error, 1), pulse: &p.pulse, urgent: p.again}
	pl.another = func() bool {
		if time.Since(known) > otherFor {
			return p.another(link.Origin)
		}
		return p.another(others...)
	}
	pl.reader = &rtspReader{pl: pl, given: given, transport: p.transport}
	if !link.RTSP() {
		pl.reader = &sourceReader{pl: pl}
	}
	p.current = pl
	if err := p.logins.check(p.path, link); err != nil {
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
	wrongPassword := !pl.fromEdge() && isLoginRefused(err)
	if wrongPassword || !link.RTSP() && ctx.Err() == nil || pl.fromEdge() && !answered(err) && ctx.Err() == nil { // else it was not given its time
		link.Fail(err)
	}
	return pl, err
}

// patience is how long a pull may take to describe the stream.
func (p *puller) patience(pl *pull) time.Duration {
	d := 2 * p.timeout
	switch {
	case pl.fromEdge():
		return min(d, p.edgeTime)
	case !pl.link.Dialed() && pl.link.URL.Scheme != "file": // a group has no round trips
		return p.timeout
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

// answered reports whether an error is what the far end said.
func answered(err error) bool {
	return errors.As(err, new(*rtspclient.StatusError)) || errors.Is(err, errOldEdge)
}
