package cache

import (
	"net/http"
	"strings"
	"time"

	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy/playlist"
)

// minPacked is the shortest playlist that is compressed, in bytes. The usual live one is
// shorter: it fits one packet as it is.
const minPacked = 4 << 10

// packs reports whether viewers who take gzip get an object compressed: a playlist, if
// nobody forbids it.
func (c *Cache) packs(m *meta) bool {
	return m.Class.IsManifest() && c.media(m.Class) && m.Status == http.StatusOK && m.Header["Content-Encoding"] == nil && !rules.HasNoTransform(m.Header)
}

// long reports whether it is worth it.
func (m *meta) long() bool { return m.Size >= minPacked && m.Size <= playlist.MaxSize }

// pack makes the answer a compressed one, if the viewer takes it and it is worth it. The
// chunk is to be dropped then.
func (v *viewerRequest) pack(b *body, m *meta) bool {
	if !m.long() || !v.c.packs(m) || !strings.Contains(rules.NormalizeAcceptEncoding(v.req.Header), "gzip") {
		return false
	}
	if b.packed = b.o.Gzipped(v.c.background.ctx); b.packed == nil {
		return false
	}
	b.length = int64(len(b.packed.Bytes()))
	return true
}

// sendPacked writes header and body.
func (v *viewerRequest) sendPacked(m *meta, b *body, now time.Time) (done bool) {
	out := writer{viewerRequest: v}
	out.arm()
	v.header(m, b, now)
	v.w.WriteHeader(b.code)
	if err := out.piece(&store.ReadResult{Bytes: b.packed.Bytes(), N: b.length}); err != nil {
		v.c.met.broken.inc()
		panic(http.ErrAbortHandler)
	}
	return true
}
