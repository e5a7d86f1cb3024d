package cache

import (
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/cache/keys"
	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
)

var _ proxy.FastHandler = (*Cache)(nil)

// maxHitChunks bounds what an answer at hand is made of; longer ones take the
// usual way, where only what is being written is held.
const maxHitChunks = 32

// lasting is how long an answer may be, in bytes, that nobody has to be able to end: sockets take it
// at once, but for the slowest viewers.
const maxUntrackedSize = 256 << 10

// A commonHeader is the part of an answer's header that is the same for each hit: all but
// Age and Cache-Status. It belongs to one meta.
type renderedHeader struct {
	meta *meta
	text []byte // nil: this object takes the usual way
}

// A readyHit is a Hit and all it needs, to be used again and again.
type fastHit struct {
	proxy.FastResponse
	cache  *Cache
	ticket proxy.Ticket
	buf    []byte
	bufs   [maxHitChunks][]byte
	pinned []*store.Chunk
	size   int64 // what it counts for in readyHits.bytes
	failed bool  // the answer is an error
}

// readyHits has ready hits to be used again, and counts what is held by those that are being sent.
type fastHitPool struct {
	pool  *sync.Pool // of *readyHit
	bytes atomic.Int64
}

func newFastHitPool(c *Cache) fastHitPool {
	return fastHitPool{pool: &sync.Pool{New: func() any {
		h := &fastHit{cache: c}
		h.Done = h.done
		return h
	}}}
}

// Hit implements proxy.Hitter: it answers with what is fresh, complete and in RAM,
// and the same for everybody. It says what get would say.
func (c *Cache) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	q, ok := c.fastLookupRequest(p)
	if !ok {
		return nil
	}
	now := time.Now()
	f := c.lookup(&q, now)
	o, m := f.object, f.meta
	if f.usability != rules.Usable || !c.canUseFastPath(m, now) {
		return nil
	}
	text := c.cachedHeader(o, m)
	if text == nil {
		return nil
	}
	h := c.fastPath.pool.Get().(*fastHit)
	if !p.Head && !(h.reserve(m.Size) && h.pin(o, m)) || !h.admit(p) {
		h.release()
		return nil
	}
	h.failed = m.Status >= http.StatusBadRequest
	c.touch(o, m, now)
	c.metrics.hits.inc()
	age := m.age(now)
	b := append(h.buf[:0], text...)
	b = strconv.AppendInt(append(b, "Age: "...), int64(age/time.Second), 10)
	b = append(b, "\r\nCache-Status: "...)
	for _, before := range m.Header["Cache-Status"] {
		b = append(append(b, before...), ", "...)
	}
	r := cacheStatus{hit: true}
	h.buf = append(r.appendMember(b, c.id, m.Verdict.Fresh-age), "\r\n\r\n"...)
	h.Header = h.buf
	return &h.FastResponse
}

// questionOf is what a plain request asks. It is false for one that only net/http can make sense of.
func (c *Cache) fastLookupRequest(p *proxy.FastRequest) (q lookupRequest, ok bool) {
	if p.Query == "" && strings.HasSuffix(p.Viewer.Target, "?") {
		return q, false // this is another key
	}
	host := ""
	if c.keys.Host {
		host = keys.NormalizeHost(p.Host, false)
	}
	return lookupRequest{key: c.keys.From(host, keys.NameOf(p.Path, p.RawPath()), p.Query), path: p.Path, directives: noDirectives}, true
}

// isReady reports whether all viewers are sent an object in the same form, which does not change any more.
func (c *Cache) canUseFastPath(m *meta, now time.Time) bool {
	return m.Size >= 0 && !(m.isGzipSize() && c.canGzip(m)) && !c.isRejectedAsFrozen(m, now)
}

// headerText returns the common part of the header for a meta.
func (c *Cache) cachedHeader(o *object, m *meta) []byte {
	if h := o.header.Load(); h != nil && h.meta == m {
		return h.text
	}
	h := &renderedHeader{m, c.renderHeader(m)}
	o.header.Store(h)
	return h.text
}

// compose writes the common part of a header: RFC 9112 §4, §5.
func (c *Cache) renderHeader(m *meta) []byte {
	status := http.StatusText(m.Status)
	if status == "" || m.Status < 200 || m.Status == http.StatusNoContent {
		return nil
	}
	headers := http.Header{}
	c.setCommonHeader(headers, m)
	delete(headers, "Cache-Status")
	delete(headers, "Age")
	headers["Content-Length"] = []string{strconv.FormatInt(m.Size, 10)}
	var b strings.Builder
	b.WriteString("HTTP/1.1 " + strconv.Itoa(m.Status) + " " + status + "\r\n")
	for name, values := range headers {
		for _, v := range values {
			if strings.ContainsAny(v, "\r\n\x00") || strings.ContainsAny(name, "\r\n\x00: ") {
				return nil
			}
			b.WriteString(name + ": " + v + "\r\n")
		}
	}
	return []byte(b.String())
}

// hold takes all chunks of an object, if they are all there and whole.
func (h *fastHit) pin(o *object, m *meta) (ok bool) {
	var bufs [][]byte
	h.pinned, bufs, ok = o.PinAll(&m.Meta, h.pinned, h.bufs[:0])
	h.Body = net.Buffers(bufs)
	return ok
}

// reserve counts what a ready hit is going to hold until its viewer has all of it. All
// of them have an eighth of the RAM at most, or slow viewers would leave no room for
// what is new: the usual way holds only what is being written.
func (h *fastHit) reserve(n int64) bool {
	c := h.cache
	if c.fastPath.bytes.Add(n) > c.store.tiers.RAM.Limit()/8 {
		c.fastPath.bytes.Add(-n)
		return false
	}
	h.size = n
	return true
}

// admitted takes the viewer's ticket. What is refused takes the usual way, where
// they are told.
func (h *fastHit) admit(p *proxy.FastRequest) bool {
	var err error
	h.ticket, err = proxy.AdmitFast(h.cache.env.Gate, p, h.size > maxUntrackedSize)
	return err == nil
}

// done is the Hit's Done.
func (h *fastHit) done(n int64) {
	h.ticket.Sent(int(n))
	if h.failed {
		h.ticket.Failed()
	}
	h.ticket.Close()
	h.cache.metrics.fromRAM.add(n)
	h.release()
}

func (h *fastHit) release() {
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
