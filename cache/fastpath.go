package cache

import (
	"context"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
	"weir/cache/keys"
	"weir/proxy"
)

var _ proxy.FastHandler = (*Cache)(nil)

// maxHitChunks is the most chunks that a fast-path response pins. Longer objects go through ServeHTTP, which pins only
// the chunk being written.
const maxHitChunks = 32

// maxUntrackedSize is the size in bytes above which a fast-path response is registered with admission control, so that
// it can be aborted. Smaller responses fit in the socket buffer at once for all but the slowest viewers.
const maxUntrackedSize = 256 << 10

// maxUntrackedHTTP2Size is maxUntrackedSize for HTTP/2: what net/http sends after the handler has returned.
const maxUntrackedHTTP2Size = 4000

// minZeroCopySize is the size in bytes from which a body is cheaper to send by reference than to copy.
const minZeroCopySize = 64 << 10

// A fastPathResponse is a pooled proxy.FastResponse with its buffers.
type fastPathResponse struct {
	proxy.FastResponse
	cache     *Cache
	ticket    proxy.Ticket
	buf       []byte
	bufs      [maxHitChunks][]byte
	pinned    []*store.Chunk
	size      int64 // of the body
	reserved  int64 // its share of fastPathResponsePool.bytes
	pinsWhole bool  // it counts in object.wholeHits
	filled    int64 // see store.Object.TakeFilled
	failed    bool  // the response has an error status

	meta      *objectMetadata
	plan      responseBodyPlan
	status    cacheStatus
	isCounted bool // see count

	joined      fastPathJoin
	await, open func(context.Context) // h.wait and h.openFile, bound once
	isOnDisk    bool
	file        *os.File // of File

	request http.Header // the headers of the request that select the plan
	values  [5]string   // of request
}

// A fastPathResponsePool recycles fastPathResponses, and counts the bytes pinned by those being sent.
type fastPathResponsePool struct {
	pool  *sync.Pool // of *fastPathResponse
	bytes atomic.Int64
	date  atomic.Pointer[dateField]
}

type dateField struct {
	second int64
	text   string
}

// dateField returns the Date header, without its line end. It is formatted once a second.
func (p *fastPathResponsePool) dateField(now time.Time) string {
	d := p.date.Load()
	if d == nil || d.second != now.Unix() {
		d = &dateField{now.Unix(), "Date: " + now.UTC().Format(http.TimeFormat)}
		p.date.Store(d)
	}
	return d.text
}

func newFastHitPool(c *Cache) fastPathResponsePool {
	return fastPathResponsePool{pool: &sync.Pool{New: func() any {
		h := &fastPathResponse{cache: c, request: http.Header{}}
		h.Done, h.WriteTimeout = h.done, c.opt.WriteTimeout
		h.await, h.open = h.wait, h.openFile
		return h
	}}}
}

// Hit implements proxy.FastHandler. It serves objects that are fresh, in RAM and the same for all viewers, with the
// same response as ServeHTTP. It also waits for a segment on disk, and for the fill of a manifest that will probably be
// a hit.
func (c *Cache) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	q, ok := c.fastLookupRequest(p)
	if !ok {
		return nil
	}
	h := c.fastPath.pool.Get().(*fastPathResponse)
	h.setRequest(p)
	if p.CacheControl != "" {
		q.directives = c.playerDirectives(h.request, p.Path, q.key)
	}
	now := time.Now()
	f := c.lookup(&q, now)
	if fill := c.fillToAwait(&q, &f, now); fill != nil && h.join(&q, fill) {
		return &h.FastResponse
	}
	h.status.hit = true
	if !h.prepareHit(&q, &f, now) || !h.admit(p, h.isLongLived(p)) {
		h.release()
		return nil
	}
	if h.isOnDisk {
		h.waitWith(h.open, &q)
	} else {
		h.count(&q, now)
	}
	return &h.FastResponse
}

// setRequest fills h.request without allocating.
func (h *fastPathResponse) setRequest(p *proxy.FastRequest) {
	h.values = [...]string{p.AcceptEncoding, p.CacheControl, p.IfModifiedSince, p.IfNoneMatch, p.Range}
	for i, name := range [...]string{"Accept-Encoding", "Cache-Control", "If-Modified-Since", "If-None-Match", "Range"} {
		if h.values[i] != "" {
			h.request[name] = h.values[i : i+1]
		}
	}
}

// prepareHit calls prepare if the result of a lookup serves the viewer as it is, and reports whether both succeed.
func (h *fastPathResponse) prepareHit(q *lookupRequest, f *lookupResult, now time.Time) bool {
	c := h.cache
	if !c.isHit(q, f, now) || !c.fitsFastPath(q, f) {
		return false
	}
	return c.admitsAtOnce(q, f, &h.status, now) && h.prepare(q, f, now)
}

