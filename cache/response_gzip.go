package cache

import (
	"net/http"
	"time"

	"weir/cache/internal/rules"
	"weir/cache/internal/store"
	"weir/proxy/format/playlist"
)

// minGzipSize is the smallest playlist, in bytes, that is compressed. A typical live playlist is smaller, and fits in
// one packet anyway.
const minGzipSize = 4 << 10

// canGzip reports whether the object is a playlist or MPD that the edge may compress.
func (c *Cache) canGzip(m *objectMetadata) bool {
	return m.Class.IsManifest() && c.hasMediaRules(m.Class) && m.Status == http.StatusOK &&
		m.Header["Content-Encoding"] == nil && !rules.HasNoTransform(m.Header)
}

// isGzipSize reports whether the object's size makes compression worthwhile.
func (m *objectMetadata) isGzipSize() bool {
	return m.Size >= minGzipSize && m.Size <= playlist.MaxSize
}

// sendGzipped writes the header and the compressed body.
func (v *viewerRequest) sendGzipped(m *objectMetadata, b *responseBodyPlan, now time.Time) step {
	out := bodyWriter{viewerRequest: v, object: b.o}
	out.extendDeadline()
	v.setHeader(m, b, now)
	v.w.WriteHeader(b.code)
	if err := out.writeResult(&store.ReadResult{Bytes: b.gzipped.Bytes(), N: b.length}); err != nil {
		v.c.metrics.aborted.inc()
		panic(http.ErrAbortHandler)
	}
	return stepDone
}
