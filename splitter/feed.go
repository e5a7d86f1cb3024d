package splitter

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/mp4"
	"weir/splitter/mpegts"
	"weir/splitter/radio"
)

// A feed is a live stream pulled from upstream, at most one for each name. It begins
// with the first viewer who asks, outlives its source by the wait and its last
// viewer by the linger. Its run has the splitter's context, not a viewer's: the
// one who began it may leave.
type feed struct {
	name
	s       *Splitter // has what all feeds share
	log     *zap.Logger
	pull    puller
	channel string // the path of a film, if the feed is a channel of it: viewers go from one to another

	// allowance releases the share of the client that started the feed; it may be nil. See releaseAllowance.
	allowance func()

	mp4Output output[*mp4.Packager]
	chunks    chunks // of it
	transport output[*mpegts.Packager]
	apart     apart
	radio     map[string]*output[*radio.Packager] // by what the name of the file ends with
	hlsOutput hlsOutput
	cast      cast
	shot      shot

	opened chan struct{} // closed when the first pull plays, or err is set
	err    error         // why it never played; nil else; set before opened is closed
	sdp    *sdp.Session
	body   []byte // the description for viewers
	flow   *flow.Flow

	stream   *stream // what metrics count it as; set before opened is closed, nil if err is
	received uint64  // what stream has counted of it; guarded by streams.mu
	missing  uint64  // the same of packets that were lost

	mu     sync.Mutex
	source source
	audience
}

// A source is where a feed comes from, and whether it does. The feed's lock guards it.
type source struct {
	state      string // "opening", "up", "away", "ended"
	since      time.Time
	origin     string
	edge       bool          // it is another edge
	configured bool          // a -splitter.source is for the feed alone
	news       chan struct{} // closed when the state changes
	pulls      int
}

// change tells all who wait for news. What has ended stays so.
func (s *source) change(state, origin string) {
	if s.state != "ended" {
		s.state, s.origin, s.since = state, origin, time.Now()
		close(s.news)
		s.news = make(chan struct{})
	}
}

func newFeed(n name, s *Splitter) *feed {
	f := &feed{
		name: n, s: s, log: s.log.With(zap.String("path", n.path)),
		pull:     puller{path: n.path, query: n.query, upstream: s.env.Upstream, transport: s.opt.Transport, timeout: s.opt.Timeout, edgeTime: s.edgeTime, logins: s.logins, log: s.log},
		opened:   make(chan struct{}),
		source:   source{state: "opening", since: time.Now(), news: make(chan struct{})},
		audience: newAudience(),
		radio:    map[string]*output[*radio.Packager]{},
	}
	if n.query != "" {
		f.log = f.log.With(zap.String("query", n.shown()))
	}
	f.pull.log = f.log
	f.mp4Output.feed, f.mp4Output.kind, f.hlsOutput.feed, f.hlsOutput.kept = f, mp4Kind, f, s.memory.promised
	f.apart.feed = f
	f.transport.feed, f.transport.kind = f, transportKind
	for ending, format := range radio.Formats {
		f.radio[ending] = &output[*radio.Packager]{feed: f, kind: radioKind(format)}
	}
	f.cast.feed = f
	f.channel = s.channelOf(f)
	f.shot.feed, f.shot.turn = f, make(chan struct{}, 1)
	return f
}

// run is the life of a feed. It returns when nobody wants it any more, when its
// source stays away too long or comes back as something else, or when ctx ends.
func (f *feed) run(ctx context.Context) {
	gaveUp, err := f.follow(ctx)
	if !f.opens() {
		f.end(ctx, gaveUp)
		return
	}
	if f.flow != nil {
		f.flow.End(time.Now())
	}
	f.err = err
	f.setState("ended", "")
	close(f.opened)
}

// follow pulls the stream until it ends. The error is why the feed could not be opened, or a recovered panic.
func (f *feed) follow(ctx context.Context) (gaveUp bool, err error) {
	defer proxy.Recover(f.log, proxy.ScopeSource, func(cause error) {
		gaveUp, err = true, &proxy.Refusal{Reason: proxy.OriginBad, Err: cause}
		if pl := f.pull.current; pl != nil {
			defer proxy.Recover(f.log, proxy.ScopeSource, nil)
			pl.close()
		}
	})
	pl, err := f.open(ctx)
	if err != nil {
		return false, err
	}
	f.touch() // they may have waited for longer than the grace
	f.s.met.streams.begin(f)
	close(f.opened)
	f.log.Info("feed up", zap.String("origin", pl.link.Origin), zap.Int("tracks", len(f.sdp.Media)))
	if pl.lacks != "" {
		f.log.Warn("the source has more than viewers get", zap.String("missing", pl.lacks))
	}
	for pl != nil {
		err = f.play(ctx, pl)
		if ctx.Err() != nil || err == nil {
			break
		}
		f.log.Warn("feed away", zap.String("origin", pl.link.Origin), zap.Error(err))
		pl = f.reopen(ctx)
	}
	return pl == nil, nil
}