// prepare sets the header and the body. It returns false if the request needs ServeHTTP.
func (h *fastPathResponse) prepare(q *lookupRequest, f *lookupResult, now time.Time) bool {
	p, b := q.fast, &h.plan
	method := http.MethodGet
	if p.Head {
		method = http.MethodHead
	}
	h.meta = f.meta
	h.cache.planBody(b, f.meta, method, h.request)
	b.o = f.object
	if b.isGzip {
		b.setGzipped(h.gzipped())
		if b.gzipped == nil { // ServeHTTP compresses it
			return false
		}
		h.pinned = append(h.pinned, b.gzipped)
	}
	if !h.setHeader(q, now) {
		return false
	}
	hasBody := !p.Head && b.code != http.StatusNotModified
	if hasBody && p.IsExtended && h.cache.needsWriteTimeout(p, b.length) {
		return false
	}
	return !hasBody || h.pinBody(p.IsExtended) || h.prepareFile(p)
}

// gzipped returns the pinned gzip variant of the planned object, or nil. Only a response that waits may compress it.
func (h *fastPathResponse) gzipped() *store.Chunk {
	if h.Wait != nil {
		return h.plan.o.Gzipped(h.cache.background.ctx)
	}
	return h.plan.o.ReadyGzipped()
}

// count records a response that is admitted and prepared, and so will be sent.
func (h *fastPathResponse) count(q *lookupRequest, now time.Time) {
	c, o, m := h.cache, h.plan.o, h.meta
	h.isCounted = true
	h.failed = m.Status >= http.StatusBadRequest
	h.ZeroCopy = h.size >= minZeroCopySize && !q.fast.Viewer.Secure && h.lend()
	if h.size > 0 {
		h.filled = o.TakeFilled()
	}
	c.touch(o, m, now)
	c.noteAccepted(o, m, q.fast.Viewer.Addr.Addr(), now)
	if m.Class == media.Segment && h.size > 0 {
		c.offload.CountShared(q.key.Host(), q.path, h.size)
	}
	c.metrics.countResponse(h.ticket, &h.status, m.Status)
}

// fastLookupRequest builds the lookup for a fast-path request. It returns false if the request needs net/http.
func (c *Cache) fastLookupRequest(p *proxy.FastRequest) (q lookupRequest, ok bool) {
	if p.Query == "" && strings.HasSuffix(p.Viewer.Target, "?") {
		return q, false // a trailing "?" is a different key
	}
	if p.Viewer.UserAgent == warmUserAgent {
		return q, false
	}
	if p.IsExtended && !sharing.IsMediaName(p.Path) { // see useDocument
		return q, false
	}
	host := ""
	if c.keys.Host {
		host = keys.NormalizeHost(p.Host, p.Viewer.Secure)
	}
	q = lookupRequest{path: p.Path, query: p.Query, options: c.optionsOf(p.Path), directives: noDirectives, fast: p}
	if q.options.credentials != nil { // a verdict depends on headers that the fast path does not parse
		return q, false
	}
	config := c.keysWith(q.options.unkeyed)
	q.key = config.From(host, keys.NameOf(p.Path, p.RawPath()), p.Query)
	return q, !c.live.IsClock(q.key.ID, p.Head)
}

// fitsFastPath reports whether a hit can be sent as a proxy.FastResponse.
func (c *Cache) fitsFastPath(q *lookupRequest, f *lookupResult) bool {
	p, m := q.fast, f.meta
	switch {
	case m.outlivesPlainReload(p.Query): // its header differs from the serialized one
		return false
	case !p.IsExtended:
		return true
	case m.Status != http.StatusOK, f.denial != sharing.NotDenied, m.isPersonal():
		return false
	case p.RewriteLimit > 0 && (m.Size > p.RewriteLimit || m.Header["Content-Encoding"] != nil):
		return false
	case p.Range != "": // see isRangePastEnd and lookupRange
		return rules.IsSimpleRangeWithin(p.Range, m.Size) && !c.live.HasRanges(q.key.ID)
	}
	return true
}

// maxExtendedSize is the size in bytes of the longest body for an extended request. A longer one is likely a download,
// which would stay pinned while its player is paused.
const maxExtendedSize = 4 << 20

// needsWriteTimeout reports whether a body of this size for an extended request is left to ServeHTTP, which applies
// -cache.write-timeout. With HTTP/1.1, the fast path has a fixed timeout that is close to the default.
func (c *Cache) needsWriteTimeout(p *proxy.FastRequest, size int64) bool {
	if c.opt.WriteTimeout != defaultWriteTimeout && !p.IsHTTP2 {
		return size > maxUntrackedSize
	}
	return size > maxExtendedSize
}

