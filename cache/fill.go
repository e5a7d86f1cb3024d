package cache

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"time"

	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
)

// A fill fetches something from the origin on everybody's behalf. Viewers who want the same meanwhile wait for
// its outcome.
type fill struct {
	c          *Cache
	request    *fillRequest
	cached     *object          // what was stored, and is not good enough; nil: nothing
	stale      *object          // the same, if it can be validated
	slice      *rules.ByteRange // what is wanted of an object that nothing is known of; nil: all
	hints      chan http.Header
	private    chan *http.Response // takes the answer that is for the first viewer only
	leaderGone chan struct{}       // closed when that viewer does not wait any more; nil: there is none

	decodableOnly bool // it is asked for in a coding that the edge can read
	noCache       bool // other caches on the way are to ask the origin, too
	invalidated   bool // an unsafe request has succeeded meanwhile; set by the table

	incoming *store.Fill // the body being stored, if any

	done   chan struct{} // closed when the result is
	result fillResult
}

// A result is what has come of a fill.
type fillResult struct {
	outcome fillOutcome
	status  int     // the origin's; 0: it was not reached
	object  *object // the answer, if there is one for everybody
	err     error   // of outcomeFailed
}

// An outcome is what has become of a fill.
type fillOutcome uint8

const (
	outcomeStored    fillOutcome = iota // object is a new one
	outcomeValidated                    // object was there, and is fresh again
	outcomeStale                        // object was there, and is used for want of a better answer
	outcomePrivate                      // forFirst takes the answer; all others ask for themselves
	outcomeBypass                       // all ask for themselves
	outcomeRetry                        // everybody looks again: the next fill asks for all of it
	outcomeFailed                       // there is no answer
)

// newFill prepares a fill; leader says that a viewer waits for it.
func (c *Cache) newFill(a *fillRequest, stale *object, want *rules.ByteRange, leader bool) *fill {
	f := &fill{c: c, request: a, stale: stale, slice: want, done: make(chan struct{}), hints: make(chan http.Header, 4)}
	if leader {
		f.private, f.leaderGone = make(chan *http.Response), make(chan struct{})
	}
	return f
}

// joinFill joins the fill for a request, or begins one. seen and of are what was found before:
// if that has changed meanwhile there is no fill, and the caller looks again.
func (c *Cache) joinFill(a *fillRequest, req http.Header, seen *object, of *meta, want *rules.ByteRange, leader bool) (f *fill, first bool) {
	until, _ := c.hints.decodableUntil.Get(a.key.ID)
	c.store.table.update(a.key.ID, func(e *tableEntry) {
		if now := selectVariant(e.objects, req); now != seen || now != nil && now.meta.Load() != of {
			return
		}
		for _, f = range e.fills {
			if f.request.viewer.coalesceKey == a.viewer.coalesceKey {
				return
			}
		}
		if f = nil; c.store.table.pending.Load() >= maxPendingFills {
			return
		}
		if e.noSliceUntil.After(time.Now()) {
			want = nil
		}
		stale := seen
		if stale != nil && (rules.ConditionalHeader(of.Header) == nil || of.Status >= http.StatusBadRequest) {
			stale = nil
		}
		f, first = c.newFill(a, stale, want, leader), true
		f.cached, f.decodableOnly = seen, until.After(time.Now())
		e.fills = append(e.fills, f)
	})
	if first && !c.background.spawn(f.run) {
		f.fail(&proxy.Refusal{Reason: proxy.Draining})
	}
	return f, first
}

