package push

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

// A fakeOrigin is an RTMP server in an originPool.
type fakeOrigin struct {
	refusal       error // of Publish
	refusesLate   bool  // it closes a stream that it has confirmed
	keyUses       int   // if not 0, it refuses a key after that many
	isDead, hangs bool
	leave         chan struct{}
	sessions      []*fakeSession // that it has accepted
}

// An originPool is an upstream that prefers the origins a, b and c in this order. It connects even to a dead one, as a
// TCP proxy would. It records the hooks that a site would get.
type originPool struct {
	proxy.Upstream
	proxy.NoOrigins
	t           *testing.T
	placements  *Placements
	connections Connections

	mu       sync.Mutex
	byName   map[string]*fakeOrigin
	hooks    []string // of the stream /s: "+a" for a publish at a, "-a" for its end, and "!a" for a refusal
	isPaused bool     // the encoders send nothing
	areGone  bool     // all origins fail their health checks
	isAlone  bool     // the balancer knows no alternative
}

func withPool(t *testing.T, name string, test func(p *originPool)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			p := &originPool{t: t, placements: NewPlacements(proxy.Neighbors{}), byName: map[string]*fakeOrigin{}}
			for _, name := range []string{"a", "b", "c"} {
				p.byName[name] = &fakeOrigin{leave: make(chan struct{})}
			}
			test(p)
		})
	})
}

func (p *originPool) Others(string, ...string) bool { return !p.isAlone }
func (p *originPool) Gone(string) bool              { return p.areGone }

func (p *originPool) DialRTSP(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	for _, name := range []string{"a", "b", "c"} {
		leave := p.byName[name].leave
		if w.Origin == name || w.Origin == "" && !slices.Contains(w.Avoid, name) && !proxy.IsClosed(leave) {
			conn, _ := net.Pipe()
			return &proxy.Link{Conn: conn, Origin: name, URL: &url.URL{Path: w.Path}, Leave: leave}, nil
		}
	}
	return nil, &proxy.Refusal{Reason: proxy.OriginDown}
}

func (p *originPool) connect(_ context.Context, l *proxy.Link) (OriginSession, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o := p.byName[l.Origin]; !o.isDead && !o.hangs {
		return &fakeSession{pool: p, origin: o, link: l}, nil
	}
	return nil, io.EOF
}

type fakeSession struct {
	pool   *originPool
	origin *fakeOrigin
	link   *proxy.Link
	err    error // why the origin has closed it
	isCut  bool  // the network drops its packets
}

func (s *fakeSession) hook(kind string) {
	if s.link.URL.Path == "/s" {
		s.pool.hooks = append(s.pool.hooks, kind+s.link.Origin)
	}
}

func (s *fakeSession) Publish(context.Context) error {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	o := s.origin
	if o.refusal != nil || o.refusesLate {
		s.hook("!")
		s.err = io.EOF
		return o.refusal
	}
	s.hook("+")
	o.sessions = append(o.sessions, s)
	o.keyUses--
	if o.keyUses == 0 {
		o.refusal = io.EOF
	}
	return nil
}

func (s *fakeSession) Try(ctx context.Context) error {
	err := s.Publish(ctx)
	return cmp.Or(err, s.err)
}

func (s *fakeSession) Liveness() Liveness {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	switch {
	case s.origin.refusesLate:
		return Unknown
	case s.origin.hangs, s.isCut:
		return Stalled
	}
	return Responsive
}

func (s *fakeSession) Close() error {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	if !s.origin.hangs {
		s.end(net.ErrClosed)
	}
	return nil
}

func (s *fakeSession) end(err error) {
	if i := slices.Index(s.origin.sessions, s); i >= 0 {
		s.hook("-")
		s.err, s.origin.sessions = err, slices.Delete(s.origin.sessions, i, i+1)
	}
}

func (s *fakeSession) Send(ctx context.Context, _ *live.Feed, _ *Push, mustMove func() bool) error {
	for proxy.Sleep(ctx, 100*time.Millisecond) {
		s.pool.mu.Lock()
		err, isPaused := s.err, s.pool.isPaused
		s.pool.mu.Unlock()
		if err != nil {
			return err
		}
		if !isPaused && mustMove() {
			return ErrMoved
		}
	}
	return context.Cause(ctx)
}

