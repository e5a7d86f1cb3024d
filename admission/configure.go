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
	"weir/admission/internal/shed"
	"weir/proxy"
	"weir/proxy/sys/host"
)

// A reloadablePolicy holds a Gate's options, address lists, authenticator and rate limiter. Configure replaces them
// together, atomically.
type reloadablePolicy struct {
	o           *Options
	acl         *acl
	credentials *credentials.Authenticator
	rates       *rateLimiter
}

// newPolicy builds the policy for o. Components whose options are unchanged are taken from before, which may be nil, so
// that their caches survive a reload.
func newPolicy(o *Options, before *reloadablePolicy, log *zap.Logger) (*reloadablePolicy, error) {
	r := &reloadablePolicy{o: o}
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

// aclOptions returns the options that the address lists depend on, for comparison.
func (o *Options) aclOptions() any { return [...]StringList{o.Allow, o.Deny, o.PublishFrom} }

// policy returns the options, address lists, authenticator and rate limiter that are currently in effect.
func (g *Gate) policy() *reloadablePolicy { return g.current.Load() }

// Configure applies new options to a running Gate. Admitted viewers stay even if they exceed the new limits. Ban and
// Cluster cannot be changed. Configure reads the files that o names, and changes nothing if it returns an error.
func (g *Gate) Configure(o Options) error {
	o.certificates, o.trusted, o.Ban, o.Cluster = g.o.certificates, g.o.trusted, g.o.Ban, g.o.Cluster
	o.rules = g.o.rules
	r, err := newPolicy(&o, g.policy(), g.log)
	if err != nil {
		return err
	}
	g.current.Store(r)
	g.slots.configure(&o)
	g.connections.configure(o.connLimits(host.OpenFileLimit(), host.Memory()))
	g.shedder.SetLimits(o.shedLimits())
	if g.handler != nil {
		g.handler.current.Store(newMiddleware(g.next, &o, g.streams, g))
	}
	proxy.Notify(g.changed)
	return nil
}

func (st *viewerSlotTable) configure(o *Options) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.o = o
}

// policyGracePeriod is how long a replaced policy keeps running, so that checks in progress can finish. It exceeds the
// usual auth hook timeout.
const policyGracePeriod = 10 * time.Second

// runPolicy runs the file watchers and credential sources of the current policy until ctx is done.
func (g *Gate) runPolicy(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var lists, sources policyTask
	for ctx.Err() == nil {
		r := g.policy()
		lists.switchTo(ctx, &wg, r.acl, r.acl.run)
		sources.switchTo(ctx, &wg, r.credentials, r.credentials.Run)
		proxy.Wait(ctx, g.changed)
	}
}

// A policyTask runs the background work of the address lists or of the authenticator. It does not restart a
// component that survives a configuration reload, because a stopped auth hook accepts no more requests.
type policyTask struct {
	component any
	stop      context.CancelFunc // nil until the first component starts
}

// switchTo starts component unless it is already running. The previous component is stopped after policyGracePeriod.
func (p *policyTask) switchTo(ctx context.Context, wg *sync.WaitGroup, component any, run func(context.Context)) {
	if p.stop != nil {
		if p.component == component {
			return
		}
		before := p.stop
		wg.Go(func() {
			proxy.Sleep(ctx, policyGracePeriod)
			before()
		})
	}
	running, stop := context.WithCancel(ctx)
	p.component, p.stop = component, stop
	wg.Go(func() { run(running) })
}

// A reloadableHandler is the handler that Wrap returns. It delegates to the middleware for the current options.
type reloadableHandler struct {
	current atomic.Pointer[middleware]
	// disconnected is called when a client disconnects from a response without a Content-Length.
	disconnected func(*proxy.Viewer)
}

// ServeHTTP implements proxy.Handler.
func (rh *reloadableHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer func() {
		if r.Context().Err() == nil {
			return
		}
		h := w.Header()
		if t := h.Get("Content-Type"); h.Get("Content-Length") == "" &&
			(isMedia(t) || strings.HasPrefix(t, "multipart/x-mixed")) {
			rh.disconnected(proxy.ViewerFrom(r.Context()))
		}
	}()
	rh.current.Load().ServeHTTP(w, r)
}

// ServeRTSP implements proxy.Handler.
func (rh *reloadableHandler) ServeRTSP(ctx context.Context, conn *proxy.RTSPConn) {
	rh.current.Load().ServeRTSP(ctx, conn)
}

// A reloadableFastHandler is a reloadableHandler that also offers the proxy.FastHandler fast path.
type reloadableFastHandler struct{ *reloadableHandler }

var _ proxy.FastHandler = reloadableFastHandler{}

// Hit implements proxy.FastHandler.
func (h reloadableFastHandler) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	return h.current.Load().Hit(p)
}

func (o *Options) shedLimits() shed.Limits {
	return shed.Limits{CPU: o.ShedCPU, Memory: o.ShedMemory, Files: o.ShedFiles}
}
