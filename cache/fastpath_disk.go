package cache

import (
	"context"
	"io"
	"time"

	"weir/cache/internal/media"
	"weir/proxy"
)

// The fast path serves a segment that is one file on disk. It opens and sends the file as ServeHTTP does, with ordinary
// blocking calls on the viewer's goroutine, so a slow disk holds up only the viewers that need it.

// prepareFile is pinBody for a segment on disk. It reports whether the response can wait for its file.
func (h *fastPathResponse) prepareFile(p *proxy.FastRequest) bool {
	m := h.meta
	isWholeSegment := m.Class == media.Segment && h.plan.form() == wholeForm
	canWait := p.CanDefer && p.RewriteLimit == 0 && !hasPathHeader(m.Header)
	if !p.CanSendFile || !isWholeSegment || !canWait || h.cache.needsWriteTimeout(p, h.size) {
		return false
	}
	h.unreserve()
	h.isOnDisk = h.plan.o.IsOneFile(&m.BaseMetadata)
	return h.isOnDisk
}

// openFile is the Wait callback of a response that isOnDisk. It leaves any failure to ServeHTTP.
func (h *fastPathResponse) openFile(context.Context) {
	h.file = h.plan.o.OpenFile(&h.meta.BaseMetadata)
	if h.file == nil {
		h.Deferred = func(ctx context.Context) context.Context { return ctx }
		return
	}
	h.File = &io.LimitedReader{R: h.file, N: h.size}
	h.count(&h.joined.lookup, time.Now())
}
