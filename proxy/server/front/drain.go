package front

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
)

// shutdown drains the viewers. It returns when the last one has left or has been canceled.
func (f *Front) shutdown(srv *http.Server) {
	timeout := time.Duration(f.drainTimeout.Load())
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var closing sync.WaitGroup
	closing.Go(func() {
		if err := srv.Shutdown(ctx); err != nil {
			srv.Close() //nolint:errcheck // the drain timeout has passed
		}
	})
	closing.Go(func() { f.ownHTTP2.Shutdown(ctx) })
	f.drainViewers(ctx, timeout/10)
	closing.Wait()
	f.drainViewers(ctx, timeout/10) // fast-path connections, which net/http considers idle: see fastPathConn.Close
}

// waitAfterHandOver waits until the last connection has closed or SetDrainTimeout is called. It returns at once unless
// HandOver was called.
//
// It is too early for [http.Server.Shutdown], which reads the request of a newly accepted connection and then closes it
// without a response.
func (f *Front) waitAfterHandOver(srv *http.Server) {
	if !f.handedOver.Load() {
		return
	}
	srv.SetKeepAlivesEnabled(false) // close each connection after its pending response
	f.ownHTTP2.HandOver()
	tick := time.NewTicker(handOverPollInterval)
	defer tick.Stop()
	for f.connections() > 0 {
		select {
		case <-tick.C:
		case <-f.timeoutChanged:
			return
		}
	}
}

// handOverPollInterval is how often the old process of an upgrade checks for remaining connections.
const handOverPollInterval = 100 * time.Millisecond

// connections returns the number of open client connections.
func (f *Front) connections() (n int64) {
	for _, l := range append(f.listeners(), f.peerRTSP, f.peerHTTP) {
		if l != nil {
			n += l.open.Load()
		}
	}
	return n
}

func (f *Front) track(viewer any, cancel context.CancelFunc) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.viewers[viewer] = cancel
}

func (f *Front) untrack(viewer any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.viewers, viewer)
	if f.empty != nil && len(f.viewers) == 0 {
		close(f.empty)
		f.empty = nil
	}
}

// whenEmpty returns a channel that is closed once no viewer is being served. Only one goroutine may wait at a time.
func (f *Front) whenEmpty() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	empty := make(chan struct{})
	if f.empty = empty; len(f.viewers) == 0 {
		close(empty)
		f.empty = nil
	}
	return empty
}

// drainViewers waits for viewers to leave on their own. When only the duration span is left until ctx's deadline, it
// starts to disconnect the remaining viewers at even intervals, so that they do not all reconnect at once.
func (f *Front) drainViewers(ctx context.Context, span time.Duration) {
	empty := f.whenEmpty()
	end, _ := ctx.Deadline()
	if !sleepUnless(time.Until(end)-span, empty) {
		return
	}
	f.mu.Lock()
	left := slices.Collect(maps.Values(f.viewers))
	f.mu.Unlock()
	if len(left) == 0 {
		return
	}
	f.log.Info("disconnecting the remaining viewers", zap.Int("connections", len(left)), zap.Duration("within", span))
	for _, cancel := range left {
		cancel()
		if !sleepUnless(span/time.Duration(len(left)), empty) {
			return
		}
	}
}

// sleepUnless sleeps for d and returns true, or returns false as soon as done is closed.
func sleepUnless(d time.Duration, done <-chan struct{}) bool {
	select {
	case <-time.After(d):
		return true
	case <-done:
		return false
	}
}
