package edge

import (
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"weir/cmd/weir/internal/node/api"
	"weir/proxy"
)

// freezeTimeout is how long an upgrade waits for the running changes to finish.
const freezeTimeout = 10 * time.Second

// A changeGate keeps the admin API from accepting a change that an upgrade would lose. The old process is frozen before
// it copies its state. If it is of a release without a gate, the new process holds changes back instead, until it has
// read what the old one has stored.
type changeGate struct {
	opened  chan struct{}       // closed by open
	running *semaphore.Weighted // a change has weight 1, and freeze takes all
}

func newChangeGate() *changeGate {
	return &changeGate{opened: make(chan struct{}), running: semaphore.NewWeighted(math.MaxInt32)}
}

// open lets changes through. It is called once.
func (g *changeGate) open() { close(g.opened) }

// freeze waits for the running changes, and refuses all others until thaw is called.
func (g *changeGate) freeze() error {
	<-g.opened
	ctx, cancel := context.WithTimeout(context.Background(), freezeTimeout)
	defer cancel()
	if g.running.Acquire(ctx, math.MaxInt32) != nil {
		return errors.New("a change through the admin API is still running; try again")
	}
	return nil
}

func (g *changeGate) thaw() { g.running.Release(math.MaxInt32) }

// passedGateKey marks the context of a change that has passed the gate, and may call other routes.
type passedGateKey struct{}

// wrap returns next behind the gate.
func (g *changeGate) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isChange(r) || r.Context().Value(passedGateKey{}) != nil {
			next.ServeHTTP(w, r)
			return
		}
		if !g.enter(r.Context()) {
			w.Header().Set("Retry-After", api.RetryAfter)
			http.Error(w, "an upgrade is in progress; repeat the request", http.StatusServiceUnavailable)
			return
		}
		defer g.running.Release(1)
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), passedGateKey{}, true)))
	})
}

func (g *changeGate) enter(ctx context.Context) bool {
	return proxy.Wait(ctx, g.opened) && g.running.TryAcquire(1) // the latter also fails while freeze waits
}

// statelessPaths take POST requests, but change nothing that an upgrade has to carry.
var statelessPaths = []string{"/upgrade", api.Prefix + "/source-tests", "/debug/pprof/symbol"}

func isChange(r *http.Request) bool {
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	return !isRead && !slices.Contains(statelessPaths, r.URL.Path)
}
