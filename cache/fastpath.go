package cache

import (
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/cache/internal/cors"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/cache/media"
	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
	"weir/proxy/forward"
	"weir/proxy/outcome"
)

var _ proxy.FastHandler = (*Cache)(nil)

// maxHitChunks is the most chunks that a fast-path response pins. Longer objects go through ServeHTTP, which pins only
// the chunk being written.
const maxHitChunks = 32

// maxUntrackedSize is the size in bytes above which a fast-path response is registered with admission control, so that
// it can be aborted. Smaller responses fit in the socket buffer at once for all but the slowest viewers.
const maxUntrackedSize = 256 << 10

// minZeroCopySize is the size in bytes from which a body is cheaper to send by reference than to copy.
const minZeroCopySize = 64 << 10

// A serializedHeader is the serialized response header for one objectMetadata, without Age and Cache-Status, which
// change with each hit.
type serializedHeader struct {
	meta     *objectMetadata
	decision cachingDecision
	text     []byte // nil if the object cannot use the fast path
	corsAt   int    // offset of the CORS headers for all sites, which end text
}

// A fastPathResponse is a pooled proxy.FastResponse with its buffers.
type fastPathResponse struct {
	proxy.FastResponse
	cache  *Cache
	ticket proxy.Ticket
	buf    []byte
	bufs   [maxHitChunks][]byte
	pinned []*store.Chunk
	size   int64 // its share of fastPathResponsePool.bytes
	filled int64 // see store.Object.TakeFilled
	failed bool  // the response has an error status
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
		h := &fastPathResponse{cache: c}
		h.Done = h.done
		return h
	}}}
}

// Hit implements proxy.FastHandler. It serves objects that are fresh, complete in RAM and the same for all viewers,
// with the same response as ServeHTTP.
func (c *Cache) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	q, ok := c.fastLookupRequest(p)
	if !ok {
		return nil
	}
	now := time.Now()
	f := c.lookup(&q, now)
	o, m := f.object, f.meta
	if f.usability != rules.Usable || !c.canUseFastPath(m, now) || m.outlivesPlainReload(p.Query) {
		return nil
	}
	if (m.NeedsQuery || f.denial != sharing.NotDenied) && p.Query != q.key.Query {
		return nil
	}
	if c.lacksCookie(m) || c.mayLackTokens(m, q.key, p.Query) {
		return nil
	}
	if m.isFailure() && !c.sharing.IsPublic(q.key, q.path) { // see mayNeedOwn
		return nil
	}
	header := c.cachedHeader(o, m, c.decisionOn(m, p.Query, &q.options))
	text, corsFields := header.text, []byte(nil)
	if text == nil {
		return nil
	}
	if p.Origin != "" && header.corsAt < len(text) && (m.CORSBySite || p.Viewer.Cookie != "" || m.Status >= 400) {
		g, isFresh := c.grants.Known(cors.NewScope(p.Origin, q.key.Host(), p.Path), now)
		if !isFresh && m.Status < 400 { // as in grantFor
			return nil
		}
		if g != nil {
			text, corsFields = text[:header.corsAt], g.Text
		}
	}
	h := c.fastPath.pool.Get().(*fastPathResponse)
	if !p.Head && !(h.reserve(m.Size) && h.pin(o, m)) || !h.admit(p) {
		h.release()
		return nil
	}
	h.ZeroCopy = h.size >= minZeroCopySize && !p.Viewer.Secure && h.lend()
	h.failed = m.Status >= http.StatusBadRequest
	h.filled = o.TakeFilled()
	c.touch(o, m, now)
	c.noteAccepted(o, m, p.Viewer.Addr.Addr(), now)
	if m.Class == media.Segment {
		c.offload.CountShared(q.key.Host(), p.Path, h.size)
	}
	c.metrics.countHit(m.Status)
	proxy.CountDelivery(h.ticket, proxy.CacheHit)
	b := append(append(h.buf[:0], text...), corsFields...)
	if header.decision.isKeptByRule {
		b = append(b, c.fastPath.dateField(now)...)
	} else {
		b = strconv.AppendInt(append(b, "Age: "...), int64(m.age(now)/time.Second), 10)
	}
	b = append(b, "\r\nCache-Status: "...)
	for _, before := range m.Header["Cache-Status"] {
		b = append(append(b, before...), ", "...)
	}
	r := cacheStatus{hit: true}
	r.setLifetimes(m, now)
	h.buf = append(r.appendMember(b, c.id), "\r\n\r\n"...)
	h.Header = h.buf
	return &h.FastResponse
}