// encode forwards a stream until the test ends, or the result is closed because an origin has refused or ended it.
func (p *originPool) encode(path string) <-chan struct{} {
	target := &OriginTarget{
		Upstream: p, Origins: p, Connect: p.connect, Placements: p.placements, Connections: &p.connections,
		StreamKey: live.StreamKey{Path: path}, PauseTimeout: time.Hour,
	}
	ended, push := make(chan struct{}), New(Config{Log: zap.NewNop()}, path, target)
	proxytest.Go(p.t, func(ctx context.Context) {
		defer close(ended)
		defer target.Close()
		for ; ctx.Err() == nil; proxy.Sleep(ctx, time.Second) {
			err := target.Send(ctx, nil, push)
			if errors.Is(err, ErrRejected) && proxytest.ReasonOf(err) != proxy.AlreadyPublished {
				return
			}
		}
	})
	synctest.Wait()
	return ended
}

// after changes the origin a after a delay.
func (p *originPool) after(d time.Duration, change func(a *fakeOrigin)) {
	proxy.Sleep(p.t.Context(), d)
	p.mu.Lock()
	defer p.mu.Unlock()
	change(p.byName["a"])
}

// want checks the hooks after 4 s. They end in "ended" if the encoder has been disconnected.
func (p *originPool) want(hooks string, ended <-chan struct{}) {
	p.t.Helper()
	p.after(4*time.Second, func(*fakeOrigin) {
		got := strings.Join(p.hooks, " ")
		if proxy.IsClosed(ended) {
			got += " ended"
		}
		if got != hooks {
			p.t.Errorf("got %q, want %q", got, hooks)
		}
	})
}

// These close the newest session of an origin, or all of them.
func drop(o *fakeOrigin)  { o.sessions[len(o.sessions)-1].end(io.EOF) }
func reset(o *fakeOrigin) { o.sessions[len(o.sessions)-1].end(syscall.ECONNRESET) }
func crash(o *fakeOrigin) { restart(o); o.isDead = true }

func restart(o *fakeOrigin) {
	for len(o.sessions) > 0 {
		drop(o)
	}
}

func TestOriginEndsABroadcastButAFailureDoesNot(t *testing.T) {
	type event struct {
		after  time.Duration
		change func(*fakeOrigin)
	}
	f := func(name string, others int, want string, events ...event) {
		withPool(t, name, func(p *originPool) {
			for i := range others {
				p.encode(fmt.Sprint("/other", i))
			}
			ended := p.encode("/s")
			for _, e := range events {
				p.after(e.after, e.change)
			}
			p.want(want, ended)
		})
	}
	const s, h = time.Second, time.Hour
	f("one of several", 1, "+a -a ended", event{h, drop})
	f("the only stream", 0, "+a -a +a", event{h, drop})
	f("twice", 0, "+a -a +a -a ended", event{h, drop}, event{3 * s, drop})
	f("time limit", 0, "+a -a +a -a ended", event{h, drop}, event{h, drop})
	f("revoked key", 0, "+a -a !a ended", event{h, func(a *fakeOrigin) { drop(a); a.refusal = io.EOF }})
	f("restart", 1, "+a -a +a", event{h, restart})
	f("two restarts", 1, "+a -a +a -a +a", event{h, restart}, event{12 * s, restart})
	f("time limit of all streams", 1, "+a -a +a -a ended", event{h, restart}, event{h, restart})
	f("twice at once", 0, "+a -a +a -a ended", event{h, drop}, event{1600 * time.Millisecond, drop})
	f("name stays in use", 0, "+a -a !a !a !a +b", event{h, func(a *fakeOrigin) { reset(a); a.refusal = io.EOF }})
	f("early restart", 0, "+a -a +a", event{s, restart})
	f("one of several workers", 2, "+a -a +a", event{h, func(a *fakeOrigin) { drop(a); drop(a) }})
	f("crash", 1, "+a -a +b", event{h, crash})
	f("crash after a broken link", 0, "+a -a +a -a +b", event{h, reset}, event{3 * s, crash})
	f("broken links", 1, "+a -a +a -a +a", event{h, reset}, event{2 * h, reset})
	f("name still in use", 0, "+a -a !a !a +a", event{h, func(a *fakeOrigin) { reset(a); a.refusal = io.EOF }},
		event{3 * s, func(a *fakeOrigin) { a.refusal = nil }})

	withPool(t, "name in use for too long", func(p *originPool) {
		p.byName["b"].isDead, p.byName["c"].isDead = true, true
		ended := p.encode("/s")
		p.after(h, func(a *fakeOrigin) { reset(a); a.refusal = io.EOF })
		p.after(busyTimeout, func(*fakeOrigin) { p.hooks = nil })
		p.want("!a ended", ended)
	})
	withPool(t, "black hole to the only origin", func(p *originPool) {
		p.isAlone, p.byName["b"].isDead, p.byName["c"].isDead = true, true, true
		ended := p.encode("/s")
		p.after(h, func(a *fakeOrigin) { a.sessions[0].isCut = true })
		p.want("+a", ended)
		proxy.Sleep(p.t.Context(), stallTimeout)
		p.want("+a -a +a", ended)
	})
	withPool(t, "idle timeout", func(p *originPool) {
		p.encode("/other")
		ended := p.encode("/s")
		for range 2 {
			p.after(10*s, func(*fakeOrigin) { p.isPaused = true })
			p.after(2*s, func(a *fakeOrigin) { drop(a); p.isPaused = false })
		}
		p.want("+a -a +a -a +a", ended)
	})
	withPool(t, "failing health checks", func(p *originPool) {
		p.areGone = true
		p.want("+a", p.encode("/s"))
	})
}