// pinBody sets the body, and keeps its chunks in RAM while it is sent. It returns false if one is incomplete or not in
// RAM.
func (h *fastPathResponse) pinBody(isExtended bool) (ok bool) {
	b, m := &h.plan, &h.meta.BaseMetadata
	h.size = b.length
	if !h.reserve(isExtended) {
		return false
	}
	switch b.form() {
	case gzipForm:
		h.Body, ok = append(h.bufs[:0], b.gzipped.Bytes()), true
	case rangeForm:
		h.pinned, h.Body, ok = b.o.PinRange(m, b.ranges[0].From, b.ranges[0].To, h.pinned, h.bufs[:0])
	default:
		h.pinned, h.Body, ok = b.o.PinAll(m, h.pinned, h.bufs[:0])
	}
	return ok
}

// lend reports whether the kernel may keep references to all pinned chunks.
func (h *fastPathResponse) lend() bool {
	all := !h.isOnDisk
	for _, c := range h.pinned {
		all = c.Lend() && all
	}
	return all
}

// reserve accounts for the bytes that stay pinned until the viewer has received them. Fast-path hits together pin at
// most an eighth of the RAM tier, so that slow viewers leave room for new objects. Extended requests leave half of that
// to the others. An object that several hits pin whole counts once.
func (h *fastPathResponse) reserve(isExtended bool) bool {
	c := h.cache
	b, m := &h.plan, h.meta
	h.reserved = m.Size
	if b.form() == rangeForm {
		r := b.ranges[0]
		h.reserved = min((r.To+m.Chunk-1)/m.Chunk*m.Chunk, m.Size) - r.From/m.Chunk*m.Chunk
	}
	h.pinsWhole = h.reserved == m.Size
	if h.pinsWhole && b.o.wholeHits.Add(1) > 1 {
		return true
	}
	limit := c.store.tiers.RAM.Limit() / 8
	if isExtended {
		limit /= 2
	}
	return c.fastPath.bytes.Add(h.reserved) <= limit
}

// unreserve undoes reserve, also if that has failed.
func (h *fastPathResponse) unreserve() {
	if !h.pinsWhole || h.plan.o.wholeHits.Add(-1) == 0 {
		h.cache.fastPath.bytes.Add(-h.reserved)
	}
	h.reserved, h.pinsWhole = 0, false
}

// admit asks admission control to accept the viewer, and reports whether it did. A rejected request falls back to
// ServeHTTP, which sends the error.
func (h *fastPathResponse) admit(p *proxy.FastRequest, isLongLived bool) bool {
	var err error
	h.ticket, err = proxy.AdmitFast(h.cache.env.Gate, p, isLongLived)
	return err == nil
}

func (h *fastPathResponse) isLongLived(p *proxy.FastRequest) bool {
	return h.size > maxUntrackedSize || (p.IsHTTP2 && h.size > maxUntrackedHTTP2Size)
}

// done is the Done callback of the proxy.FastResponse; n is the number of body bytes sent.
func (h *fastPathResponse) done(n int64) {
	defer h.release()
	if !h.isCounted { // a wait has ended without a response
		h.ticket.Failed()
		h.ticket.Close()
		return
	}
	h.buf = h.Header   // the front may have grown it
	n = min(n, h.size) // tokens that were added to the body do not count
	h.cache.metrics.countSent(h.ticket, n, h.filled, h.failed)
	if h.failed {
		h.ticket.Failed()
	}
	h.ticket.Close()
	if h.isOnDisk {
		h.cache.metrics.fromDisk.add(n)
	} else {
		h.cache.metrics.fromRAM.add(n)
	}
	if n == h.size {
		h.cache.prefetchAfterRange(h.plan.o, h.meta, h.plan.contentRange)
	} else if h.meta.Class == media.Segment { // a rewritten manifest may be shorter than its object
		h.cache.metrics.aborted.inc()
	}
}

func (h *fastPathResponse) release() {
	h.unreserve()
	h.size = 0
	h.filled = 0
	h.meta = nil
	h.plan = responseBodyPlan{}
	h.status = cacheStatus{}
	h.isCounted = false
	if h.file != nil {
		h.file.Close() // read-only
	}
	h.File, h.file = nil, nil
	h.isOnDisk = false
	if h.Wait != nil {
		h.Wait, h.Deferred = nil, nil
		h.joined = fastPathJoin{}
	}
	clear(h.request)
	clear(h.values[:])
	for _, c := range h.pinned {
		c.Unpin()
	}
	clear(h.pinned)
	clear(h.bufs[:])
	h.pinned, h.Body, h.Header, h.ticket = h.pinned[:0], nil, nil, nil
	h.cache.fastPath.pool.Put(h)
}
