package admission

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/admission/credentials"
	"weir/proxy"
)

// rules are what of the gate changes as a whole with its options.
type rules struct {
	o           *Options
	lists       *lists
	credentials *credentials.Sources
	rates       *rates
}

// newRules keeps what the options leave as it was, and with it what is remembered.
func newRules(o *Options, before *rules, log *zap.Logger) (*rules, error) {
	r := &rules{o: o}
	var listErr, credErr error
	if before != nil && reflect.DeepEqual(before.o.listing(), o.listing()) {
		r.lists = before.lists
	} else {
		r.lists, listErr = newLists(o, log)
	}
	if before != nil && reflect.DeepEqual(before.o.credentials(), o.credentials()) {
		r.credentials = before.credentials
	} else {
		r.credentials, credErr = credentials.New(o.credentials(), log)
	}
	if err := errors.Join(o.Validate(), listErr, credErr); err != nil {
		return nil, err
	}
	if before != nil && before.o.Rate == o.Rate && before.o.ClientRate == o.ClientRate {
		r.rates = before.rates
	} else {
		r.rates = newRates(o)
	}
	return r, nil
}

// listing are the options of lists.
func (o *Options) listing() any { return [...]Words{o.Allow, o.Deny} }

// rules are those that hold now.
func (g *Gate) rules() *rules { return g.current.Load() }

// Configure takes over other options while viewers are in: those stay, whatever the new limits
// are. Ban and Cluster stay as they were. It reads files, and an error changes nothing.
func (g *Gate) Configure(o Options) error {
	o.certificates, o.trusted, o.Ban, o.Cluster = g.o.certificates, g.o.trusted, g.o.Ban, g.o.Cluster
	r, err := newRules(&o, g.rules(), g.log)
	if err != nil {
		return err
	}
	g.current.Store(r)
	g.ledger.configure(&o)
	g.connections.configure(o.Connections, o.ClientConnections)
	g.pressure.limit.Store(&o)
	if g.wrapped != nil {
		g.wrapped.Store(newWrap(g.next, &o, g.streams, g.plays))
	}
	select {
	case g.changed <- struct{}{}:
	default: // it has been told
	}
	return nil
}

func (l *ledger) configure(o *Options) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.o = o
}

// outlive is how long old rules go on for viewers who are being looked at, longer than a hook takes.
const outlive = 10 * time.Second

// runRules has the files of the rules read again that hold now.
func (g *Gate) runRules(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var lists, sources runningRule
	for ctx.Err() == nil {
		r := g.rules()
		lists.become(ctx, &wg, r.lists, r.lists.run)
		sources.become(ctx, &wg, r.credentials, r.credentials.Run)
		select {
		case <-ctx.Done():
		case <-g.changed:
		}
	}
}

// A runningRule is one of the rules at work. It runs once for as long as options leave it as it is: a hook
// that ends takes no more questions.
type runningRule struct {
	rule any
	stop context.CancelFunc // nil before the first
}

// become has a rule run in the place of the one before, which goes on for a while, unless it is the same.
func (p *runningRule) become(ctx context.Context, wg *sync.WaitGroup, rule any, run func(context.Context)) {
	if p.stop != nil {
		if p.rule == rule {
			return
		}
		before := p.stop
		wg.Go(func() { stopLater(ctx, before) })
	}
	running, stop := context.WithCancel(ctx)
	p.rule, p.stop = rule, stop
	wg.Go(func() { run(running) })
}

func stopLater(ctx context.Context, stop func()) {
	t := time.NewTimer(outlive)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	}
	stop()
}

// A changing handler is what Wrap returns: the wrapper of the options that hold now.
type changing struct {
	now atomic.Pointer[proxy.Handler]
	// disconnected is called when a client has closed a response that has no length.
	disconnected func(*proxy.Viewer)
}

func (c *changing) Store(h proxy.Handler) { c.now.Store(&h) }

// ServeHTTP implements proxy.Handler.
func (c *changing) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer func() {
		if r.Context().Err() == nil {
			return
		}
		h := w.Header()
		if t := h.Get("Content-Type"); h.Get("Content-Length") == "" && (isMedia(t) || strings.HasPrefix(t, "multipart/x-mixed")) {
			c.disconnected(proxy.ViewerFrom(r.Context()))
		}
	}()
	(*c.now.Load()).ServeHTTP(w, r)
}

// ServeRTSP implements proxy.Handler.
func (c *changing) ServeRTSP(ctx context.Context, conn *proxy.RTSPConn) {
	(*c.now.Load()).ServeRTSP(ctx, conn)
}

// A changingHitter is one around a proxy.Hitter.
type changingHitter struct{ *changing }

var _ proxy.FastHandler = changingHitter{}

// Hit implements proxy.Hitter.
func (c changingHitter) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	return (*c.now.Load()).(proxy.FastHandler).Hit(p)
}