// fastLookupRequest builds the lookup for a fast-path request. It returns false if the request needs net/http.
func (c *Cache) fastLookupRequest(p *proxy.FastRequest) (q lookupRequest, ok bool) {
	if p.Query == "" && strings.HasSuffix(p.Viewer.Target, "?") {
		return q, false // a trailing "?" is a different key
	}
	if p.Viewer.UserAgent == warmUserAgent {
		return q, false
	}
	host := ""
	if c.keys.Host {
		host = keys.NormalizeHost(p.Host, p.Viewer.Secure)
	}
	q = lookupRequest{path: p.Path, options: c.optionsOf(p.Path), directives: noDirectives, fast: p}
	if q.options.credentials != nil { // a verdict depends on headers that the fast path does not parse
		return q, false
	}
	config := c.keysWith(q.options.unkeyed)
	q.key = config.From(host, keys.NameOf(p.Path, p.RawPath()), p.Query)
	return q, true
}

// canUseFastPath reports whether the object is complete and every viewer gets the same bytes of it.
func (c *Cache) canUseFastPath(m *objectMetadata, now time.Time) bool {
	return m.Size >= 0 && !(m.isGzipSize() && c.canGzip(m)) && !c.isRejectedAsFrozen(m, now)
}

// cachedHeader returns the serialized header for m, rendering it on first use.
func (c *Cache) cachedHeader(o *object, m *objectMetadata, d cachingDecision) *serializedHeader {
	if h := o.header.Load(); h != nil && h.meta == m && h.decision == d {
		return h
	}
	text := c.renderHeader(m, d)
	h := &serializedHeader{m, d, text, len(text)}
	if text != nil && c.hasMediaRules(m.Class) {
		fields := http.Header{}
		cors.SetHeaders(fields, nil, m.CORSBySite)
		h.text = forward.AppendFields(text, fields)
	}
	o.header.Store(h)
	return h
}

// renderHeader serializes the status line and the constant headers (RFC 9112 §4, §5). It returns nil if they need
// net/http.
func (c *Cache) renderHeader(m *objectMetadata, d cachingDecision) []byte {
	status := http.StatusText(m.Status)
	if status == "" || m.Status < 200 || m.Status == http.StatusNoContent {
		return nil
	}
	headers := http.Header{}
	c.setCommonHeader(headers, m)
	d.apply(headers)
	delete(headers, "Cache-Status")
	delete(headers, "Age")
	delete(headers, outcome.IDHeader) // older releases have stored it
	headers["Content-Length"] = []string{strconv.FormatInt(m.Size, 10)}
	return forward.AppendFields([]byte("HTTP/1.1 "+strconv.Itoa(m.Status)+" "+status+"\r\n"), headers)
}

// pin keeps all chunks of o in RAM while the response is sent. It returns false if any chunk is incomplete or not in
// RAM.
func (h *fastPathResponse) pin(o *object, m *objectMetadata) (ok bool) {
	var bufs [][]byte
	h.pinned, bufs, ok = o.PinAll(&m.BaseMetadata, h.pinned, h.bufs[:0])
	h.Body = net.Buffers(bufs)
	return ok
}

// lend reports whether the kernel may keep references to all pinned chunks.
func (h *fastPathResponse) lend() bool {
	all := true
	for _, c := range h.pinned {
		all = c.Lend() && all
	}
	return all
}

// reserve accounts for n bytes that stay pinned until the viewer has received them. Fast-path hits together pin at most
// an eighth of the RAM tier, so that slow viewers leave room for new objects.
func (h *fastPathResponse) reserve(n int64) bool {
	c := h.cache
	if c.fastPath.bytes.Add(n) > c.store.tiers.RAM.Limit()/8 {
		c.fastPath.bytes.Add(-n)
		return false
	}
	h.size = n
	return true
}

// admit asks admission control to accept the viewer, and reports whether it did. A rejected request falls back to
// ServeHTTP, which sends the error.
func (h *fastPathResponse) admit(p *proxy.FastRequest) bool {
	var err error
	h.ticket, err = proxy.AdmitFast(h.cache.env.Gate, p, h.size > maxUntrackedSize)
	return err == nil
}

// done is the Done callback of the proxy.FastResponse; n is the number of body bytes sent.
func (h *fastPathResponse) done(n int64) {
	h.buf = h.Header // the front may have grown it
	h.cache.metrics.countSent(h.ticket, n, h.filled, h.failed)
	if h.failed {
		h.ticket.Failed()
	}
	h.ticket.Close()
	h.cache.metrics.fromRAM.add(n)
	h.release()
}

func (h *fastPathResponse) release() {
	h.cache.fastPath.bytes.Add(-h.size)
	h.size = 0
	for _, c := range h.pinned {
		c.Unpin()
	}
	clear(h.pinned)
	clear(h.bufs[:])
	h.pinned, h.Body, h.Header, h.ticket = h.pinned[:0], nil, nil, nil
	h.cache.fastPath.pool.Put(h)
}
