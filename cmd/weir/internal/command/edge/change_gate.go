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
)

// freezeTimeout is how long an upgrade waits for the running changes to finish.
const freezeTimeout = 10 * time.Second

// A changeGate keeps the admin API from accepting a change that an upgrade would lose. The old process is frozen before
// it copies its state.
type changeGate struct {
	running *semaphore.Weighted // a change has weight 1, and freeze takes all
}

func newChangeGate() *changeGate {
	return &changeGate{running: semaphore.NewWeighted(math.MaxInt32)}
}

// freeze waits for the running changes, and refuses all others until thaw is called.
func (g *changeGate) freeze() error {
	ctx, cancel := context.WithTimeout(context.Background(), freezeTimeout)
	defer cancel()
	if g.running.Acquire(ctx, math.MaxInt32) != nil {
		return errors.New("a change through the admin API is still running; try again")
	}
	return nil
}

func (g *changeGate) thaw() { g.running.Release(math.MaxInt32) }

// wrap returns next behind the gate.
func (g *changeGate) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isChange(r) {
			next.ServeHTTP(w, r)
			return
		}
		if !g.running.TryAcquire(1) { // which also fails while freeze waits
			w.Header().Set("Retry-After", api.RetryAfter)
			http.Error(w, "an upgrade is in progress; repeat the request", http.StatusServiceUnavailable)
			return
		}
		defer g.running.Release(1)
		next.ServeHTTP(w, r)
	})
}

// statelessPaths take POST requests, but change nothing that an upgrade has to carry.
var statelessPaths = []string{"/upgrade", api.Prefix + "/source-tests", "/debug/pprof/symbol"}

func isChange(r *http.Request) bool {
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	return !isRead && !slices.Contains(statelessPaths, r.URL.Path)
}
