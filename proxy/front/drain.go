package front

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"go.uber.org/zap"
)

// leave returns when the last viewer has gone or been told to go.
func (f *Front) shutdown(srv *http.Server) {
	timeout := time.Duration(f.drainTimeout.Load())
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	done := make(chan struct{})
	go f.shutdownHTTP(ctx, srv, done)
	f.drainViewers(ctx, timeout/10)
	<-done
	f.drainViewers(ctx, timeout/10) // whose quick answers net/http takes for idleness: see quickConn.Close
}

// outlast returns when the last viewer has gone, or SetDrainTimeout is called. Without a successor it
// returns at once.
//
// Shutdown would come too early: of a connection that has just come in, net/http then reads the request, and closes it
// without an answer.
func (f *Front) waitAfterHandOver(srv *http.Server) {
	if !f.handedOver.Load() {
		return
	}
	srv.SetKeepAlivesEnabled(false) // each connection ends with the answer that is due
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

// outlastEvery is how often a process that has a successor looks whether it may end.
const handOverPollInterval = 100 * time.Millisecond

// connections is how many viewers have.
func (f *Front) connections() (n int64) {
	for _, l := range []*listener{f.rtsp, f.rtsps, f.http, f.https} {
		if l != nil {
			n += l.open.Load()
		}
	}
	return n
}

func (f *Front) shutdownHTTP(ctx context.Context, srv *http.Server, done chan<- struct{}) {
	defer close(done)
	if err := srv.Shutdown(ctx); err != nil {
		srv.Close() //nolint:errcheck // those who are left have had their time
	}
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

// gone returns a channel that is closed once nobody is being served. It is for
// one goroutine at a time.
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

// leaveViewers waits for the viewers to go by themselves until ctx is nearly
// over, and spends the time that is left, the given span, telling the rest to
// go one by one: all at once they would come back as one herd.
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
	f.log.Info("closing the last viewers", zap.Int("connections", len(left)), zap.Duration("within", span))
	for _, cancel := range left {
		cancel()
		if !sleepUnless(span/time.Duration(len(left)), empty) {
			return
		}
	}
}

// wait reports whether d passed before done was closed.
func sleepUnless(d time.Duration, done <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-done:
		return false
	}
}
