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
const lasting = 256 << 10

// A commonHeader is the part of an answer's header that is the same for each hit: all but
// Age and Cache-Status. It belongs to one meta.
type commonHeader struct {
	of   *meta
	text []byte // nil: this object takes the usual way
}

// A readyHit is a Hit and all it needs, to be used again and again.
type readyHit struct {
	proxy.FastResponse
	cache  *Cache
	ticket proxy.Ticket
	buf    []byte
	bufs   [maxHitChunks][]byte
	held   []*store.Chunk
	size   int64 // what it counts for in readyHits.bytes
	failed bool  // the answer is an error
}

// readyHits has ready hits to be used again, and counts what is held by those that are being sent.
type readyHits struct {
	pool  *sync.Pool // of *readyHit
	bytes atomic.Int64
}

func newReadyHits(c *Cache) readyHits {
	return readyHits{pool: &sync.Pool{New: func() any {
		h := &readyHit{cache: c}
		h.Done = h.done
		return h
	}}}
}

// Hit implements proxy.Hitter: it answers with what is fresh, complete and in RAM,
// and the same for everybody. It says what get would say.
func (c *Cache) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	q, ok := c.questionOf(p)
	if !ok {
		return nil
	}
	now := time.Now()
	f := c.decide(&q, now)
	o, m := f.object, f.meta
	if f.use != rules.Usable || !c.isReady(m, now) {
		return nil
	}
	text := c.headerText(o, m)
	if text == nil {
		return nil
	}
	h := c.ready.pool.Get().(*readyHit)
	if !p.Head && !(h.reserve(m.Size) && h.hold(o, m)) || !h.admitted(p) {
		h.release()
		return nil
	}
	h.failed = m.Status >= http.StatusBadRequest
	c.use(o, m, now)
	c.met.hits.inc()
	age := m.age(now)
	b := append(h.buf[:0], text...)
	b = strconv.AppendInt(append(b, "Age: "...), int64(age/time.Second), 10)
	b = append(b, "\r\nCache-Status: "...)
	for _, before := range m.Header["Cache-Status"] {
		b = append(append(b, before...), ", "...)
	}
	r := cacheStatus{hit: true}
	h.buf = append(r.text(b, c.id, m.Verdict.Fresh-age), "\r\n\r\n"...)
	h.Header = h.buf
	return &h.FastResponse
}

// questionOf is what a plain request asks. It is false for one that only net/http can make sense of.
func (c *Cache) questionOf(p *proxy.FastRequest) (q question, ok bool) {
	if p.Query == "" && strings.HasSuffix(p.Viewer.Target, "?") {
		return q, false // this is another key
	}
	host := ""
	if c.keys.Host {
		host = keys.NormalizeHost(p.Host, false)
	}
	return question{key: c.keys.From(host, keys.NameOf(p.Path, p.RawPath()), p.Query), path: p.Path, directives: noDirectives}, true
}

// isReady reports whether all viewers are sent an object in the same form, which does not change any more.
func (c *Cache) isReady(m *meta, now time.Time) bool {
	return m.Size >= 0 && !(m.long() && c.packs(m)) && !c.frozen(m, now)
}

// headerText returns the common part of the header for a meta.
func (c *Cache) headerText(o *object, m *meta) []byte {
	if h := o.header.Load(); h != nil && h.of == m {
		return h.text
	}
	h := &commonHeader{m, c.compose(m)}
	o.header.Store(h)
	return h.text
}

// compose writes the common part of a header: RFC 9112 §4, §5.
func (c *Cache) compose(m *meta) []byte {
	status := http.StatusText(m.Status)
	if status == "" || m.Status < 200 || m.Status == http.StatusNoContent {
		return nil
	}
	fields := http.Header{}
	c.fields(fields, m)
	delete(fields, "Cache-Status")
	delete(fields, "Age")
	fields["Content-Length"] = []string{strconv.FormatInt(m.Size, 10)}
	var b strings.Builder
	b.WriteString("HTTP/1.1 " + strconv.Itoa(m.Status) + " " + status + "\r\n")
	for name, values := range fields {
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
func (h *readyHit) hold(o *object, m *meta) (ok bool) {
	var bufs [][]byte
	h.held, bufs, ok = o.PinAll(&m.Meta, h.held, h.bufs[:0])
	h.Body = net.Buffers(bufs)
	return ok
}

// reserve counts what a ready hit is going to hold until its viewer has all of it. All
// of them have an eighth of the RAM at most, or slow viewers would leave no room for
// what is new: the usual way holds only what is being written.
func (h *readyHit) reserve(n int64) bool {
	c := h.cache
	if c.ready.bytes.Add(n) > c.store.tiers.RAM.Limit()/8 {
		c.ready.bytes.Add(-n)
		return false
	}
	h.size = n
	return true
}

// admitted takes the viewer's ticket. What is refused takes the usual way, where
// they are told.
func (h *readyHit) admitted(p *proxy.FastRequest) bool {
	var err error
	h.ticket, err = proxy.AdmitFast(h.cache.env.Gate, p, h.size > lasting)
	return err == nil
}

// done is the Hit's Done.
func (h *readyHit) done(n int64) {
	h.ticket.Sent(int(n))
	if h.failed {
		h.ticket.Failed()
	}
	h.ticket.Close()
	h.cache.met.fromRAM.add(n)
	h.release()
}

func (h *readyHit) release() {
	h.cache.ready.bytes.Add(-h.size)
	h.size = 0
	for _, c := range h.held {
		c.Unpin()
	}
	clear(h.held)
	clear(h.bufs[:])
	h.held, h.Body, h.Header, h.ticket = h.held[:0], nil, nil, nil
	h.cache.ready.pool.Put(h)
}
