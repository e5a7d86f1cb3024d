// Package pull supplies feeds with media from origins and peer edges. It chooses the origin, detects a stalled source,
// fails over, and backs off. It knows sources only through the interfaces of package live.
package pull

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/internal/live"
)

// Config configures a Puller.
type Config struct {
	Open      live.OpenFunc
	Transport live.Transport
	Timeout   time.Duration // for each response, and for a source that sends nothing
	Wait      time.Duration // how long viewers wait for a lost source
	Strict    bool          // a replacement source must have the same parameter sets, too
}

// defaultPeerTimeout is how long a peer edge may take to describe a stream that it owns.
const defaultPeerTimeout = 3 * time.Second

// A Puller holds what the pulls of all feeds share.
type Puller struct {
	PeerTimeout time.Duration // may be changed before the first pull

	cfg    Config
	herd   *herd
	logins *loginBackoff
}

// New returns a Puller.
func New(cfg Config) *Puller {
	return &Puller{PeerTimeout: defaultPeerTimeout, cfg: cfg, herd: newHerd(), logins: newLoginBackoff()}
}

var errGaveUp = errors.New("the source did not come back")

// Pull implements live.PullFunc.
func (u *Puller) Pull(ctx context.Context, f *live.Feed) error {
	p := u.newPuller(f)
	defer func() {
		if p.current != nil { // only after a panic
			p.current.close()
		}
	}()
	pl, err := p.open(ctx)
	if err != nil {
		return err
	}
	if pl.lacks != "" {
		f.Log.Warn("some tracks of the source are not relayed", zap.String("missing", pl.lacks))
	}
	for pl != nil {
		if err = p.play(ctx, pl); err == nil || ctx.Err() != nil {
			return nil
		}
		f.Log.Warn("feed away", zap.String("origin", pl.link.Origin), zap.Error(err))
		pl = p.reopen(ctx)
	}
	return errGaveUp
}

// A puller supervises the successive connections of one feed. It belongs to the goroutine that calls Pull.
type puller struct {
	*Puller
	feed      *live.Feed
	transport live.Transport // becomes TCP for good once UDP has been blocked
	current   *pull          // the open connection, or nil

	again  bool      // a source has played before
	avoid  string    // an origin that stalled or failed, and is tried last
	others []string  // origins whose tracks differ from the feed's; they are not tried
	known  time.Time // when others last grew
	outage outage
	pulse  rtp.StallDetector // learns the stream's usual gaps across connections
	before live.Follower     // the previous source
}

func (u *Puller) newPuller(f *live.Feed) *puller {
	return &puller{Puller: u, feed: f, transport: u.cfg.Transport}
}

// open makes the first pull, which tells what the feed is. Who dies before he plays has not the last word if there
// is another. What the process before this one lent until it ended is at the origins.
func (p *puller) open(ctx context.Context) (*pull, error) {
	pl, err := p.openOnce(ctx)
	if err == nil || pl == nil || answered(err) || ctx.Err() != nil || !pl.another() && !pl.link.Own {
		return pl, err
	}
	p.avoid = pl.link.Origin
	return p.openOnce(ctx)
}

// openOnce returns a closed pull with an error if the stream was described, and does not play.
func (p *puller) openOnce(ctx context.Context) (*pull, error) {
	pl, err := p.describe(ctx)
	if err != nil {
		return nil, err
	}
	if pl.sdp.IsVOD() {
		return nil, live.NewStoredError(pl.handOver())
	}
	if err = p.start(ctx, pl); err != nil {
		p.feed.Detach()
	}
	return pl, err
}

// start lets a pull play into the ring; it is closed if it cannot.
func (p *puller) start(ctx context.Context, pl *pull) error {
	limit := 2 * p.cfg.Timeout
	if p.hurries() && pl.another() {
		limit = min(limit, quickly)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := pl.setUp(ctx)
	if err == nil && p.lacks(pl.sdp) && pl.another() {
		err = &proxy.Refusal{Reason: proxy.OriginBad, Err: errLacks}
	}
	if err == nil {
		err = pl.play(ctx, p.feed.Attach(pl.sdp))
	}
	p.logins.record(pl.link, err)
	if err != nil {
		pl.close()
		return err
	}
	p.again = true
	p.feed.SetUp(live.Origin{Name: pl.link.Origin, IsPeer: pl.fromEdge() && !pl.link.Own})
	return nil
}

// errLacks is why a source is passed over while there is another.
var errLacks = errors.New("it does not give a track that viewers have")

// lacks reports whether a source has refused a track that viewers were told of.
func (p *puller) lacks(s *sdp.Session) bool {
	if p.feed.Flow == nil {
		return false
	}
	for i := range p.feed.SDP.Media {
		if p.feed.SDP.Media[i].IsPlayable() && !s.Media[i].IsPlayable() {
			return true
		}
	}
	return false
}

// play follows a pull until it is lost (the error says why) or nobody wants the
// feed any more (nil). The pull is closed then.
func (p *puller) play(ctx context.Context, pl *pull) error {
	defer pl.close()
	began := time.Now()
	err := pl.watch(ctx)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	if of := (streamLost{}); !errors.Is(err, live.ErrOriginDraining) && !(pl.fromEdge() && errors.As(err, &of)) {
		pl.link.Fail(err)
	}
	stood := pl.delivers(began, stable)
	if stood {
		p.outage = outage{}
	}
	p.outage.origin, p.outage.came = pl.link.Origin, pl.delivers(began, 0)
	if p.avoid = ""; !stood || errors.Is(err, errQuiet) || errors.Is(err, errSilent) || errors.Is(err, live.ErrOriginDraining) {
		p.avoid = pl.link.Origin
	}
	p.feed.SetAway()
	return err
}
