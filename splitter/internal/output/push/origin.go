package push

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/splitter/internal/live"
)

const (
	// handshakeTimeout is how long an origin may take to open a session, before the next one is tried.
	handshakeTimeout = 2 * time.Second
	// publishTimeout is how long it may then take to accept the stream. nginx-rtmp gives on_publish as long.
	publishTimeout = 10 * time.Second
	// healthInterval is how often a push checks whether its origin counts as dead. Writes to one that hangs succeed
	// until the socket buffers are full.
	healthInterval = time.Second
	// blockedTimeout is how long a stream waits for its origin to notice a broken connection, if there is another one.
	blockedTimeout = 3 * time.Second
	// stallTimeout is how long a stalled connection to the only origin is kept. The link may just be congested.
	stallTimeout = 10 * time.Second
)

// Liveness is what the pings on a connection show.
type Liveness uint8

// The values of Liveness.
const (
	Unknown    Liveness = iota // the origin has answered none
	Responsive                 // it reads the stream
	Stalled                    // it has stopped reading
)

// An OriginSession is the protocol side of one connection to an origin. If the origin rejects the stream with a status,
// the error is a result of Rejection.
type OriginSession interface {
	// Publish returns when the origin has accepted the stream.
	Publish(context.Context) error
	// Try is like Publish, but also waits for a late refusal. Only Close may follow it.
	Try(context.Context) error
	// Send sends a feed from its last keyframe to its end. It calls mustMove between writes. Once that reports true,
	// it returns ErrMoved before the next keyframe.
	Send(ctx context.Context, f *live.Feed, p *Push, mustMove func() bool) error
	// Liveness may be called during Send.
	Liveness() Liveness
	Close() error
}

// A ConnectFunc opens a session for the stream at the URL of a link.
type ConnectFunc func(context.Context, *proxy.Link) (OriginSession, error)

var (
	// ErrMoved means that a stream is to continue on a new connection.
	ErrMoved = errors.New("the stream moves to a new connection")
	// ErrRejected means that an origin works, but does not want the stream.
	ErrRejected = errors.New("the origin has refused the stream")

	errOriginGone = errors.New("it does not respond")
	errPaused     = errors.New("the stream has paused")
)

// Rejection returns the refusal for an encoder whose origin has rejected it. text must not contain the stream key.
func Rejection(why proxy.Reason, text string) error {
	err := fmt.Errorf("%w: %s", ErrRejected, text)
	return &proxy.Refusal{Reason: why, Detail: err.Error(), Err: err}
}

// An OriginTarget is the Target whose connections come from the balancer. Only Origin may be called concurrently with
// its other methods.
type OriginTarget struct {
	Upstream    proxy.Upstream
	Origins     proxy.Origins // those behind Upstream
	Connect     ConnectFunc
	Placements  *Placements
	Connections *Connections
	// PauseTimeout is the longest pause after which the backlog is sent. After a longer one, pulls have reconnected,
	// and would take the backlog for live media.
	PauseTimeout time.Duration

	live.StreamKey               // may be secret
	User           *url.Userinfo // the encoder's login for the origin; may be nil
	IsTrusted      bool          // the encoder has authenticated, and so may use the edge's login

	current  atomic.Pointer[originConn] // nil between connections
	withdraw func()                     // its placement
	failed   string                     // an origin that has just stopped responding, or ""

	// The last connections of three kinds. They are zero if there has been none.
	lost        disconnect // any that an origin had accepted
	unexplained disconnect // one that the origin may have closed on purpose
	hung        disconnect // one whose origin has yet to notice its end
}

// An originConn is a session with its link.
type originConn struct {
	OriginSession
	link *proxy.Link

	began, lastWrite time.Time // of the media
	resumed          time.Time // when a pause of over minIdleTimeout last ended
}

// noteWrite returns the pause that precedes a write of media.
func (c *originConn) noteWrite() (pause time.Duration) {
	now := time.Now()
	pause = now.Sub(cmp.Or(c.lastWrite, now))
	c.lastWrite = now
	if pause > minIdleTimeout {
		c.resumed = now
	}
	return pause
}

func (c *originConn) close() {
	c.Close()
	c.link.Close()
}

// String implements Target.
func (*OriginTarget) String() string { return "origin" }

// Placement returns the stream's name in Placements: see PlacementOf.
func (t *OriginTarget) Placement() string { return PlacementOf(t.StreamKey) }

