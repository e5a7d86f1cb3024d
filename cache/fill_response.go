package cache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/cache/media"
	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
	"weir/proxy/forward"
)

// A fillResponse is the origin's answer to a fill, and what is made of it.
type fillResponse struct {
	*fill
	ctx             context.Context
	res             *http.Response
	body            io.Reader
	silence         *silence
	asked, answered time.Time
	playlist        *media.Playlist
	data            []byte // of a playlist: its body
}

// use decides what is done with it.
func (t *fillResponse) use() {
	code := t.res.StatusCode
	switch {
	case code == http.StatusNotModified && t.stale != nil:
		t.validated()
	case code == http.StatusNotModified, code < 200:
		t.broken(&proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("%s was not asked for", t.res.Status)})
	case (code == http.StatusOK || code == http.StatusPartialContent) && t.unchanged():
		t.validated()
	case code == http.StatusPartialContent && t.span == nil:
		t.unasked()
	case code == http.StatusPartialContent:
		t.partial()
	case code >= 500 && t.rescue(false):
	default:
		t.whole()
	}
}

// unchanged reports whether an answer that has come has all the bytes that are stored already: some
// origins know no conditions.
func (t *fillResponse) unchanged() bool {
	if t.stale == nil {
		return false
	}
	m, h, size := t.stale.meta.Load(), t.res.Header, t.res.ContentLength
	if t.res.StatusCode == http.StatusPartialContent {
		_, size, _ = rules.ParseContentRange(h.Get("Content-Range"))
	}
	return rules.StrongMatch(rules.SingleValue(h, "Etag"), rules.SingleValue(m.Header, "Etag")) && size == m.Size && size > 0 &&
		h.Get("Content-Encoding") == m.Header.Get("Content-Encoding") && !t.stale.IsInvalid()
}

// validated is for a 304 (RFC 9111 §4.3.4). One about another version says nothing of
// what is stored: the origin is asked again, without conditions.
func (t *fillResponse) validated() {
	o := t.stale
	if !rules.SameVersion(t.res.Header, o.meta.Load().Header) {
		o.Invalidate()
		t.settle(outcomeAgain, nil)
		return
	}
	forward.Response(t.res, t.c.id)
	t.res.Header.Del("Set-Cookie") // it is the one viewer's who happened to ask
	m := o.update(func(m *meta) {
		m.Header = rules.Freshened(m.Header, t.res.Header)
		m.Asked, m.Answered = t.asked, t.answered
		t.rule(m, m.Status, t.res.Header)
		if t.request.cookies() && !m.Verdict.Shared { // as findObstacles has it of a new one
			m.Verdict.Store, m.Verdict.Why = false, rules.HasCookie
		}
		if !m.Verdict.Store { // it is for those who wait: nobody else may find it from now on
			t.c.store.table.remove(o)
		}
	})
	if !m.Verdict.Store {
		defer o.Invalidate()
	}
	t.c.purges.meanwhile(o, m)
	t.c.met.validated.inc()
	t.result.object = o
	t.settle(outcomeValidated, nil)
	if m.Class == media.LivePlaylist && t.c.media(m.Class) {
		t.c.listed(o, t.c.live.streams.Lookup(m.stream()), nil) // it was heard of, and has not moved
	}
}

// whole is for an answer that is all there is, error or not.
func (t *fillResponse) whole() {
	if t.illegible() {
		t.c.learned.textUntil.Add(t.request.key.ID, t.answered.Add(textFor))
		t.settle(outcomeAgain, nil)
		return
	}
	m := t.meta()
	if err := t.parse(m); err != nil {
		t.broken(&proxy.Refusal{Reason: proxy.OriginBad, Err: why(t.ctx, err)})
		return
	}
	t.rule(m, m.Status, t.res.Header)
	t.together(m)
	t.findObstacles(m)
	if code := t.res.StatusCode; t.request.cutQuery && (code == http.StatusUnauthorized || code == http.StatusForbidden) {
		t.c.hintAtTokens(t.answered)
	}
	if !t.store(m) {
		t.giveToFirst()
	}
}

// store makes an answer an object, if that may be and there is room. If not, the fill is not settled yet,
// and all of its body is there.
func (t *fillResponse) store(m *meta) bool {
	m.Size = t.res.ContentLength
	pieces := rules.StrongValidator(m.Header) != "" && acceptsRanges(m.Header)
	if t.data != nil {
		m.Size, pieces = int64(len(t.data)), false
	}
	if !m.Verdict.Store || m.Size > 0 && t.c.store.tiers.IsOversized(m.Size) && !pieces {
		return false
	}
	m.Sliced = pieces && m.Status == http.StatusOK && t.repeatable(m) && m.Size > 0
	m.Chunk = t.c.store.tiers.ChunkFor(m.Size)
	return t.fillObject(m, &store.Fill{To: -1})
}