// open makes the first pull, which tells what the feed is. Who dies before he plays has not the last word if there
// is another. What the process before this one lent until it ended is at the origins.
func (f *feed) open(ctx context.Context) (*pull, error) {
	pl, err := f.openOnce(ctx)
	if err == nil || pl == nil || answered(err) || ctx.Err() != nil || !pl.another() && !pl.link.Own {
		return pl, err
	}
	f.pull.avoid = pl.link.Origin
	return f.openOnce(ctx)
}

// openOnce returns a closed pull with an error if the stream was described, and does not play.
func (f *feed) openOnce(ctx context.Context) (*pull, error) {
	pl, err := f.pull.describe(ctx)
	if err != nil {
		return nil, err
	}
	if pl.sdp.IsVOD() {
		verdict := &stored{}
		verdict.found.Store(pl.handOver())
		return nil, verdict
	}
	if err = f.start(ctx, pl); err != nil && f.flow != nil {
		f.flow.End(time.Now())
		f.flow = nil
	}
	return pl, err
}

// become takes the first source for what the feed is.
func (f *feed) become(s *sdp.Session) {
	f.sdp, f.body = s, s.ForViewers()
	f.flow = f.s.pool.New(s)
	switch {
	case f.channel != "":
		f.flow.SetIdentity(f.channel)
	case f.s.casting.on || len(f.s.pushes) > 0:
		f.flow.SetIdentity(f.whole())
	}
}

// start lets a pull play into the ring; it is closed if it cannot.
func (f *feed) start(ctx context.Context, pl *pull) error {
	limit := 2 * f.s.opt.Timeout
	if f.pull.hurries() && pl.another() {
		limit = min(limit, quickly)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := pl.setUp(ctx)
	if err == nil && f.lacks(pl.sdp) && pl.another() {
		err = &proxy.Refusal{Reason: proxy.OriginBad, Err: errLacks}
	}
	if err == nil {
		if f.flow == nil {
			f.become(pl.sdp)
		}
		f.flow.Begin(pl.sdp, time.Now())
		err = pl.play(ctx, f.flow)
	}
	f.pull.logins.record(pl.link, err)
	if err != nil {
		pl.close()
		return err
	}
	f.s.met.pulls.Inc()
	configured := proxy.OriginsOf(f.pull.upstream).Source(f.path)
	f.mu.Lock()
	f.source.configured = configured
	f.source.pulls++
	f.source.edge = pl.fromEdge() && !pl.link.Own
	f.mu.Unlock()
	f.pull.again = true
	f.setState("up", pl.link.Origin)
	return nil
}

// errLacks is why a source is passed over while there is another.
var errLacks = errors.New("it does not give a track that viewers have")

// lacks reports whether a source has refused a track that viewers were told of.
func (f *feed) lacks(s *sdp.Session) bool {
	if f.flow == nil {
		return false
	}
	for i := range f.sdp.Media {
		if f.sdp.Media[i].IsPlayable() && !s.Media[i].IsPlayable() {
			return true
		}
	}
	return false
}

// play follows a pull until it is lost (the error says why) or nobody wants the
// feed any more (nil). The pull is closed then.
func (f *feed) play(ctx context.Context, pl *pull) error {
	defer pl.close()
	began := time.Now()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	unwanted := make(chan struct{})
	go f.waitUnwanted(ctx, cancel, unwanted)
	err := pl.watch(ctx)
	cancel()
	<-unwanted
	if errors.Is(err, context.Canceled) {
		return nil
	}
	if of := (streamLost{}); !errors.Is(err, errLeaves) && !(pl.fromEdge() && errors.As(err, &of)) {
		pl.link.Fail(err)
	}
	stood := pl.delivers(began, stable)
	if stood {
		f.pull.outage = outage{}
	}
	f.pull.outage.origin, f.pull.outage.came = pl.link.Origin, pl.delivers(began, 0)
	if f.pull.avoid = ""; !stood || errors.Is(err, errQuiet) || errors.Is(err, errSilent) || errors.Is(err, errLeaves) {
		f.pull.avoid = pl.link.Origin
	}
	f.flow.SourceLost()
	f.setState("away", "")
	return err
}

func (f *feed) setState(state, origin string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.source.change(state, origin)
}

// is reports whether the feed is in a state.
func (f *feed) is(state string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.source.state == state
}