func TestMoveEndsWithAPublish(t *testing.T) {
	f := func(name, want string, prepare func(b, c *fakeOrigin)) {
		withPool(t, name, func(p *originPool) {
			prepare(p.byName["b"], p.byName["c"])
			ended := p.encode("/s")
			p.after(time.Minute, func(a *fakeOrigin) { close(a.leave) })
			p.want(want, ended)
		})
	}
	f("accepted", "+a +b -b -a +b", func(_, _ *fakeOrigin) {})
	f("refused", "+a !b !c", func(b, c *fakeOrigin) { b.refusal, c.refusesLate = io.EOF, true })
	f("broken key service", "+a !b +c -c -a +c", func(b, _ *fakeOrigin) { b.refusal = io.EOF })
	f("refused after the trial", "+a +b -b -a !b !b +a !b", func(b, c *fakeOrigin) { b.keyUses, c.isDead = 1, true })

	withPool(t, "hung origin recovers", func(p *originPool) {
		ended := p.encode("/s")
		p.after(time.Minute, func(a *fakeOrigin) { a.hangs = true })
		p.after(time.Minute, func(a *fakeOrigin) { a.hangs = false; drop(a) })
		proxy.Sleep(p.t.Context(), time.Minute)
		p.want("+a +b -a -b +b", ended)
	})
}

func TestBrokenKeyServiceLocksNoEncoderOut(t *testing.T) {
	withPool(t, "each attempt asks one origin", func(p *originPool) {
		p.byName["a"].refusal, p.byName["b"].refusesLate = io.EOF, true
		p.byName["c"].refusal = Rejection(proxy.Forbidden, "no")
		for range 4 {
			<-p.encode("/s")
		}
		p.byName["b"].refusesLate = false
		p.want("!a !b !c !a +b", p.encode("/s"))
	})
	withPool(t, "failover", func(p *originPool) {
		p.byName["b"].refusal = io.EOF
		ended := p.encode("/s")
		p.after(time.Minute, crash)
		p.want("+a -a !b +c", ended)
	})
	withPool(t, "name in use", func(p *originPool) {
		p.byName["a"].keyUses = 1
		p.encode("/s")
		<-p.encode("/s")
		p.want("+a !a !a ended", p.encode("/s"))
	})
}

func TestAnonymousEncoderLacksTheLoginOfTheEdge(t *testing.T) {
	link := &proxy.Link{URL: &url.URL{Host: "h", User: url.UserPassword("edge", "x")}}
	for want, target := range map[string]*OriginTarget{
		"//h?key=1":  {StreamKey: live.StreamKey{Query: "key=1"}},
		"//edge:x@h": {IsTrusted: true},
		"//anna:y@h": {IsTrusted: true, User: url.UserPassword("anna", "y")},
	} {
		if got := target.urlAt(link).String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestVirtualHostsHaveTheirOwnPlacements(t *testing.T) {
	at := func(host string) string {
		k := live.StreamKey{Path: "/live/a", Query: live.Connect{Host: host}.AddTo("key=1")}
		return (&OriginTarget{StreamKey: k}).Placement()
	}
	if at("") != "/live/a" || at("a.test") == at("b.test") { // older releases know the first
		t.Errorf("placements %q, %q and %q", at(""), at("a.test"), at("b.test"))
	}
}
