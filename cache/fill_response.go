package cache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/cache/internal/media"
	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
	"weir/cache/internal/store/popularity"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/protocol/forward"
)

// A fillResponse is the origin's response to a fill, with the state needed to store it.
type fillResponse struct {
	*cacheFill
	ctx                       context.Context
	res                       *http.Response
	body                      io.Reader
	idle                      *originbody.IdleTimer
	requestTime, responseTime time.Time
	playlist                  *media.PlaylistSummary
	data                      []byte // the buffered body of a playlist
}

// handle dispatches on the status code, and finishes the fill.
func (t *fillResponse) handle() {
	t.c.streams.NoteResponse(t.request.Path, t.res)
	if t.request.IsPersonalFill() {
		t.reviewRestriction()
	}
	code := t.res.StatusCode
	switch {
	case code == http.StatusNotModified && t.stale != nil:
		t.handleNotModified()
	case code == http.StatusNotModified, code < 200:
		t.failOrServeStale(&proxy.Refusal{
			Reason: proxy.OriginBad, Err: fmt.Errorf("unexpected status %s", t.res.Status),
		})
	case t.result.isFailure && t.serveStaleOnFailure():
	case t.result.isForLeader && t.request.OpensSession(t.res) && t.mayOpenOtherSession():
		t.finish(outcomeRetry, nil)
	case t.result.isForLeader:
		t.handToLeader()
	case t.request.byteRange.IsValid() && t.handleRange():
	case code == http.StatusPartialContent && t.request.byteRange.Header != "":
		t.handleComplete()
	case (code == http.StatusOK || code == http.StatusPartialContent) && t.isUnchanged():
		t.handleNotModified()
	case code == http.StatusPartialContent && t.hasOwnRange:
		t.handleOwnRange()
	case code == http.StatusPartialContent && t.slice == nil:
		t.handleUnrequestedPartial()
	case code == http.StatusPartialContent:
		t.handleSlice()
	default:
		t.handleComplete()
	}
}

// isUnchanged reports whether a 200 or 206 response has the same strong ETag and size as the cached object. Some
// origins ignore conditional requests.
func (t *fillResponse) isUnchanged() bool {
	if t.stale == nil {
		return false
	}
	m, h, size := t.stale.meta.Load(), t.res.Header, t.res.ContentLength
	if t.res.StatusCode == http.StatusPartialContent {
		_, size, _ = rules.ParseContentRange(h.Get("Content-Range"))
	}
	return rules.StrongMatch(rules.SingleValue(h, "Etag"), rules.SingleValue(m.Header, "Etag")) && size == m.Size &&
		size > 0 && h.Get("Content-Encoding") == m.Header.Get("Content-Encoding") && !t.stale.IsInvalid()
}

