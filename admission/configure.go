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
type policy struct {
	o           *Options
	acl         *acl
	credentials *credentials.Authenticator
	rates       *rateLimiter
}

// newRules keeps what the options leave as it was, and with it what is remembered.
func newPolicy(o *Options, before *policy, log *zap.Logger) (*policy, error) {
	r := &policy{o: o}
	var listErr, credErr error
	if before != nil && reflect.DeepEqual(before.o.aclOptions(), o.aclOptions()) {
		r.acl = before.acl
	} else {
		r.acl, listErr = newACL(o, log)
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
		r.rates = newRateLimiter(o)
	}
	return r, nil
}

// listing are the options of lists.
func (o *Options) aclOptions() any { return [...]StringList{o.Allow, o.Deny} }

// rules are those that hold now.
func (g *Gate) policy() *policy { return g.current.Load() }

// Configure takes over other options while viewers are in: those stay, whatever the new limits
// are. Ban and Cluster stay as they were. It reads files, and an error changes nothing.
func (g *Gate) Configure(o Options) error {
	o.certificates, o.trusted, o.Ban, o.Cluster = g.o.certificates, g.o.trusted, g.o.Ban, g.o.Cluster
	r, err := newPolicy(&o, g.policy(), g.log)
	if err != nil {
		return err
	}
	g.current.Store(r)
	g.slots.configure(&o)
	g.connections.configure(o.Connections, o.ClientConnections)
	g.overload.newOptions.Store(&o)
	if g.handler != nil {
		g.handler.Store(newMiddleware(g.next, &o, g.streams, g.isPlaying))
	}
	select {
	case g.changed <- struct{}{}:
	default: // it has been told
	}
	return nil
}

func (l *slotTable) configure(o *Options) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.o = o
}

// outlive is how long old rules go on for viewers who are being looked at, longer than a hook takes.
const policyGracePeriod = 10 * time.Second

// runRules has the files of the rules read again that hold now.
func (g *Gate) runPolicy(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var lists, sources policyRunner
	for ctx.Err() == nil {
		r := g.policy()
		lists.switchTo(ctx, &wg, r.acl, r.acl.run)
		sources.switchTo(ctx, &wg, r.credentials, r.credentials.Run)
		select {
		case <-ctx.Done():
		case <-g.changed:
		}
	}
}

// A runningRule is one of the rules at work. It runs once for as long as options leave it as it is: a hook
// that ends takes no more questions.
type policyRunner struct {
	component any
	stop      context.CancelFunc // nil before the first
}

// become has a rule run in the place of the one before, which goes on for a while, unless it is the same.
func (p *policyRunner) switchTo(ctx context.Context, wg *sync.WaitGroup, rule any, run func(context.Context)) {
	if p.stop != nil {
		if p.component == rule {
			return
		}
		before := p.stop
		wg.Go(func() { stopLater(ctx, before) })
	}
	running, stop := context.WithCancel(ctx)
	p.component, p.stop = rule, stop
	wg.Go(func() { run(running) })
}

func stopLater(ctx context.Context, stop func()) {
	t := time.NewTimer(policyGracePeriod)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	}
	stop()
}

// A changing handler is what Wrap returns: the wrapper of the options that hold now.
type reloadableHandler struct {
	current atomic.Pointer[proxy.Handler]
	// disconnected is called when a client has closed a response that has no length.
	disconnected func(*proxy.Viewer)
}

func (c *reloadableHandler) Store(h proxy.Handler) { c.current.Store(&h) }

// ServeHTTP implements proxy.Handler.
func (c *reloadableHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer func() {
		if r.Context().Err() == nil {
			return
		}
		h := w.Header()
		if t := h.Get("Content-Type"); h.Get("Content-Length") == "" && (isMedia(t) || strings.HasPrefix(t, "multipart/x-mixed")) {
			c.disconnected(proxy.ViewerFrom(r.Context()))
		}
	}()
	(*c.current.Load()).ServeHTTP(w, r)
}

// ServeRTSP implements proxy.Handler.
func (c *reloadableHandler) ServeRTSP(ctx context.Context, conn *proxy.RTSPConn) {
	(*c.current.Load()).ServeRTSP(ctx, conn)
}

// A changingHitter is one around a proxy.Hitter.
type reloadableHitter struct{ *reloadableHandler }

var _ proxy.FastHandler = reloadableHitter{}

// Hit implements proxy.Hitter.
func (c reloadableHitter) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	return (*c.current.Load()).(proxy.FastHandler).Hit(p)
}