// repeatable reports whether the edge can ask for pieces of the same later. It does not remember what a
// viewer has shown unless the object depends on that.
func (t *fillResponse) repeatable(m *meta) bool {
	return t.request.anonymous() && rules.StrongValidator(m.Header) != "" &&
		!slices.ContainsFunc(t.request.viewer.credentials, func(name string) bool { return !slices.Contains(m.Vary, name) })
}

func acceptsRanges(h http.Header) bool { return h.Get("Accept-Ranges") == "bytes" }

// meta is what an answer says of itself. The answer stays as it is, for a viewer who may get it alone.
func (t *fillResponse) meta() *meta {
	viewers := *t.res
	viewers.Header = t.res.Header.Clone()
	forward.Response(&viewers, t.c.id)
	h := viewers.Header
	rules.Strip(h)
	m := &meta{
		Meta: store.Meta{ID: rand.Uint64(), Key: t.request.key.ID, Size: -1, Chunk: t.c.store.tiers.ChunkFor(-1), Answered: t.answered},
		Path: t.request.name, Query: t.request.key.Query, Host: t.request.host,
		Status: t.res.StatusCode, Header: h, Asked: t.asked, Class: media.Classify(t.request.path, h), Tags: rules.TagsOf(h), Written: true,
	}
	if m.Header["Date"] == nil { // RFC 9110 §6.6.1
		m.Header["Date"] = []string{t.answered.UTC().Format(http.TimeFormat)}
	}
	if m.Status >= 400 { // an error page's type says nothing
		m.Class = t.request.class
	}
	t.shape(m)
	return m
}

// shape takes out of an answer what is not for everybody, as its class has it, and
// notes what it depends on.
func (t *fillResponse) shape(m *meta) {
	if t.c.media(m.Class) {
		media.StripCORS(m.Header)
		if !t.c.options().Cookies {
			delete(m.Header, "Set-Cookie")
		}
	}
	names, _ := rules.VaryOf(m.Header)
	if m.Header["Content-Encoding"] != nil && !slices.Contains(names, "Accept-Encoding") {
		names = append(names, "Accept-Encoding") // some origins do not say so
	}
	if media.ReflectsOrigin(m.Header) && !slices.Contains(names, "Origin") {
		names = append(names, "Origin")
	}
	m.Vary = t.request.variants(slices.DeleteFunc(names, func(name string) bool {
		return !t.c.sends(name, t.request.class) || name == "Accept-Encoding" && t.c.packs(m)
	}), m.Header)
	m.Asks = http.Header{}
	for _, name := range m.Vary {
		if v, ok := t.request.header[name]; ok {
			m.Asks[name] = v
		}
	}
	m.Variant = rules.VariantOf(m.Vary, t.request.header)
}

// judge sets the verdict on a part of an object.
func (t *fillResponse) judge(m *meta, status int) {
	t.rule(m, status, t.res.Header)
	t.findObstacles(m)
}

// rule applies the rules, those for media among them; h is what the origin has said.
// A lifetime that is the edge's own begins when the answer was made by the edge's
// clock: what the origin's says is for lifetimes that the origin gives.
func (t *fillResponse) rule(m *meta, status int, h http.Header) {
	said := rules.Evaluate(&http.Request{Header: t.request.header}, status, m.Header, t.answered)
	m.Verdict = t.c.ruled(m.Class, t.playlist, m, said, t.request)
	if said.Explicit && m.Verdict.Fresh == said.Fresh {
		m.Age = rules.InitialAge(h, t.asked, t.answered)
		return
	}
	asked := t.asked
	if _, _, _, blocks := media.ParseBlockingReload(m.Query); blocks {
		asked = t.answered // the origin has waited for what is new
	}
	m.Age = rules.CorrectedAge(h, asked, t.answered)
}

// mostTogether is how long an answer may be that is stored for a moment, in bytes: a longer
// one would push out what is of use for longer.
const mostTogether = 16 << 20

// together lets those who have asked at the same time share an answer that nobody can
// use later, since it has neither a lifetime nor a validator. A page may be made for one viewer
// by what no rule knows.
func (t *fillResponse) together(m *meta) {
	v := &m.Verdict
	if m.Class == media.Other && t.request.viewer.unusual {
		return
	}
	if v.Why == rules.LacksLifetime && !v.NoCache && rules.IsHeuristicallyCacheable(m.Status) && m.Class != media.EncryptionKey && t.res.ContentLength <= mostTogether {
		v.Store, v.Why, v.Brief, v.SIE = true, rules.NoObstacle, true, 0
	}
}