// run asks the origin, tells what has come of it, and reads the body if it is
// stored. It outlives whoever asked.
func (f *fill) run() {
	defer proxy.Recover(f.c.log, proxy.ScopeFill, f.abort)
	ctx := httptrace.WithClientTrace(f.c.background.ctx, &httptrace.ClientTrace{Got1xxResponse: f.onEarlyHints})
	ctx, idle := withIdleTimeout(ctx, f.c.opt.Timeout)
	defer idle.stop()
	requested := time.Now()
	changed := f.c.hints.changed.Remove(f.request.key.ID)
	f.noCache = changed || f.request.directives.NoCache
	res, err := f.c.roundTrip(f.originRequest(f.c.withOwner(ctx, f.request)))
	if err != nil {
		if changed {
			f.c.hints.changed.Add(f.request.key.ID, struct{}{})
		}
		f.failOrServeStale(causeOf(ctx, err))
		return
	}
	if res, err = f.retryDenied(ctx, res); err != nil {
		f.failOrServeStale(causeOf(ctx, err))
		return
	}
	defer res.Body.Close() //nolint:errcheck // read from only
	if f.request.isDeniedWithHiddenHeaders(res) {
		f.finish(outcomeBypass, nil)
		return
	}
	f.result.status = res.StatusCode
	t := &fillResponse{fill: f, ctx: ctx, res: res, body: idle.wrap(res.Body), idle: idle, requestTime: requested, responseTime: time.Now()}
	t.handle()
}

// hint passes on 103, to whoever waits at that moment.
func (f *fill) onEarlyHints(code int, h textproto.MIMEHeader) error {
	if code == http.StatusEarlyHints && f.private != nil {
		select {
		case f.hints <- http.Header(h):
		default: // more than anybody needs
		}
	}
	return nil
}

// toOrigin is what the origin is asked.
func (f *fill) originRequest(ctx context.Context) *http.Request {
	if f.stale != nil && !f.request.canValidate(f.stale.meta.Load()) {
		f.stale = nil
	}
	req := f.request.httpRequest(ctx)
	if f.stale != nil {
		for name, v := range rules.ConditionalHeader(f.stale.meta.Load().Header) {
			req.Header[name] = v
		}
	}
	if f.slice != nil {
		req.Header["Range"] = []string{rangeHeader(*f.slice)}
	}
	if f.decodableOnly { // see textFor
		delete(req.Header, "Accept-Encoding")
		if strings.Contains(f.request.header.Get("Accept-Encoding"), "gzip") {
			req.Header["Accept-Encoding"] = []string{"gzip"}
		}
	}
	if f.noCache {
		req.Header["Cache-Control"] = []string{"no-cache"}
	}
	return req
}

// rangeField renders a Range of one span; from is -1 for the last to bytes.
func rangeHeader(s rules.ByteRange) string {
	if s.From < 0 {
		return fmt.Sprintf("bytes=-%d", s.To)
	}
	return fmt.Sprintf("bytes=%d-%d", s.From, s.To-1)
}

// settle makes known what has become of the fill; what else there is to say is said
// before. mark changes the entry in the same moment; it may be nil.
func (f *fill) finish(how fillOutcome, mark func(*tableEntry)) {
	f.result.outcome = how
	f.c.store.table.update(f.request.key.ID, func(e *tableEntry) {
		if mark != nil {
			mark(e)
		}
		e.removeFill(f)
	})
	close(f.done)
}

// fail settles the fill without an answer.
func (f *fill) fail(err error) {
	f.result.err = err
	f.finish(outcomeFailed, nil)
}

// broken settles a fill that has got no answer, or one that must not be used.
func (f *fill) failOrServeStale(err error) {
	f.c.metrics.failures.inc()
	if f.serveStale(true) {
		return
	}
	f.fail(err)
}

// rescue settles the fill with what is stored, if the origin's trouble allows for that.
func (f *fill) serveStale(gone bool) bool {
	o := f.cached
	if o == nil || o.IsInvalid() {
		return false
	}
	m := o.meta.Load()
	if !m.Verdict.CanServeOnError(m.age(time.Now()), gone) {
		return false
	}
	f.result.object = o
	f.finish(outcomeStale, nil)
	return true
}

// abort ends a fill that panicked. Its waiters and readers get an error, and the incomplete object is dropped.
func (f *fill) abort(err error) {
	err = &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	f.c.metrics.failures.inc()
	select {
	case <-f.done:
	default:
		f.fail(err)
	}
	if f.private != nil {
		close(f.private) // the first waiter may be expecting a private response
	}
	if f.incoming != nil {
		f.incoming.End(err)
	}
}