// Origin returns the name of the origin that has accepted the stream, or "".
func (t *OriginTarget) Origin() string {
	if c := t.current.Load(); c != nil {
		return c.link.Origin
	}
	return ""
}

// Open returns when an origin has accepted the stream. The caller must call Close.
func (t *OriginTarget) Open(ctx context.Context) error {
	if t.current.Load() != nil {
		return nil
	}
	avoid := t.Placements.refusing(t.StreamKey)
	c, err := t.publishAnywhere(ctx, OriginSession.Publish, append(avoid, t.failed)...)
	if len(avoid) > 0 && err != nil && !errors.Is(err, ErrRejected) {
		c, err = t.publishAnywhere(ctx, OriginSession.Publish, t.failed)
	}
	t.failed = ""
	if err == nil {
		t.adopt(c)
	}
	return err
}

// adopt makes c the current connection.
func (t *OriginTarget) adopt(c *originConn) {
	t.current.Store(c)
	t.withdraw = t.Placements.Announce(t.Placement(), c.link.Origin)
	t.Connections.add(c.link.Origin, 1)
	if c.link.Origin == t.hung.origin {
		t.hung = disconnect{}
	}
}

// Close ends the stream at its origin.
func (t *OriginTarget) Close() {
	if c := t.current.Swap(nil); c != nil {
		c.close()
		t.withdraw()
		t.Connections.add(c.link.Origin, -1)
	}
}

// A publishFunc is OriginSession.Publish or OriginSession.Try.
type publishFunc func(OriginSession, context.Context) error

// requestFor returns the request for a connection to the named origin, or to any if that is "".
func (t *OriginTarget) requestFor(origin string) proxy.DialRequest {
	return proxy.DialRequest{Path: t.Path, Publish: true, Direct: true, Origin: origin}
}

// publishAnywhere tries the origins other than avoid, until one accepts the stream or its refusal is binding. It
// returns the most telling error.
func (t *OriginTarget) publishAnywhere(ctx context.Context, publish publishFunc, avoid ...string) (*originConn, error) {
	w := t.requestFor("")
	w.Avoid, w.Prefer = avoid, t.Placements.matcher(t.Placement())
	var failure error
	for ctx.Err() == nil {
		link, err := t.Upstream.DialRTSP(ctx, w)
		if err != nil {
			return nil, cmp.Or(failure, err)
		}
		c, err := t.publishAt(ctx, link, publish)
		if err == nil {
			return c, nil
		}
		err = fmt.Errorf("origin %s: %w", link.Origin, t.judgeRefusal(link.Origin, err))
		isBlocked := proxy.Refused(err).Reason == proxy.AlreadyPublished && t.lost.mayBlock(link.Origin)
		if isBlocked && t.Origin() == "" && time.Since(t.lost.at) > blockedTimeout {
			t.hung = t.lost
		} else if errors.Is(err, ErrRejected) {
			return nil, err
		}
		if failure == nil || live.AnswerOf(err).Verdict >= live.AnswerOf(failure).Verdict {
			failure = err
		}
		w.Avoid = append(w.Avoid, link.Origin)
	}
	return nil, cmp.Or(failure, ctx.Err())
}

// judgeRefusal records an origin's refusal of the key, and returns err. That is no longer a Rejection if the broadcast
// has been accepted at another origin, because only the key service of this one may be broken.
func (t *OriginTarget) judgeRefusal(origin string, err error) error {
	if live.AnswerOf(err).Verdict != search.Refuses {
		return err
	}
	t.Placements.noteRefusal(t.StreamKey, origin)
	if acceptedBy := cmp.Or(t.Origin(), t.lost.origin); acceptedBy == "" || acceptedBy == origin {
		return err
	}
	detail := proxy.Refused(err).Detail
	return &proxy.Refusal{Reason: proxy.Forbidden, Detail: detail, Err: errors.New(detail)}
}

// publishAt closes link if it fails.
func (t *OriginTarget) publishAt(ctx context.Context, link *proxy.Link, publish publishFunc) (*originConn, error) {
	c, err := t.connect(ctx, link)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	if err := publish(c, ctx); err != nil {
		c.close()
		return nil, t.explainRefusal(ctx, link.Origin, err)
	}
	return c, nil
}

