package cache

import (
	"fmt"
	"io"
	"net/http"

	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
)

// partial is for the slice of an object that nothing was known of.
func (t *fillResponse) handleSlice() {
	s, size, ok := rules.ParseContentRange(t.res.Header.Get("Content-Range"))
	requested := t.slice.Within(size)
	switch {
	case ok && t.slice.From < 0 && s.From != requested.From: // some take "-500" for 500: let viewers ask as they like
		t.finish(outcomeBypass, t.markUncacheable)
		return
	case !ok, s.From != requested.From, t.res.ContentLength >= 0 && t.res.ContentLength != s.To-s.From:
		t.failOrServeStale(&proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("asked for %s, got Content-Range %q", rangeHeader(*t.slice), t.res.Header.Get("Content-Range"))})
		return
	}
	m := t.newMeta()
	t.evaluateSlice(m, http.StatusOK)
	m.Status, m.Size = http.StatusOK, size
	m.Sliced = t.canRefetch(m)
	if whole := size >= 0 && s.To-s.From == size; !m.Verdict.Store || size < 0 || !m.Sliced && !whole {
		// One piece of what cannot be put together, or still grows (RFC 8673).
		t.discardSlice(m, size)
		return
	}
	body := t.joinRest(s, objectVersion{m.Header, size}, requested)
	defer body.Close() //nolint:errcheck // read from only
	m.Chunk = t.c.store.tiers.ChunkFor(size)
	b := &store.Fill{From: s.From, To: requested.To, Partial: true}
	if s.From%m.Chunk != 0 { // the last bytes were asked for: the chunks before are not whole
		skip := m.Chunk - s.From%m.Chunk
		if _, err := io.CopyN(io.Discard, t.body, min(skip, requested.To-s.From)); err != nil {
			t.failOrServeStale(&proxy.Refusal{Reason: proxy.OriginBad, Err: causeOf(t.ctx, err)})
			return
		}
		b.From += skip
	}
	if !t.fillObject(m, b) { // a piece of what was asked for is no answer
		t.finish(outcomeBypass, t.markUncacheable)
	}
}

// joinedTo makes the body that has come, which is part s, all of what is wanted.
func (t *fillResponse) joinRest(s rules.ByteRange, of objectVersion, wanted rules.ByteRange) *joinedBody {
	j := t.c.newJoinedBody(t.refetchRequest, of, wanted)
	j.body, j.end = t.res.Body, s.To
	t.body = t.idle.wrap(j)
	return j
}

// notSliced settles the fill with a slice that is of no use: who comes next asks for all of it,
// if that can be stored, and else for their own.
func (t *fillResponse) discardSlice(m *meta, size int64) {
	switch {
	case size < 0:
		t.finish(outcomeBypass, nil)
	case m.Verdict.Store && !t.c.store.tiers.IsOversized(size):
		t.finish(outcomeRetry, func(e *tableEntry) { e.noSliceUntil = t.responseTime.Add(uncacheableTTL) })
	default:
		t.finish(outcomeBypass, t.markUncacheable)
	}
}

// again is a request for what has been asked for, without conditions.
func (t *fillResponse) refetchRequest() *http.Request {
	return t.request.httpRequest(t.c.withOwner(t.ctx, t.request))
}

// unasked is for a part that nobody has asked for: it must never pass for the whole.
func (t *fillResponse) handleUnrequestedPartial() {
	if err := t.c.completePartial(t.res, t.refetchRequest, t.idle.wrap); err != nil {
		t.failOrServeStale(&proxy.Refusal{Reason: proxy.OriginBad, Err: causeOf(t.ctx, err)})
		return
	}
	defer t.res.Body.Close() //nolint:errcheck // read from only
	t.body = t.idle.wrap(t.res.Body)
	t.handleComplete()
}
