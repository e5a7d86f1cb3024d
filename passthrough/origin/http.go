package origin

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/download"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/login"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/forward"
	"weir/proxy/protocol/icecast"
	"weir/proxy/sys/egress"
	"weir/proxy/traffic/manifest"
	"weir/proxy/traffic/uplink"
)

// Fetch implements [proxy.Upstream]. It tries the candidates in order until one responds.
//
// After a failed dial, any request is retried if its body can still be sent. After other errors, only idempotent
// requests are (RFC 9110 §9.2.2). If an origin responds, but lacks the resource, is full or is broken, reads and the
// signaling of WHEP and WHIP start a search (http_search.go). One loop makes all these attempts (http_retry.go), and
// opts.Attempts limit them.
//
// With several origins, Fetch also keeps viewers at their origin and live manifests from moving backward (package
// consistency), fetches all ranges of a file from one origin and resumes interrupted bodies (package download), and
// hedges slow requests (http_policies.go, http_in_use.go).
//
// Redirects between origins are followed (http_redirect.go), and the URIs in manifests lead to the edge
// (http_manifest.go).
//
// The response headers must arrive within opts.HeaderTimeout. After that, GET and HEAD move to the next origin, and
// other methods fail with OriginSlow. Only the context limits the total time.
func (b *Balancer) Fetch(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
	if err := b.uplink.AdmitRequest(req, opts.Demand); err != nil {
		return nil, refuseUnsent(req, err)
	}
	req, err := withRepeatableBody(req)
	if err != nil {
		return nil, err
	}
	body := httpclient.NewRetryableBody(req.Body)
	best, err := b.router.route(req, opts, body, req.URL.Path)
	isFromFolder := best.o != nil && best.o.IsFolder() // which does not get the body
	body.Release(err == nil && !isFromFolder)
	if err != nil {
		b.hintAtGroups(req.URL.Path, err)
		return nil, err
	}
	res := best.res
	if manifest.IsWhole(res) {
		b.uplink.Streams.Observe(req.URL.Path, res.ContentLength)
	}
	switch _, isDuplex := res.Body.(io.Writer); {
	case isDuplex, req.Method == http.MethodHead, b.IsLocal(req.URL.Path):
	case forward.IsBuffered(res.Body):
		b.uplink.CountResponse(res)
	default: // outside the resumable body, which would take a pause for a stall
		b.uplink.Pace(req, res, opts.Demand)
	}
	return res, nil
}

// An httpRouter sends HTTP requests to the origins of their pool, with failover.
type httpRouter struct {
	opts      *Options
	table     *originTable
	recorder  *healthRecorder
	logins    *login.Backoff
	streams   *consistency.Tracker
	downloads *download.Tracker
	metrics   *metrics
	uplink    *uplink.Scheduler
	log       *zap.Logger

	credentials    credentialPolicy
	manifestMemory *semaphore.Weighted // see longManifestMemory
	gzipped        *gzipCache
}

// prefetchHeadroom is how many places a prefetch leaves at an origin with a limit, for a viewer's audio and video.
const prefetchHeadroom = 2

// route sends req to the origins that serve path, and returns the attempt whose response is to be served.
func (hr *httpRouter) route(
	req *http.Request, opts proxy.FetchOptions, body *httpclient.RetryableBody, path string,
) (httpAttempt, error) {
	req, tag := hr.table.cutTag(req, path)
	folder, isBackup := hr.table.folderFor(req, path)
	if folder != nil && !isBackup {
		return hr.readFolder(req, opts, folder, path)
	}
	rr := &retryableRequest{router: hr, req: req, opts: opts, body: body, tag: tag}
	rr.hardTimeout = rr.headerTimeout()
	if folder == nil {
		return rr.askServers(path)
	}
	rr.hasBackupFolder = true
	if !consistency.IsBlockingReload(req.URL) { // a server that hangs must not use up the viewer's time
		rr.hardTimeout = min(cmp.Or(rr.hardTimeout, never), hr.opts.Timeout)
	}
	best, err := rr.askServers(path)
	if rr.isRefused.Load() || err == nil && best.res.StatusCode < http.StatusBadRequest {
		return best, err
	}
	best.close()
	return hr.readFolder(req, opts, folder, path)
}

