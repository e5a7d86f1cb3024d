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
func (t *fillResponse) partial() {
	s, size, ok := rules.ParseContentRange(t.res.Header.Get("Content-Range"))
	asked := t.span.Within(size)
	switch {
	case ok && t.span.From < 0 && s.From != asked.From: // some take "-500" for 500: let viewers ask as they like
		t.settle(outcomeForNone, t.markUnshared)
		return
	case !ok, s.From != asked.From, t.res.ContentLength >= 0 && t.res.ContentLength != s.To-s.From:
		t.broken(&proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("asked for %s, got Content-Range %q", rangeField(*t.span), t.res.Header.Get("Content-Range"))})
		return
	}
	m := t.meta()
	t.judge(m, http.StatusOK)
	m.Status, m.Size = http.StatusOK, size
	m.Sliced = t.repeatable(m)
	if whole := size >= 0 && s.To-s.From == size; !m.Verdict.Store || size < 0 || !m.Sliced && !whole {
		// One piece of what cannot be put together, or still grows (RFC 8673).
		t.notSliced(m, size)
		return
	}
	body := t.joinedTo(s, version{m.Header, size}, asked)
	defer body.Close() //nolint:errcheck // read from only
	m.Chunk = t.c.store.tiers.ChunkFor(size)
	b := &store.Fill{From: s.From, To: asked.To, Partial: true}
	if s.From%m.Chunk != 0 { // the last bytes were asked for: the chunks before are not whole
		skip := m.Chunk - s.From%m.Chunk
		if _, err := io.CopyN(io.Discard, t.body, min(skip, asked.To-s.From)); err != nil {
			t.broken(&proxy.Refusal{Reason: proxy.OriginBad, Err: why(t.ctx, err)})
			return
		}
		b.From += skip
	}
	if !t.fillObject(m, b) { // a piece of what was asked for is no answer
		t.settle(outcomeForNone, t.markUnshared)
	}
}

// joinedTo makes the body that has come, which is part s, all of what is wanted.
func (t *fillResponse) joinedTo(s rules.ByteRange, of version, wanted rules.ByteRange) *joinedBody {
	j := t.c.join(t.again, of, wanted)
	j.body, j.end = t.res.Body, s.To
	t.body = t.silence.body(j)
	return j
}

// notSliced settles the fill with a slice that is of no use: who comes next asks for all of it,
// if that can be stored, and else for their own.
func (t *fillResponse) notSliced(m *meta, size int64) {
	switch {
	case size < 0:
		t.settle(outcomeForNone, nil)
	case m.Verdict.Store && !t.c.store.tiers.IsOversized(size):
		t.settle(outcomeAgain, func(e *entry) { e.unsliced = t.answered.Add(unsharedFor) })
	default:
		t.settle(outcomeForNone, t.markUnshared)
	}
}

// again is a request for what has been asked for, without conditions.
func (t *fillResponse) again() *http.Request {
	return t.request.toOrigin(t.c.throughOwner(t.ctx, t.request))
}

// unasked is for a part that nobody has asked for: it must never pass for the whole.
func (t *fillResponse) unasked() {
	if err := t.c.completed(t.res, t.again, t.silence.body); err != nil {
		t.broken(&proxy.Refusal{Reason: proxy.OriginBad, Err: why(t.ctx, err)})
		return
	}
	defer t.res.Body.Close() //nolint:errcheck // read from only
	t.body = t.silence.body(t.res.Body)
	t.whole()
}