// handleNotModified refreshes the cached object from a 304 (RFC 9111 §4.3.4). If the 304 is for a different version, it
// drops the object so that the next fill is unconditional.
func (t *fillResponse) handleNotModified() {
	o := t.stale
	if !rules.SameVersion(t.res.Header, o.meta.Load().Header) {
		o.Invalidate()
		t.finish(outcomeRetry, nil)
		return
	}
	if !o.meta.Load().HasRuleTTL && t.bypassIfForEdge() {
		return
	}
	forward.Response(t.res, t.c.id)
	t.res.Header.Del("Set-Cookie") // the cookie belongs to the viewer that triggered the revalidation
	t.request.RemoveCredentials(t.res.Header)
	m := o.update(func(m *objectMetadata) {
		m.Header = rules.Freshened(m.Header, t.res.Header)
		if t.c.hasMediaRules(m.Class) {
			m.stripCORS()
		}
		m.Asked, m.Answered, m.Query = t.requestTime, t.responseTime, t.request.Key.Query
		m.Accepted = sharing.AcceptedAt(t.res.Header)
		t.setVerdict(m, m.Status, t.res.Header)
		t.renewRequester(m)
		if t.request.HasUnkeyedCookies() && !m.Verdict.Shared { // the same rule as in checkStorable
			m.Verdict.Store, m.Verdict.Why = false, rules.HasCookie
		}
		if !m.Verdict.Store { // only the current waiters may use it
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
	if m.Class.IsLive() && t.c.hasMediaRules(m.Class) {
		// record that the playlist was fetched and has not advanced
		t.c.onPlaylist(o, t.c.live.Streams.Lookup(m.streamName()), nil)
	}
	if !m.Verdict.Store && m.isPersonal() { // its viewer would otherwise repeat the request
		proxy.Sleep(t.c.background.ctx, store.OrphanTimeout)
	}
}

// handleComplete handles a response that carries the whole representation or a listed range, including error responses.
func (t *fillResponse) handleComplete() {
	if t.isUndecodablePlaylist() {
		t.c.hints.decodableUntil.Add(t.request.Key.ID, t.responseTime.Add(decodableOnlyTTL))
		t.finish(outcomeRetry, nil)
		return
	}
	m := t.newMeta()
	if err := t.readPlaylist(m); err != nil {
		t.failOrServeStale(&proxy.Refusal{Reason: proxy.OriginBad, Err: originbody.CauseOf(t.ctx, err)})
		return
	}
	t.checkSelfReference(m)
	t.setVerdict(m, m.Status, t.res.Header)
	t.allowCoalescing(m)
	t.checkStorable(m)
	t.result.unstored = m
	if t.isHalfWritten(m) && t.serveStale(true) || t.keepNewerPlaylist(m) {
		return
	}
	switch {
	case t.finishIfPersonal(m):
	case t.request.IsDocument:
		t.storeDocument(m)
	case !m.Verdict.Store && t.bypassIfForEdge():
	case t.wouldDisplaceFile() || !t.store(m):
		t.handToLeader()
	}
}

// wouldDisplaceFile reports whether storing the response, an error, would drop a cached file that may be unchanged.
func (t *fillResponse) wouldDisplaceFile() bool {
	code := t.res.StatusCode
	isError := code >= http.StatusBadRequest && code != http.StatusNotFound && code != http.StatusGone
	return isError && t.cached != nil && t.cached.meta.Load().Sliced && t.cached.meta.Load().Chunks() > 1
}

// store caches the response if it is storable and there is memory for it. If it returns false, the fill is unfinished
// and the body can still be read from its start.
func (t *fillResponse) store(m *objectMetadata) bool {
	m.Size = t.res.ContentLength
	sliceable := t.canCombine(m.Header) && acceptsRanges(m.Header) && !t.isListedRange(m.Status)
	if t.data != nil {
		m.Size, sliceable = int64(len(t.data)), false
	}
	if !m.Verdict.Store || m.Size > 0 && t.c.store.tiers.IsOversized(m.Size) && !sliceable {
		return false
	}
	m.Sliced = sliceable && m.Status == http.StatusOK && t.canRefetch(m) && m.Size > 0
	m.Chunk = t.c.store.tiers.ChunkFor(m.Size)
	if m.Size > 0 && playlist.Of(t.request.Path).IsStreamResource() { // players read it whole, and each chunk is a file
		m.Chunk = t.c.store.tiers.Slice
	}
	return t.fillObject(m, &store.Fill{To: -1})
}

// canRefetch reports whether the edge can later fetch missing ranges of the object without a viewer's request. That
// needs validators that identify the version. The request must also have had no credentials other than the headers in
// Vary, because only those are stored.
func (t *fillResponse) canRefetch(m *objectMetadata) bool {
	return t.canCombine(m.Header) && t.request.CanRepeatAlone(m.Vary)
}

// acceptsRanges reports whether the origin serves ranges. Azure Blob Storage does so without saying it.
func acceptsRanges(h http.Header) bool {
	return h.Get("Accept-Ranges") == "bytes" || h["X-Ms-Blob-Type"] != nil
}

// newMeta builds object metadata from the origin's response. It leaves the response unchanged, because it may still be
// passed to the viewer that started the fill.
func (t *fillResponse) newMeta() *objectMetadata {
	viewers := *t.res
	viewers.Header = maps.Clone(t.res.Header) // values are replaced, never modified
	forward.Response(&viewers, t.c.id)
	h := viewers.Header
	rules.Strip(h)
	t.request.RemoveCredentials(h)
	m := &objectMetadata{
		BaseMetadata: store.BaseMetadata{
			ID: rand.Uint64(), Key: t.request.Key.ID, Size: -1, Chunk: t.c.store.tiers.ChunkFor(-1),
			Answered: t.responseTime,
		},
		Path: t.request.Name, Query: t.request.Key.Query, Host: strings.Clone(t.request.Host),
		Status: t.res.StatusCode, Header: h, Asked: t.requestTime, Class: media.Classify(t.request.Path, h),
		Tags: rules.TagsOf(h), Written: true, NeedsQuery: t.result.needsQuery, Accepted: sharing.AcceptedAt(h),
	}
	if t.request.HasFullKey {
		m.SharedID = t.request.SharedKey.ID
	}
	if m.Header["Date"] == nil { // RFC 9110 §6.6.1
		m.Header["Date"] = []string{t.responseTime.UTC().Format(http.TimeFormat)}
	}
	if m.Status >= 400 { // the Content-Type describes the error page
		m.Class = t.request.Class
	}
	t.setVariant(m)
	t.setRequester(m)
	t.setEdition(m)
	return m
}

// setVariant removes the per-viewer headers from a media response, and records which request headers the response
// varies by.
func (t *fillResponse) setVariant(m *objectMetadata) {
	if t.c.hasMediaRules(m.Class) {
		m.stripCORS()
		if !t.c.options().Cookies {
			delete(m.Header, "Set-Cookie")
		}
	}
	names, _ := rules.VaryOf(m.Header)
	if m.Header["Content-Encoding"] != nil && !slices.Contains(names, "Accept-Encoding") {
		names = append(names, "Accept-Encoding") // some origins omit it from Vary
	}
	if media.ReflectsOrigin(m.Header) && !slices.Contains(names, "Origin") {
		names = append(names, "Origin")
	}
	if isICY(m.Header) && !slices.Contains(names, "Icy-Metadata") {
		names = append(names, "Icy-Metadata") // a player that did not request metadata would play it as noise
	}
	m.Vary = t.request.VaryHeaders(slices.DeleteFunc(names, func(name string) bool {
		return !t.request.Forwards(name) || name == "Accept-Encoding" && t.c.canGzip(m)
	}), m.Header)
	isMediaFile := m.isMedia() && m.Status < http.StatusMultipleChoices
	if sharing.IsForHTTPS(t.request.Header) && !isMediaFile {
		m.Vary = append(slices.Clip(m.Vary), sharing.SchemeHeader)
		slices.Sort(m.Vary)
	}
	if len(m.Vary) > 0 {
		m.Asks = http.Header{}
	}
	for _, name := range m.Vary {
		for _, v := range t.request.Header[name] {
			m.Asks[name] = append(m.Asks[name], strings.Clone(v)) // v shares its memory with the whole header
		}
	}
	m.Variant = rules.VariantOf(m.Vary, t.request.Header)
}

// uncacheableTTL is how long requests for a key bypass coalescing after it returned an uncacheable response.
const uncacheableTTL = 30 * time.Second

// markUncacheable makes later requests for the key bypass the cache. It does nothing for an error response, because the
// next request may succeed.
func (t *fillResponse) markUncacheable(e *tableEntry) {
	if t.res.StatusCode < 400 && !t.result.isForLeader {
		e.uncacheableUntil = t.responseTime.Add(uncacheableTTL)
	}
}

// handToLeader passes an uncacheable response to the viewer that started the fill (the leader), if that viewer is still
// waiting. It also wakes the other waiting viewers.
func (t *fillResponse) handToLeader() {
	if t.cached != nil && t.res.StatusCode < 400 && !t.result.isForLeader {
		t.cached.Invalidate() // superseded by the uncacheable response
	}
	if a := t.request; a.Requester() == sharing.ByOwner && !a.HasKeyedCredential() { // a shared fill may be storable
		t.result.isForLeader = true
	}
	t.finish(outcomePrivate, t.markUncacheable)
	if t.private == nil {
		return
	}
	if strings.HasPrefix(t.res.Header.Get("Content-Type"), "text/event-stream") {
		t.idle.Limit = 0 // an event stream may be idle for hours
	}
	read := make(chan struct{})
	t.res.Body = &leaderResponseBody{Reader: t.body, done: read}
	select {
	case t.private <- t.res:
		<-read // until the leader closes the body
	case <-t.leaderGone:
	}
}

// A leaderResponseBody is the body of an uncacheable origin response, which is passed to the viewer that started the
// fill (the leader). Closing it lets the fill end.
type leaderResponseBody struct {
	io.Reader
	done chan struct{}
	once sync.Once
}

// Close implements io.Closer. It is safe for concurrent use.
func (h *leaderResponseBody) Close() error {
	h.once.Do(func() { close(h.done) })
	return nil
}

// fillObject creates the object, wakes the waiters and reads the body into it. It returns false if there is no memory
// to start with; the fill is then unfinished and the body can still be read from its start.
func (t *fillResponse) fillObject(m *objectMetadata, b *store.Fill) bool {
	m.Audience = t.traitsOf(m)
	m.IsPermitted = t.inheritsPermission(m, t.cachedMeta())
	o := newObject(t.c.store, m)
	o.hasSeveralClients.Store((b.Partial && !t.hasOwnLink) || (t.request.IsDocument && !m.isPersonal()))
	t.setLineage(o)
	b.Begin(&o.Object)
	t.incoming = b
	if t.data != nil { // a buffered playlist is published complete
		err := b.Run(t.ctx, bytes.NewReader(t.data))
		t.endBody(b, err)
		if errors.Is(err, store.ErrNoMemory) {
			return false
		}
		t.publish(o)
		return true
	}
	if err := b.Reserve(t.ctx, t.demand); err != nil {
		b.End(err)
		return false
	}
	o.fillTrace.Store(t.trace)
	defer o.fillTrace.Store(nil)
	if m.Sliced && t.result.isFromOwner {
		span := rules.ByteRange{From: b.From, To: m.Size}
		if b.Partial {
			span.To = b.To
		}
		defer o.pending.watchOwner(span, t.idle.Cancel)()
	}
	t.publish(o)
	err := originbody.CauseOf(t.ctx, b.Run(t.ctx, t.body))
	isInterrupted := err != nil && !errors.Is(err, store.ErrAbandoned) && !errors.Is(err, store.ErrNoMemory)
	if isInterrupted && m.Sliced && !b.Partial {
		o.expire() // its slices stay, but the origin may have stopped because the file was replaced
	}
	t.endBody(b, err)
	if err != nil && !errors.Is(err, store.ErrAbandoned) {
		t.c.metrics.failures.inc()
		t.c.log.Debug("fill failed", zap.String("path", t.request.Path), zap.Error(err))
	}
	return true
}

func (f *cacheFill) cachedMeta() *objectMetadata {
	if f.cached == nil {
		return nil
	}
	return f.cached.meta.Load()
}

// endBody ends b, which wrote the response body into the cache. If err is nil, it increments the counter of stored
// objects.
func (t *fillResponse) endBody(b *store.Fill, err error) {
	if err == nil {
		t.c.metrics.stored.inc()
	}
	b.End(err)
}

// publish adds o to the object table, so that lookups find it, and wakes the viewers that wait for this fill.
func (t *fillResponse) publish(o *object) {
	t.result.object, t.result.outcome = o, outcomeStored
	t.prepareSharing(o)
	m := o.meta.Load()
	t.c.onPlaylist(o, t.playlist, t.cached) // first, before any viewer can request the segments that it lists
	t.c.expireOvertakenMPD(m)
	t.c.store.insert(o, t.cacheFill)
	// Load any older copies that the startup disk scan found during this fill, so that they are discarded.
	t.c.store.loadStubs(m.Key)
	switch {
	case t.invalidated:
		o.Invalidate() // only the current waiters may use it
	case m.Verdict.Brief:
		bg := t.c.background
		// Delay the invalidation, so that the waiting viewers have time to start reading o.
		time.AfterFunc(store.OrphanTimeout, func() { bg.protect(o.Invalidate) })
	}
	t.c.purges.applyRecent(o, m) // first, or a waiter's next request could still hit
	close(t.done)
}

// isICY reports whether a response comes from an Icecast or SHOUTcast stream.
func isICY(h http.Header) bool {
	for name := range h {
		if strings.HasPrefix(name, "Icy-") {
			return true
		}
	}
	return false
}

// traitsOf returns the traits of the object that the fill is about to store.
func (t *fillResponse) traitsOf(m *objectMetadata) popularity.Traits {
	traits := popularity.Traits{IsLive: m.Class.IsLive()}
	if m.Class == media.Segment {
		traits = t.c.live.TraitsOf(m.key(), m.Path)
	}
	if traits.IsLive || t.c.env.Neighbors.Edges == nil { // without Edges, each edge fills from the origin
		return traits
	}
	if key := t.c.routeOf(t.request).SharedKey; key != "" {
		_, isOwner := t.c.env.Peers.Owner(key)
		traits.IsCopy = !isOwner
	}
	return traits
}