// askServers is route without the folders.
func (rr *retryableRequest) askServers(path string) (httpAttempt, error) {
	hr, req := rr.router, rr.req
	q := selectionCriteria{protocol: httpProtocol, path: path, origin: req.URL.Host}
	if leavesHeadroom(rr.opts) {
		q.headroom = prefetchHeadroom
	}
	rr.budget = cmp.Or(rr.opts.Attempts, &rr.ownBudget)
	mirrors, size := hr.table.mirrorPool(q)
	rr.budget.SetOrigins(size)
	if mirrors != nil || q.origin != "" { // a host may have several addresses
		q.stickyKey = hr.streams.StreamKey(req.URL.Path)
	}
	if mirrors != nil {
		rr.useMirrors(mirrors, &q, rr.client())
	}
	origins, err := hr.candidatesFor(req, rr.opts, q)
	if err != nil {
		return httpAttempt{}, err
	}
	rr.origins, rr.start = origins, time.Now() // a wait in the queue is not the origin's silence
	if mirrors != nil || len(rr.origins) > 1 {
		rr.candidates, rr.search = &searchPool{hr.recorder, q, rr.origins}, cmp.Or(rr.search, &search.Search{})
		rr.search.Pool = rr.candidates
	}
	if rr.pool != nil {
		rr.inUse = rr.originInUse(q.prefer)
	}
	best := rr.run()
	if best.endsEarly && rr.isInUseSlow() { // unlike an error, it would be final
		best.close()
		best = httpAttempt{o: rr.inUse, err: httpclient.ErrStalled}
		rr.addError(best)
	}
	if res := rr.bridge(best); res != nil {
		best.close()
		return httpAttempt{res: res}, nil
	}
	if best.res == nil {
		return best, rr.failure()
	}
	outcome.TraceOf(req.Context()).SetSupplier(best.o.name, false)
	if search.OfHTTP(best.res).Verdict != search.Broken && best.res.StatusCode != http.StatusServiceUnavailable {
		hr.recorder.recordSuccess(best.o)
	}
	if mirrors != nil {
		rr.remember(best, mirrors)
		rr.joinIcecastPages(best)
	}
	if best.manifest == nil && !forward.IsBuffered(best.res.Body) && hr.opts.Failover.Has("http") {
		rr.makeResumable(best.res, best.o, q)
	}
	if mirrors != nil && rr.stream == nil && req.Method == http.MethodGet {
		hr.streams.Sniff(req.URL.Path, best.res)
	}
	rr.stream.SampleClock(best.forTracker())
	if rr.tag.Shift != 0 && best.res.StatusCode == http.StatusOK {
		shiftTimestamps(best.res, req.Method, rr.tag.Shift)
	}
	return best, nil
}

// client returns the address by which the viewer of req is placed at an origin. It is the zero value if the cache or
// another proxy has sent req, which may mix the responses for different viewers, and with the strategy "hash".
func (rr *retryableRequest) client() netip.Addr {
	hr, req := rr.router, rr.req
	via := req.Header["Via"] // includes this edge
	isProxied := len(via) > 1 || len(via) == 1 && strings.Contains(via[0], ",")
	if isProxied || rr.opts.Attempts != nil || hr.opts.Balance == "hash" {
		return netip.Addr{}
	}
	return proxy.ViewerFrom(req.Context()).Addr.Addr()
}

