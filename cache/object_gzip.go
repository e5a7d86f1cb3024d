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
const minGzipSize = 4 << 10

// packs reports whether viewers who take gzip get an object compressed: a playlist, if
// nobody forbids it.
func (c *Cache) canGzip(m *meta) bool {
	return m.Class.IsManifest() && c.hasMediaRules(m.Class) && m.Status == http.StatusOK && m.Header["Content-Encoding"] == nil && !rules.HasNoTransform(m.Header)
}

// long reports whether it is worth it.
func (m *meta) isGzipSize() bool { return m.Size >= minGzipSize && m.Size <= playlist.MaxSize }

// pack makes the answer a compressed one, if the viewer takes it and it is worth it. The
// chunk is to be dropped then.
func (v *viewerRequest) selectGzip(b *responseBody, m *meta) bool {
	if !m.isGzipSize() || !v.c.canGzip(m) || !strings.Contains(rules.NormalizeAcceptEncoding(v.req.Header), "gzip") {
		return false
	}
	if b.gzipped = b.o.Gzipped(v.c.background.ctx); b.gzipped == nil {
		return false
	}
	b.length = int64(len(b.gzipped.Bytes()))
	return true
}

// sendPacked writes header and body.
func (v *viewerRequest) sendGzipped(m *meta, b *responseBody, now time.Time) (done bool) {
	out := bodyWriter{viewerRequest: v}
	out.extendDeadline()
	v.setHeader(m, b, now)
	v.w.WriteHeader(b.code)
	if err := out.writeResult(&store.ReadResult{Bytes: b.gzipped.Bytes(), N: b.length}); err != nil {
		v.c.metrics.aborted.inc()
		panic(http.ErrAbortHandler)
	}
	return true
}
