package front

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/traffic/httprule"
)

// An exchange holds what the front knows about one HTTP request. It is pooled, because new memory is not in the CPU's
// caches, and because a hit then fits into the 8 KiB of stack that an idle connection keeps.
type exchange struct {
	fastPathRequest // the header always; the rest only for a request that may be a hit
	remote          netip.AddrPort
	conn            *conn // nil for HTTP/2
	start           time.Time

	isFromProxy bool          // remote is a trusted proxy; set with viewer
	viewer      *proxy.Viewer // nil until it is needed
	isChecked   bool          // admission control has checked viewer
	refusal     error         // the result of that check

	needs       responseNeeds
	fallback    string // see Front.fallbackOf
	fallbackFor string // see proxy.Viewer.FallbackFor

	deferred *proxy.FastResponse // has left the request to ServeHTTP, and holds its place until that has ended

	// These are for a hit.
	request      proxy.FastRequest
	rules        httprule.Chain
	policy       cachePolicy
	record       outcome.Record
	trace        outcome.Trace // of a response that waits
	vec          net.Buffers   // the unwritten part of the response
	usualBuffers [4][]byte     // of vec
}

var exchanges = sync.Pool{New: func() any { return new(exchange) }}

func newExchange(remote netip.AddrPort, c *conn) *exchange {
	x := exchanges.Get().(*exchange)
	x.remote, x.conn = remote, c
	x.start = time.Now()
	return x
}

func (x *exchange) release() {
	if x.deferred != nil {
		x.deferred.Done(0)
	}
	rules := x.rules[:0]
	*x = exchange{}
	x.rules = rules
	exchanges.Put(x)
}

// findHit applies the rules and admission control to x.viewer. It returns the handler's response, or nil if the
// request needs ServeHTTP. served can abort the response. The caller passes a response to sendHit.
func (f *Front) findHit(ctx context.Context, x *exchange, served proxy.Stopper) *proxy.FastResponse {
	set, v := f.rules.Load(), x.viewer
	v.CanRedirect = f.canRedirect(v)
	answer := f.answerOfHit(set, x)
	if answer.Action != httprule.Serve {
		return nil
	}
	x.isChecked = true
	x.refusal = f.cfg.Gate.Check(ctx, v)
	v.Request = nil // the viewer may outlive x
	if x.refusal != nil || x.header.class > extendedRequest {
		return nil
	}
	x.rules = set.AppendMatches(x.rules, x.path)
	x.policy.isProtected = v.Protected || answer.DependsOnReferer
	x.policy.expires = v.Expires
	x.policy.approval = v.Approval
	x.policy.rules = httprule.Editor{Rules: x.rules, Site: x.header.get(originField), Viewer: v}
	x.request.Served, x.request.CanDefer = served, true
	x.request.MayBeStream = false
	x.request.CanSendFile = x.conn != nil && x.conn.records == nil
	x.fallback = f.fallbackOf(v)
	x.needs = x.plan(x.path, x.target)
	h := x.offerTo(f.fastHandler)
	if h != nil {
		f.beginRecord(&x.record, x)
		f.noteUntrustedProxy(x)
		x.record.Status = outcome.StatusClosed
	}
	return h
}

// offerTo returns the handler's response to an admitted request, or nil if it needs ServeHTTP.
func (x *exchange) offerTo(handler proxy.FastHandler) *proxy.FastResponse {
	if x.needs.has(^fastNeeds) {
		return nil
	}
	x.describe(&x.request, x.viewer)
	if len(x.rules) > 0 {
		dropHeaders(x.rules, &x.request)
	}
	return handler.Hit(&x.request)
}

// dropHeaders is [httprule.Chain.DropHeaders] for the headers that select the form of a hit.
func dropHeaders(rules httprule.Chain, r *proxy.FastRequest) {
	drop := func(name string, value *string) {
		if rules.Drops(name) {
			*value = ""
		}
	}
	drop("Accept-Encoding", &r.AcceptEncoding)
	drop("Cache-Control", &r.CacheControl)
	drop("If-Modified-Since", &r.IfModifiedSince)
	drop("If-None-Match", &r.IfNoneMatch)
	drop("Origin", &r.Origin)
}

// A hitWriter sends a response whose header is complete, and returns the number of body bytes sent.
type hitWriter interface {
	writeHit(*exchange, *proxy.FastResponse) (int64, error)
}

// sendHit waits for a response if it is not ready, sends it, and ends its record. If the wait leaves the request to
// ServeHTTP, it only sets x.deferred.
func (f *Front) sendHit(ctx context.Context, x *exchange, h *proxy.FastResponse, w hitWriter) (err error) {
	defer func() { f.endHit(x, h, err) }() // also if Wait panics
	if h.Wait != nil {
		x.record.Trace = &x.trace
		h.Wait(outcome.WithTrace(ctx, &x.trace))
		if err := ctx.Err(); err != nil { // the response may be that of a wait that was cut short
			return err
		}
		if h.Deferred != nil {
			x.deferred = h
			return nil
		}
		x.trace.AwaitBody(time.Time{})
	}
	if x.needs.has(needsPublicURLs) {
		h.Header = publicURLEditor{x.viewer}.editEncoded(h.Header)
	}
	x.record.SetFastResponse(h)
	if f.outcomes != nil {
		h.Header = proxy.EncodedHeader(h.Header).Add(outcome.IDHeader, x.record.ID.AppendTo(make([]byte, 0, 64)))
	}
	h.Header = x.policy.applyEncoded(h.Header)
	x.record.Bytes, err = w.writeHit(x, h)
	return err
}

func (f *Front) endHit(x *exchange, h *proxy.FastResponse, err error) {
	if x.deferred != nil {
		return
	}
	h.Done(x.record.Bytes)
	if err != nil {
		x.record.Reason = cmp.Or(x.record.Reason, reasonOfWriteError(err))
	}
	f.outcomes.Add(&x.record)
}