// findObstacles finds what else stands in the way of storing it.
func (t *fillResponse) findObstacles(m *meta) {
	switch v := &m.Verdict; {
	case !v.Store:
	case t.neverEnds():
		v.Store, v.Why = false, rules.NeverEnds
	case t.res.ContentLength < 0 && len(t.res.TransferEncoding) == 0 && t.data == nil:
		v.Store, v.Why = false, rules.LacksLength // the end of the connection may be anything
	case t.request.cookies() && !v.Shared:
		v.Store, v.Why = false, rules.HasCookie
	case m.Header["Set-Cookie"] != nil && !(v.Shared && t.c.media(m.Class)): // many origins say public of all, sessions among it
		v.Store, v.Why = false, rules.SetsCookie
	case t.c.store.tiers.RAM.Limit() == 0:
		v.Store, v.Why = false, rules.LacksMemory
	}
}

func (t *fillResponse) neverEnds() bool {
	return t.res.ContentLength < 0 && media.IsContinuous(t.res.Header)
}

// unsharedFor is how long nobody waits for others to ask for what turned out not to
// be for everybody.
const unsharedFor = 30 * time.Second

// markUnshared marks a key: who comes next does not wait. What fails may be better
// next time.
func (t *fillResponse) markUnshared(e *entry) {
	if t.res.StatusCode < 400 {
		e.unshared = t.answered.Add(unsharedFor)
	}
}

// giveToFirst gives an answer that is not stored to the viewer who came first, if they are still there,
// and lets the others go.
func (t *fillResponse) giveToFirst() {
	if t.found != nil && t.res.StatusCode < 400 {
		t.found.Invalidate() // there is a newer answer, which is not to be stored
	}
	t.settle(outcomeForOne, t.markUnshared)
	if t.forFirst == nil {
		return
	}
	if strings.HasPrefix(t.res.Header.Get("Content-Type"), "text/event-stream") {
		t.silence.limit = 0 // there may be no events for hours
	}
	read := make(chan struct{})
	t.res.Body = &lentBody{Reader: t.body, done: read}
	select {
	case t.forFirst <- t.res:
		<-read // until the viewer closes it
	case <-t.firstLeft:
	}
}

// lentBody is a body that somebody else reads; its reader says when that is done.
type lentBody struct {
	io.Reader
	done chan struct{}
	once sync.Once
}

// Close implements io.Closer. Any goroutine may call it.
func (h *lentBody) Close() error {
	h.once.Do(func() { close(h.done) })
	return nil
}

// fillObject makes the object, settles the fill, and reads the body. It is false if there is no
// memory to begin with: then the fill is not settled, and the body is all there.
func (t *fillResponse) fillObject(m *meta, b *store.Fill) bool {
	o := newObject(t.c.store, m)
	b.Begin(&o.Object)
	t.incoming = b
	if t.data != nil { // whoever waits finds it complete
		err := b.Run(t.ctx, bytes.NewReader(t.data))
		t.ends(b, err)
		if errors.Is(err, store.ErrNoMemory) {
			return false
		}
		t.publish(o)
		return true
	}
	if err := b.Reserve(t.ctx); err != nil {
		b.End(err)
		return false
	}
	t.publish(o)
	err := why(t.ctx, b.Run(t.ctx, t.body))
	t.ends(b, err)
	if err != nil && !errors.Is(err, store.ErrAbandoned) {
		t.c.met.failures.inc()
		t.c.log.Debug("fill ended", zap.String("path", t.request.path), zap.Error(err))
	}
	return true
}

// ends counts a fill that has brought all it should, and ends it.
func (t *fillResponse) ends(b *store.Fill, err error) {
	if err == nil {
		t.c.met.stored.inc()
	}
	b.End(err)
}

// publish makes the object known and settles the fill.
func (t *fillResponse) publish(o *object) {
	t.result.object, t.result.outcome = o, outcomeStored
	m := o.meta.Load()
	t.c.listed(o, t.playlist, t.found) // before anybody sees it, and asks for what it lists
	for _, old := range t.c.store.table.insert(o, t.fill) {
		old.Invalidate()
	}
	t.c.store.rouse(m.Key) // what the start has found meanwhile is older
	switch {
	case t.outdated:
		o.Invalidate() // it is for those who wait
	case m.Verdict.Brief:
		bg := t.c.background
		time.AfterFunc(store.OrphanTimeout, func() { bg.protect(o.Invalidate) }) // they need a moment to begin
	}
	close(t.known)
	t.c.purges.meanwhile(o, m)
}
