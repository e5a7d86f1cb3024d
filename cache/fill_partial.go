package cache

import (
	"fmt"
	"io"
	"net/http"

	"weir/cache/internal/originbody"
	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
)

// handleSlice handles the 206 response to the first slice request for an object.
func (t *fillResponse) handleSlice() {
	s, size, ok := rules.ParseContentRange(t.res.Header.Get("Content-Range"))
	requested := t.slice.Within(size)
	switch {
	// the origin mishandles suffix ranges; proxy the viewers' own requests
	case ok && t.slice.From < 0 && s.From != requested.From:
		t.finish(outcomeBypass, t.markUncacheable)
		return
	case !ok, s.From != requested.From, t.res.ContentLength >= 0 && t.res.ContentLength != s.To-s.From:
		t.failOrServeStale(&proxy.Refusal{
			Reason: proxy.OriginBad, Err: fmt.Errorf("requested %s, got Content-Range %q", rangeHeader(*t.slice),
				t.res.Header.Get("Content-Range")),
		})
		return
	}
	m := t.newMeta()
	if t.handleManifestSlice(m, s, size) {
		return
	}
	t.setVerdict(m, http.StatusOK, t.res.Header) // it applies to the whole object
	t.checkStorable(m)
	m.Status, m.Size = http.StatusOK, size
	m.Sliced = t.canRefetch(m)
	if whole := size >= 0 && s.To-s.From == size; !m.Verdict.Store || size < 0 || !m.Sliced && !whole {
		// The slice cannot be combined with others, or the object is still growing (RFC 8673).
		t.discardSlice(m, size)
		return
	}
	file := t.c.originFile(t.ctx, t.request)
	file.Header, file.Size = m.Header, size
	body := file.Continue(requested, t.res.Body, s.To) // the response may hold only a part
	t.body = t.idle.Wrap(body)
	defer body.Close() //nolint:errcheck // read-only
	m.Chunk = t.c.store.tiers.ChunkFor(size)
	b := &store.Fill{From: s.From, To: requested.To, Partial: true}
	if s.From%m.Chunk != 0 { // a suffix range starts mid-chunk; skip to the next chunk boundary
		skip := m.Chunk - s.From%m.Chunk
		if _, err := io.CopyN(io.Discard, t.body, min(skip, requested.To-s.From)); err != nil {
			t.failOrServeStale(&proxy.Refusal{Reason: proxy.OriginBad, Err: originbody.CauseOf(t.ctx, err)})
			return
		}
		b.From += skip
	}
	if !t.fillObject(m, b) { // the slice is not what any viewer requested
		t.finish(outcomeBypass, t.markUncacheable)
	}
}

// discardSlice ends a fill whose 206 response cannot be cached as part of an object. The waiting viewers then fetch the
// whole object if it is cacheable, and are proxied separately otherwise.
func (t *fillResponse) discardSlice(m *objectMetadata, size int64) {
	switch {
	case size < 0:
		t.finish(outcomeBypass, nil)
	case !m.Verdict.Store && t.bypassIfForEdge():
	case m.Verdict.Store && !t.c.store.tiers.IsOversized(size):
		t.finish(outcomeRetry, t.markUnsliceable)
	default:
		t.finish(outcomeBypass, t.markUncacheable)
	}
}

// markUnsliceable makes later fills for the key fetch the whole object.
func (t *fillResponse) markUnsliceable(e *tableEntry) {
	e.noSliceUntil = t.responseTime.Add(uncacheableTTL)
}

// handleUnrequestedPartial handles a 206 response to a request without Range. It fetches the rest, so that a part is
// never served as the whole.
func (t *fillResponse) handleUnrequestedPartial() {
	if err := t.c.originFile(t.ctx, t.request).CompleteChecked(t.res, &t.c.buffers, t.idle); err != nil {
		t.failOrServeStale(&proxy.Refusal{Reason: proxy.OriginBad, Err: originbody.CauseOf(t.ctx, err)})
		return
	}
	defer t.res.Body.Close() //nolint:errcheck // read-only
	t.body = t.idle.Wrap(t.res.Body)
	t.handleComplete()
}
