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
	ctx                       context.Context
	res                       *http.Response
	body                      io.Reader
	idle                      *idleTimeout
	requestTime, responseTime time.Time
	playlist                  *media.Playlist
	data                      []byte // of a playlist: its body
}

// use decides what is done with it.
func (t *fillResponse) handle() {
	code := t.res.StatusCode
	switch {
	case code == http.StatusNotModified && t.stale != nil:
		t.handleNotModified()
	case code == http.StatusNotModified, code < 200:
		t.failOrServeStale(&proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("%s was not asked for", t.res.Status)})
	case (code == http.StatusOK || code == http.StatusPartialContent) && t.isUnchanged():
		t.handleNotModified()
	case code == http.StatusPartialContent && t.slice == nil:
		t.handleUnrequestedPartial()
	case code == http.StatusPartialContent:
		t.handleSlice()
	case code >= 500 && t.serveStale(false):
	default:
		t.handleComplete()
	}
}

// unchanged reports whether an answer that has come has all the bytes that are stored already: some
// origins know no conditions.
func (t *fillResponse) isUnchanged() bool {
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
func (t *fillResponse) handleNotModified() {
	o := t.stale
	if !rules.SameVersion(t.res.Header, o.meta.Load().Header) {
		o.Invalidate()
		t.finish(outcomeRetry, nil)
		return
	}
	forward.Response(t.res, t.c.id)
	t.res.Header.Del("Set-Cookie") // it is the one viewer's who happened to ask
	m := o.update(func(m *meta) {
		m.Header = rules.Freshened(m.Header, t.res.Header)
		m.Asked, m.Answered = t.requestTime, t.responseTime
		t.setVerdict(m, m.Status, t.res.Header)
		if t.request.hasUnkeyedCookies() && !m.Verdict.Shared { // as findObstacles has it of a new one
			m.Verdict.Store, m.Verdict.Why = false, rules.HasCookie
		}
		if !m.Verdict.Store { // it is for those who wait: nobody else may find it from now on
			t.c.store.table.remove(o)
		}
	})
	if !m.Verdict.Store {
		defer o.Invalidate()
	}
	t.c.purges.applyRecent(o, m)
	t.c.metrics.validated.inc()
	t.result.object = o
	t.finish(outcomeValidated, nil)
	if m.Class == media.LivePlaylist && t.c.hasMediaRules(m.Class) {
		t.c.onPlaylist(o, t.c.live.streams.Lookup(m.streamName()), nil) // it was heard of, and has not moved
	}
}

// whole is for an answer that is all there is, error or not.
func (t *fillResponse) handleComplete() {
	if t.isUndecodablePlaylist() {
		t.c.hints.decodableUntil.Add(t.request.key.ID, t.responseTime.Add(decodableOnlyTTL))
		t.finish(outcomeRetry, nil)
		return
	}
	m := t.newMeta()
	if err := t.readPlaylist(m); err != nil {
		t.failOrServeStale(&proxy.Refusal{Reason: proxy.OriginBad, Err: causeOf(t.ctx, err)})
		return
	}
	t.setVerdict(m, m.Status, t.res.Header)
	t.allowCoalescing(m)
	t.checkStorable(m)
	if code := t.res.StatusCode; t.request.queryStripped && (code == http.StatusUnauthorized || code == http.StatusForbidden) {
		t.c.warnDroppedQuery(t.responseTime)
	}
	if !t.store(m) {
		t.handToLeader()
	}
}

// store makes an answer an object, if that may be and there is room. If not, the fill is not settled yet,
// and all of its body is there.
func (t *fillResponse) store(m *meta) bool {
	m.Size = t.res.ContentLength
	sliceable := rules.StrongValidator(m.Header) != "" && acceptsRanges(m.Header)
	if t.data != nil {
		m.Size, sliceable = int64(len(t.data)), false
	}
	if !m.Verdict.Store || m.Size > 0 && t.c.store.tiers.IsOversized(m.Size) && !sliceable {
		return false
	}
	m.Sliced = sliceable && m.Status == http.StatusOK && t.canRefetch(m) && m.Size > 0
	m.Chunk = t.c.store.tiers.ChunkFor(m.Size)
	return t.fillObject(m, &store.Fill{To: -1})
}

// repeatable reports whether the edge can ask for pieces of the same later. It does not remember what a
// viewer has shown unless the object depends on that.
func (t *fillResponse) canRefetch(m *meta) bool {
	return t.request.isAnonymous() && rules.StrongValidator(m.Header) != "" &&
		!slices.ContainsFunc(t.request.viewer.credentials, func(name string) bool { return !slices.Contains(m.Vary, name) })
}

func acceptsRanges(h http.Header) bool { return h.Get("Accept-Ranges") == "bytes" }

// meta is what an answer says of itself. The answer stays as it is, for a viewer who may get it alone.
func (t *fillResponse) newMeta() *meta {
	viewers := *t.res
	viewers.Header = t.res.Header.Clone()
	forward.Response(&viewers, t.c.id)
	h := viewers.Header
	rules.Strip(h)
	m := &meta{
		Meta: store.Meta{ID: rand.Uint64(), Key: t.request.key.ID, Size: -1, Chunk: t.c.store.tiers.ChunkFor(-1), Answered: t.responseTime},
		Path: t.request.name, Query: t.request.key.Query, Host: t.request.host,
		Status: t.res.StatusCode, Header: h, Asked: t.requestTime, Class: media.Classify(t.request.path, h), Tags: rules.TagsOf(h), Written: true,
	}
	if m.Header["Date"] == nil { // RFC 9110 §6.6.1
		m.Header["Date"] = []string{t.responseTime.UTC().Format(http.TimeFormat)}
	}
	if m.Status >= 400 { // an error page's type says nothing
		m.Class = t.request.class
	}
	t.setVariant(m)
	return m
}

// shape takes out of an answer what is not for everybody, as its class has it, and
// notes what it depends on.
func (t *fillResponse) setVariant(m *meta) {
	if t.c.hasMediaRules(m.Class) {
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
	m.Vary = t.request.varyHeaders(slices.DeleteFunc(names, func(name string) bool {
		return !t.c.forwardsHeader(name, t.request.class) || name == "Accept-Encoding" && t.c.canGzip(m)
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
func (t *fillResponse) evaluateSlice(m *meta, status int) {
	t.setVerdict(m, status, t.res.Header)
	t.checkStorable(m)
}

// rule applies the rules, those for media among them; h is what the origin has said.
// A lifetime that is the edge's own begins when the answer was made by the edge's
// clock: what the origin's says is for lifetimes that the origin gives.
func (t *fillResponse) setVerdict(m *meta, status int, h http.Header) {
	sent := rules.Evaluate(&http.Request{Header: t.request.header}, status, m.Header, t.responseTime)
	m.Verdict = t.c.applyMediaRules(m.Class, t.playlist, m, sent, t.request)
	if sent.Explicit && m.Verdict.Fresh == sent.Fresh {
		m.Age = rules.InitialAge(h, t.requestTime, t.responseTime)
		return
	}
	requested := t.requestTime
	if _, _, _, blocks := media.ParseBlockingReload(m.Query); blocks {
		requested = t.responseTime // the origin has waited for what is new
	}
	m.Age = rules.CorrectedAge(h, requested, t.responseTime)
}

// mostTogether is how long an answer may be that is stored for a moment, in bytes: a longer
// one would push out what is of use for longer.
const maxCoalescedSize = 16 << 20

// together lets those who have asked at the same time share an answer that nobody can
// use later, since it has neither a lifetime nor a validator. A page may be made for one viewer
// by what no rule knows.
func (t *fillResponse) allowCoalescing(m *meta) {
	v := &m.Verdict
	if m.Class == media.Other && t.request.viewer.hasUnknown {
		return
	}
	if v.Why == rules.LacksLifetime && !v.NoCache && rules.IsHeuristicallyCacheable(m.Status) && m.Class != media.EncryptionKey && t.res.ContentLength <= maxCoalescedSize {
		v.Store, v.Why, v.Brief, v.SIE = true, rules.NoObstacle, true, 0
	}
}

// findObstacles finds what else stands in the way of storing it.
func (t *fillResponse) checkStorable(m *meta) {
	switch v := &m.Verdict; {
	case !v.Store:
	case t.isContinuous():
		v.Store, v.Why = false, rules.NeverEnds
	case t.res.ContentLength < 0 && len(t.res.TransferEncoding) == 0 && t.data == nil:
		v.Store, v.Why = false, rules.LacksLength // the end of the connection may be anything
	case t.request.hasUnkeyedCookies() && !v.Shared:
		v.Store, v.Why = false, rules.HasCookie
	case m.Header["Set-Cookie"] != nil && !(v.Shared && t.c.hasMediaRules(m.Class)): // many origins say public of all, sessions among it
		v.Store, v.Why = false, rules.SetsCookie
	case t.c.store.tiers.RAM.Limit() == 0:
		v.Store, v.Why = false, rules.LacksMemory
	}
}

func (t *fillResponse) isContinuous() bool {
	return t.res.ContentLength < 0 && media.IsContinuous(t.res.Header)
}

// unsharedFor is how long nobody waits for others to ask for what turned out not to
// be for everybody.
const uncacheableTTL = 30 * time.Second

// markUnshared marks a key: who comes next does not wait. What fails may be better
// next time.
func (t *fillResponse) markUncacheable(e *tableEntry) {
	if t.res.StatusCode < 400 {
		e.uncacheableUntil = t.responseTime.Add(uncacheableTTL)
	}
}

// giveToFirst gives an answer that is not stored to the viewer who came first, if they are still there,
// and lets the others go.
func (t *fillResponse) handToLeader() {
	if t.cached != nil && t.res.StatusCode < 400 {
		t.cached.Invalidate() // there is a newer answer, which is not to be stored
	}
	t.finish(outcomePrivate, t.markUncacheable)
	if t.private == nil {
		return
	}
	if strings.HasPrefix(t.res.Header.Get("Content-Type"), "text/event-stream") {
		t.idle.limit = 0 // there may be no events for hours
	}
	read := make(chan struct{})
	t.res.Body = &handoffBody{Reader: t.body, done: read}
	select {
	case t.private <- t.res:
		<-read // until the viewer closes it
	case <-t.leaderGone:
	}
}

// lentBody is a body that somebody else reads; its reader says when that is done.
type handoffBody struct {
	io.Reader
	done chan struct{}
	once sync.Once
}

// Close implements io.Closer. Any goroutine may call it.
func (h *handoffBody) Close() error {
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
		t.endBody(b, err)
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
	err := causeOf(t.ctx, b.Run(t.ctx, t.body))
	t.endBody(b, err)
	if err != nil && !errors.Is(err, store.ErrAbandoned) {
		t.c.metrics.failures.inc()
		t.c.log.Debug("fill ended", zap.String("path", t.request.path), zap.Error(err))
	}
	return true
}

// ends counts a fill that has brought all it should, and ends it.
func (t *fillResponse) endBody(b *store.Fill, err error) {
	if err == nil {
		t.c.metrics.stored.inc()
	}
	b.End(err)
}

// publish makes the object known and settles the fill.
func (t *fillResponse) publish(o *object) {
	t.result.object, t.result.outcome = o, outcomeStored
	m := o.meta.Load()
	t.c.onPlaylist(o, t.playlist, t.cached) // before anybody sees it, and asks for what it lists
	for _, old := range t.c.store.table.insert(o, t.fill) {
		old.Invalidate()
	}
	t.c.store.loadStubs(m.Key) // what the start has found meanwhile is older
	switch {
	case t.invalidated:
		o.Invalidate() // it is for those who wait
	case m.Verdict.Brief:
		bg := t.c.background
		time.AfterFunc(store.OrphanTimeout, func() { bg.protect(o.Invalidate) }) // they need a moment to begin
	}
	close(t.done)
	t.c.purges.applyRecent(o, m)
}
