package cache

import (
	"context"
	"net/http"
	"slices"
	"sync"

	"weir/cache/internal/media"
	"weir/cache/internal/originbody"
	"weir/cache/internal/sharing"
	"weir/proxy"
)

// A retry for a fill without a response starts a second fill. The first goes on, because the origin may only be slow,
// as a transcoder is. Such an origin may answer the second with an unfinished file. If the second wins, it therefore
// serves the viewers only until the first has a response, which replaces it.

// A fillRace is the state of a first fill in its race with a second one.
type fillRace struct {
	waits      waitList
	superseded chan struct{} // closed when the second has won

	// hasFailedFirst is set if the first fill has failed before the second has won. That is then a fill like any other
	// after a failure. Only the first fill's goroutine uses it.
	hasFailedFirst bool

	mu      sync.Mutex
	second  *cacheFill // nil until it is started
	retrier clientID   // the leader of second
	cancel  func()     // cancels second while it has no response; may be nil
	isOver  bool       // no second fill can win anymore
}

func (r *fillRace) isSuperseded() bool { return proxy.IsClosed(r.superseded) }

// enter records the second fill, and reports whether there is room for one.
func (r *fillRace) enter(second *cacheFill, retrier clientID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.second != nil || r.isOver {
		return false
	}
	r.second, r.retrier = second, retrier
	return true
}

// entry returns the second fill, or nil, and its leader.
func (r *fillRace) entry() (*cacheFill, clientID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.second, r.retrier
}

// start reports whether the second fill still has a reason to send its request.
func (r *fillRace) start(cancel func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancel = cancel
	return !r.isOver
}

// win reports whether the second fill has come first.
func (r *fillRace) win() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isOver {
		return false
	}
	r.isOver, r.cancel = true, nil
	close(r.superseded)
	return true
}

// lose records that the second fill has ended. One that has not reached the origin is left to the next retry.
func (r *fillRace) lose(wasSent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancel = nil
	if !wasSent {
		r.second = nil
	}
}

// stop ends the race, and reports whether that has canceled a second fill.
func (r *fillRace) stop() (wasPending bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isOver = true
	if r.cancel != nil {
		r.cancel()
	}
	return r.cancel != nil
}

// canSendTwice reports whether a is for a manifest or a media file that the origin has no reason to hold back.
func (c *Cache) canSendTwice(a *fillRequest) bool {
	_, _, _, isBlocking := media.ParseBlockingReload(a.Key.Query)
	return !isBlocking && !a.IsDocument && !c.isDocumentURL(a.Key, a.Path)
}

// startSecond makes a retry the leader of a second fill beside p.fill, if that can have one.
func (v *viewerRequest) startSecond(p *lookupPass) {
	c, first := v.c, p.fill
	v.q.key = v.key // a request from the fast path has had no lookup
	a := v.fillRequest()
	a.viewerRange, a.viewer = rangeOf(v.req), c.viewerOf(&v.q)
	if v.hasRetried || !c.canSendTwice(a) {
		return
	}
	v.hasRetried = true
	var second *cacheFill
	c.store.table.update(a.Key.ID, func(e *tableEntry) {
		if !slices.Contains(e.fills, first) || c.store.table.pending.Load() >= maxPendingFills {
			return
		}
		if f := v.newSecond(first, a); first.race.enter(f, clientIDOf(v.req)) {
			second = f
			e.fills = append(e.fills, f)
		}
	})
	if second == nil {
		return
	}
	if !c.background.spawn(second.run) {
		second.fail(&proxy.Refusal{Reason: proxy.Draining})
	}
	p.fill = second
	p.request = a
	p.hasStartedFill = true
}

// newSecond returns the fill that repeats first with the viewer's request a. Their table entry must be locked.
func (v *viewerRequest) newSecond(first *cacheFill, a *fillRequest) *cacheFill {
	if first.request.IsMadeOwn {
		a = v.ownRequest(*a)
	}
	f := v.c.newFill(a, nil, nil, &v.attempts)
	f.first = first
	f.cached = first.cached
	f.decodableOnly = first.decodableOnly
	if f.cached != nil && f.cachedMeta().hasUsableValidator() {
		f.stale = f.cached
	}
	if a.IsAnonymous() {
		f.slice = first.slice
	}
	return f
}

// hasLost reports whether f is a second fill that has finished without a result.
func (f *cacheFill) hasLost() bool { return f.first != nil && !f.first.race.isSuperseded() }

// runSecond is the start of run for a second fill. It sends one request, to one origin: the owning edge has had its
// time by now. Unless that wins, it finishes the fill and returns nil.
func (f *cacheFill) runSecond(ctx context.Context, idle *originbody.IdleTimer) *http.Response {
	race := &f.first.race
	var res *http.Response
	var err error
	if race.start(idle.Stop) {
		f.attempts.SetRepeat(true)
		res, err = f.send(ctx)
		f.attempts.SetRepeat(false)
	}
	isFile := res != nil && mayWin(res) &&
		sharing.DenialOf(f.request.Class, res.StatusCode, res.Header) == sharing.NotDenied
	if isFile && race.win() {
		return res
	}
	closeBody(res)
	race.lose(!lacksRoom(err))
	f.finish(outcomeRetry, nil)
	return nil
}

// lacksRoom reports whether a request has not been sent because the origins are full.
func lacksRoom(err error) bool { return err != nil && proxy.Refused(err).Reason == proxy.Full }

// settleRace is called when a first fill has its result. It returns the finished second fill if that has won.
func (f *cacheFill) settleRace(ctx context.Context, res *http.Response, err error) *cacheFill {
	hasFailed := err != nil || mayBeSuperseded(res)
	if second, _ := f.race.entry(); second != nil && hasFailed {
		f.race.hasFailedFirst = !f.race.isSuperseded()
		proxy.Wait(ctx, second.done)
	}
	f.race.stop()
	if !f.race.isSuperseded() {
		return nil
	}
	second, _ := f.race.entry()
	<-second.done // or its object could replace that of f
	return second
}

// yieldsTo reports whether the result of a first fill, whose response may be nil, is dropped for that of the second. It
// also expires the second's copy, which may be an unfinished file. A live manifest has been replaced by now.
func (f *cacheFill) yieldsTo(second *cacheFill, res *http.Response) bool {
	if o := second.result.object; o != nil && !f.race.hasFailedFirst {
		if o.meta.Load().Class.IsLive() {
			return true
		}
		o.purge(true)
	}
	return res == nil || !mayWin(res)
}

// awaitsFirst reports whether the viewer keeps waiting for the fill f after a second one has won. Its leader would do
// so without the edge, unless it is the one that has retried.
func (v *viewerRequest) awaitsFirst(f *cacheFill) bool {
	_, retrier := f.race.entry()
	return v.leads(f) && retrier != clientIDOf(v.req) && !media.ClassOfPath(v.req.URL.Path).IsManifest()
}

// isOpen reports whether viewers may join f. Of two fills in a race, that is the first until the second has won.
func (f *cacheFill) isOpen() bool {
	if f.first != nil {
		return f.first.race.isSuperseded()
	}
	return !f.race.isSuperseded()
}