// useMirrors prepares the request for a pool of several origins, and adds to q what is known about them.
func (rr *retryableRequest) useMirrors(mirrors *pool, q *selectionCriteria, client netip.Addr) {
	hr, req := rr.router, rr.req
	if forward.IsIcecastSource(req) {
		rr.isNewMount = rr.placeIcecastSource(mirrors, q)
		return
	}
	if isGetOrHead(req) && rr.body.IsEmpty() && hr.opts.Failover.Has("http") {
		rr.pool = mirrors
		rr.pool.budget.credit(retryRatio)
	}
	if rr.pool != nil && q.stickyKey != "" {
		scope := consistency.Scope{Pool: mirrors.id, Key: q.stickyKey, Client: client, Tag: rr.tag}
		rr.stream = hr.streams.NewRequest(req, scope)
		q.ignoresLoad = rr.stream.IsRendition() && !client.IsValid()
		if client.IsValid() && q.stickyKey != req.URL.Path { // a progressive stream has no manifest
			q.stickyKey += "\x00" + client.String()
		}
	}
	q.stickyKey = cmp.Or(icecast.AdminMount(req.URL), q.stickyKey)
	if resource, ok := hr.resourceOf(req, rr.body); ok {
		rr.search, rr.isSearchable = hr.table.newSearch(mirrors, resource), true
		q.locate(rr.search)
	}
	q.prefer, rr.session = hr.streams.SessionOrigin(req, mirrors.id)
	q.isUnknown = q.isUnknown && rr.session != search.KnownSession
	if to := rr.stream.MovedTo(); to != "" {
		q.prefer, rr.session = to, search.NoSession
		if !rr.stream.IsManifest() { // it lacks the last segments before the move, but has not lost the stream
			return
		}
	} else {
		rr.stream.HasSession(q.prefer)
	}
	if req.Method == http.MethodGet && q.prefer == "" && !rr.stream.IsManifest() {
		q.prefer = hr.downloads.MirrorOf(req, rr.opts.Version)
	}
	if q.prefer == "" {
		var isFirm bool
		q.prefer, isFirm = rr.stream.Placement()
		q.yieldsToRank = !isFirm
	}
	if q.location.HasLeft(q.prefer, time.Now()) {
		q.prefer, rr.session = "", search.NoSession
	}
}

// makeResumable makes the body of res, the response of o, continue on another origin for q after a failure, if that is
// safe.
func (rr *retryableRequest) makeResumable(res *http.Response, o *origin, q selectionCriteria) {
	hr, req := rr.router, rr.req
	isForEdge := rr.opts.IsForEdge
	hr.downloads.MakeResumable(req, res, mirror{hr, o, isForEdge}, func() (others []download.Origin) {
		q := q
		q.avoid, q.dryRun = []string{o.name}, true
		candidates, _ := hr.table.candidates(q) // none after an error
		// If o and a second address of its name do not deliver, all of them may hang.
		if i := slices.IndexFunc(candidates, func(c *origin) bool { return c.Entry != o.Entry }); i > 1 {
			candidates[1], candidates[i] = candidates[i], candidates[1]
		}
		for _, other := range candidates {
			if other != o {
				others = append(others, mirror{hr, other, isForEdge})
			}
		}
		return others
	})
}

// A mirror implements [download.Origin].
type mirror struct {
	router    *httpRouter
	o         *origin
	isForEdge bool // see proxy.FetchOptions
}

func (m mirror) Name() string            { return m.o.name }
func (m mirror) RecordFailure(err error) { m.router.recorder.recordFailure(m.o, err) }

func (m mirror) Latency() (header, body *httpclient.Latency) {
	return &m.o.headerLatency, &m.o.bodyLatency
}

func (m mirror) Send(req *http.Request, w httpclient.Limits) (*http.Response, error) {
	out := m.router.originRequest(req.Context(), req, m.o)
	// There is no budget, since package download has its own limit.
	x, err := m.router.follow(exchange{o: m.o, req: req, out: out, isForEdge: m.isForEdge}, w)
	return x.res, err
}

// send sends one request to one origin, with the edge's credentials if it may have them. The request counts toward the
// origin's load until the response body is fully read, fails or is closed.
func (hr *httpRouter) send(o *origin, out *http.Request, w httpclient.Limits) (*http.Response, error) {
	if !w.Attempts.Spend() {
		return nil, refuseUnsent(out, errNoAttempts)
	}
	if o.Bucket != nil {
		return hr.sendSigned(o, out, w)
	}
	attempt := o.loginTo(out.URL.Path)
	logsIn := hr.credentials.apply(out, o)
	if logsIn && hr.logins.Begin(attempt) != nil {
		return nil, refuseUnsent(out, loginRefusal())
	}
	res, err := hr.exchange(o, out, w)
	if err != nil {
		return nil, hr.reportError(out.Context(), o, err)
	}
	switch {
	case !logsIn:
	case res.StatusCode == http.StatusUnauthorized:
		hr.logins.Reject(attempt, loginRefusal())
	case res.StatusCode < http.StatusBadRequest:
		hr.logins.Accept(attempt)
	}
	if logsIn {
		ignoreVaryAuthorization(res.Header)
	}
	hr.credentials.observe(out, res, o)
	return res, nil
}