// connect closes link if it fails. Only a timeout counts against the origin, since nginx-rtmp disconnects at an unknown
// application, which the encoder may have invented.
func (t *OriginTarget) connect(ctx context.Context, link *proxy.Link) (*originConn, error) {
	timeout := publishTimeout
	if t.Origins.Others(t.Path, link.Origin) {
		timeout = handshakeTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	link.URL = t.urlAt(link)
	session, err := t.Connect(ctx, link)
	if errors.Is(err, context.DeadlineExceeded) {
		link.Fail(err)
	}
	if err != nil {
		link.Close()
		return nil, live.ExplainHandshake(t.Origins, link.Origin, err)
	}
	return &originConn{OriginSession: session, link: link}, nil
}

// urlAt returns the URL of link with the encoder's query and login.
func (t *OriginTarget) urlAt(link *proxy.Link) *url.URL {
	u := *link.URL
	u.RawQuery = strings.Trim(u.RawQuery+"&"+t.Query, "&")
	if !t.IsTrusted && !link.AllowsWrites {
		u.User = nil
	}
	u.User = cmp.Or(t.User, u.User)
	return &u
}

// Secret implements Target.
func (*OriginTarget) Secret() (string, bool) { return "", false }

// Send implements Target for one connection. The next call continues at another origin if necessary.
func (t *OriginTarget) Send(ctx context.Context, f *live.Feed, p *Push) error {
	if err := t.Open(ctx); err != nil {
		return err
	}
	c := t.current.Load()
	next, err := t.sendOn(ctx, c, f, p)
	d := c.describeEnd(err)
	t.Close()
	if d.wasAccepted {
		t.lost = d
		t.Placements.refusals.Remove(t.StreamKey)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrMoved) && next != "":
		t.move(ctx, d.origin, next)
		return ErrMoved
	case errors.Is(err, ErrMoved), errors.Is(err, errPaused):
		proxy.Sleep(ctx, hookDelay) // the frames that have piled up in a pause arrive meanwhile
		return ErrMoved
	case errors.Is(err, errOriginGone), errors.Is(err, os.ErrDeadlineExceeded):
		t.failed, t.hung = d.origin, d
	case d.wasAccepted:
		err = t.explainEnd(ctx, d, err)
	default:
		err = t.judgeRefusal(d.origin, t.explainRefusal(ctx, d.origin, err))
	}
	return fmt.Errorf("origin %s: %w", d.origin, err)
}

// sendOn sends f on c. next is the origin at which the stream is to be published again, or "".
func (t *OriginTarget) sendOn(ctx context.Context, c *originConn, f *live.Feed, p *Push) (next string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.began = time.Now()
	var wg sync.WaitGroup
	var trial atomic.Pointer[originConn]
	var hasRecovered atomic.Bool
	for _, watch := range []func(){
		func() { cancel(t.watchHealth(ctx, c)) },
		func() { trial.Store(t.awaitDrain(ctx, c.link, p)) },
		func() { hasRecovered.Store(t.awaitRecovery(ctx, t.hung)) },
	} {
		wg.Go(func() {
			defer proxy.Recover(p.Log, proxy.ScopePackager, cancel)
			watch()
		})
	}
	err = c.Send(ctx, f, p, func() bool {
		if c.noteWrite() > t.PauseTimeout {
			cancel(errPaused)
		}
		return trial.Load() != nil || hasRecovered.Load()
	})
	cancel(nil)
	wg.Wait()
	if hasRecovered.Load() {
		t.hung, next = disconnect{}, c.link.Origin
	}
	if to := trial.Load(); to != nil {
		to.close()
		next = to.link.Origin
	}
	return next, err
}

// watchHealth returns errOriginGone once the stream is better off on a new connection, or nil when ctx is done. An
// origin that answers pings keeps its streams, even if it takes no new connections and so fails its health checks.
func (t *OriginTarget) watchHealth(ctx context.Context, c *originConn) error {
	origins, aliveAt := t.Origins, time.Now()
	for ; ctx.Err() == nil; proxy.Sleep(ctx, healthInterval) {
		state := c.Liveness()
		if state != Stalled {
			aliveAt = time.Now()
			c.link.ObserveMedia(aliveAt)
		}
		if time.Since(aliveAt) > stallTimeout && t.opensSessions(ctx, c.link.Origin) && c.Liveness() == Stalled {
			return errOriginGone
		}
		mayBeGone := state == Unknown && time.Since(c.began) >= healthInterval
		isGone := state == Stalled || mayBeGone && origins.Gone(c.link.Origin)
		if isGone && origins.Others(t.Path, c.link.Origin) {
			return errOriginGone
		}
	}
	return nil
}