var errNoAttempts = &proxy.Refusal{
	Reason: proxy.OriginBad, RetryAfter: time.Second, Err: errors.New("too many requests to the origins for one file"),
}

// refuseUnsent closes the body of a request that is not sent, as [http.RoundTripper] requires, and returns err.
func refuseUnsent(out *http.Request, err error) error {
	if out.Body != nil {
		out.Body.Close() //nolint:errcheck // it is not needed
	}
	return err
}

// sendSigned is send for a private bucket.
func (hr *httpRouter) sendSigned(o *origin, out *http.Request, w httpclient.Limits) (*http.Response, error) {
	send := func(req *http.Request) (*http.Response, error) { return hr.exchange(o, req, w) }
	if out.Method == http.MethodOptions { // a CORS preflight needs no signature
		res, err := o.Bucket.DoUnsigned(out, send)
		if err != nil {
			return nil, hr.reportError(out.Context(), o, err)
		}
		return res, nil
	}
	if out.Body != nil {
		out.Body.Close() //nolint:errcheck // required by http.RoundTripper
	}
	signed, err := o.Bucket.Sign(out, o.Header)
	if err != nil {
		return nil, err
	}
	res, err := o.Bucket.Do(signed, o.Header, send)
	if err != nil {
		return nil, hr.reportError(out.Context(), o, err)
	}
	return res, nil
}

// exchange sends out as it is, and counts its result.
func (hr *httpRouter) exchange(o *origin, out *http.Request, w httpclient.Limits) (*http.Response, error) {
	o.awaitingHeader.Add(1)
	defer o.awaitingHeader.Add(-1)
	outcome.TraceOf(out.Context()).BeginAttempt(o.name, false)
	began := time.Now()
	o.noteAsked()
	res, err := httpclient.Send(o.http, o.Proxy.Request(out), w, o.acquire())
	if err == nil {
		o.noteAnswer()
		cachecontrol.RestoreForTier(res.Header)
	}
	if o.Proxy != nil {
		res, err = egress.Check(res, err)
	}
	hr.metrics.countResponse(o, out, res, err, time.Since(began))
	return res, err
}

// reportError records err as a failure of o if the origin is at fault, and returns err. Dial errors have already been
// recorded by connect.
func (hr *httpRouter) reportError(viewer context.Context, o *origin, err error) error {
	var refused *proxy.Refusal
	isExcused := isDialError(err) || errors.As(err, &refused) || errors.Is(err, httpclient.ErrHedged)
	if viewer.Err() == nil && !isExcused {
		hr.recorder.recordFailure(o, err)
	}
	return err
}

// originRequest returns a shallow copy of req, addressed to o. The copy shares the trailers, which are filled in after
// the body has been read.
func (hr *httpRouter) originRequest(ctx context.Context, req *http.Request, o *origin) *http.Request {
	out := req.WithContext(ctx)
	if req.Header == nil {
		out.Header = http.Header{}
	}
	if hr.streams.IsManifest(req.URL.Path) {
		out.Header = withReadableCodings(out.Header)
	}
	out.URL = o.HTTPURL(req.URL)
	out.URL.User = nil
	out.URL.RawQuery, out.URL.ForceQuery = req.URL.RawQuery, req.URL.ForceQuery
	if hr.opts.Host != "preserve" {
		out.Host = ""
	}
	if host := o.Header.Get("Host"); host != "" {
		out.Host = host
	}
	return out
}

// slowRequestFactor multiplies the header timeout for requests that are slow by design: a blocking playlist reload
// waits up to three target durations, and an upload needs processing time. It also limits the total time of all
// attempts.
const slowRequestFactor = 3

// headerTimeout returns the time allowed for the response headers. Zero means that only the request's context applies.
func (rr *retryableRequest) headerTimeout() time.Duration {
	limit := rr.opts.HeaderTimeout
	if !rr.body.IsEmpty() || consistency.IsBlockingReload(rr.req.URL) {
		limit *= slowRequestFactor
	}
	return limit
}
