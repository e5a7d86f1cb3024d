package cache

import (
	"bytes"
	"context"
	"maps"
	"net/http"
	"strings"
	"time"

	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/forward"
	"weir/proxy/traffic/manifest"
)

// This file keeps viewers from sharing a manifest that the origin makes for each of them; see package sharing.

// finishIfPersonal ends the fill of a manifest that opens a session, and reports whether it did.
func (t *fillResponse) finishIfPersonal(m *objectMetadata) bool {
	a := t.request
	if t.playlist == nil || t.result.needsQuery {
		return false
	}
	m.SetsCookie = t.res.Header["Set-Cookie"] != nil
	m.HasKeys = bytes.Contains(t.data, []byte("-KEY:"))
	if m.HasRuleTTL && !m.SetsCookie {
		return false
	}
	text, _ := manifest.Decode(t.data, m.Header.Get("Content-Encoding"))
	got := sharing.Manifest{Header: t.res.Header, Text: text, Summary: t.playlist}
	audience := t.c.sharing.AudienceOf(&a.Request, got)
	if audience == sharing.Everyone || !m.Verdict.Store {
		return false
	}
	if t.cached != nil {
		t.cached.Invalidate()
	}
	if !a.IsForLeader() || a.LacksTokens() { // the session is not the viewer's
		t.finish(outcomeRetry, nil)
		return true
	}
	cachecontrol.MarkPrivate(t.res.Header)
	t.result.isForLeader = true
	t.handToLeader()
	return true
}

// lacksCookie reports whether m is a manifest without the cookie that its segments have turned out to need.
func (c *Cache) lacksCookie(m *objectMetadata) bool {
	return m.SetsCookie && c.sharing.MayNeedCookie(m.key(), keys.PathOf(m.Path))
}

// learnFromKey finds out from a document's response whether a key needs the cookie of its playlist. The test is a HEAD
// request that follows the viewer's own, so it cannot use up a URL that works once.
func (c *Cache) learnFromKey(k keys.Key, req *http.Request, res *http.Response) {
	if !c.sharing.LearnFromKey(k, req, res) {
		return
	}
	test := req.Clone(c.background.ctx)
	test.Method = http.MethodHead
	delete(test.Header, "Cookie")
	c.background.spawn(func() {
		if res, err := c.fetchHeader(test); err == nil {
			c.sharing.LearnFromKey(k, test, res)
		}
	})
}

func (m *objectMetadata) sharedWith(k keys.Key, query string) sharing.SharedManifest {
	if m.Query == m.keyedQuery() { // the fill has had no unkeyed parameters either
		_, k.Query, _ = strings.Cut(k.ID, "?")
	}
	return sharing.SharedManifest{Key: k, Path: keys.PathOf(m.Path), Query: query, Header: m.Header}
}

// mayLackTokens reports whether m is a manifest into which the origin may have put tokens of the query, had it got
// them. k is the key of that query.
func (c *Cache) mayLackTokens(m *objectMetadata, k keys.Key, query string) bool {
	isSharedManifest := m.Class.IsManifest() && m.Status == http.StatusOK && !m.isPersonal()
	if query == "" || !isSharedManifest {
		return false
	}
	return !c.sharing.IgnoresTokens(m.sharedWith(k, query))
}

// compareManifest decides whether a viewer with tokens gets m. One viewer's own request shows that for all.
func (v *viewerRequest) compareManifest(m *objectMetadata) step {
	switch needsQuery := v.c.sharing.NeedsQuery(v.key, v.req.URL.Path, time.Now()); {
	case needsQuery && v.canAddQuery():
		v.addQuery()
		return stepLookup
	case needsQuery: // the tokens are unkeyed
		return v.forward("request", nil)
	}
	if v.req.Method != http.MethodGet || v.isOnlyIfCached() || v.c.isUpstreamSilent(time.Now()) {
		return stepRespond
	}
	comparison, pending := v.c.sharing.Compare(m.sharedWith(v.key, v.req.URL.RawQuery))
	switch {
	case comparison != nil:
		return v.compareOwn(comparison, m)
	case !v.hasAwaitedProbe:
		v.awaitProbe(pending)
		return stepLookup
	}
	return v.forward("request", nil)
}

// compareOwn sends the viewer's own request, unless the stream needs no tokens. If the origin fails, or takes much
// longer than for m, m stands in.
func (v *viewerRequest) compareOwn(comparison *sharing.Comparison, m *objectMetadata) step {
	defer comparison.Fail()
	timeout := staleWait + 2*m.Answered.Sub(m.Asked)
	if comparison.IsForAll() && v.c.listsOpenFiles(m, timeout) {
		comparison.Skip()
		return stepRespond
	}
	if v.c.isUpstreamSilent(time.Now()) {
		return stepRespond
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(v.req.Context())) // other viewers wait for the result
	defer cancel()
	timer := time.AfterFunc(timeout, func() {
		v.c.noteSilence()
		cancel()
	})
	req := forward.Request(v.req, v.c.id).WithContext(ctx)
	maps.DeleteFunc(req.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, "If-") })
	v.attempts.Reserve(0)
	res, err := v.c.roundTrip(req, &v.attempts)
	timer.Stop()
	if err != nil || sharing.IsFailure(res) {
		closeBody(res)
		return stepRespond
	}
	_, text := v.peekManifest(res)
	if comparison.End(text, res.Header["Set-Cookie"] != nil && !m.SetsCookie) {
		closeBody(res)
		return stepRespond
	}
	return v.forward("request", res)
}

// listsOpenFiles reports whether a playlist plays without tokens, by filling its last segment, which is no preview.
// gohlslib copies any query to its URIs, so a comparison alone would keep viewers from sharing its playlists.
func (c *Cache) listsOpenFiles(m *objectMetadata, timeout time.Duration) bool {
	info := c.live.Streams.Lookup(m.streamName())
	if info != nil && len(info.Variants) > 0 {
		if m = c.fillListed(info.Variants[0], m.Host, timeout); m == nil {
			return false
		}
		info = c.live.Streams.Lookup(m.streamName())
	}
	if info == nil || m.HasKeys || len(info.Segments) == 0 {
		return false
	}
	return c.fillListed(info.Segments[len(info.Segments)-1], m.Host, timeout) != nil
}

// fillListed returns the file as the origin gives it to anyone, or nil. It fetches at most one slice of a segment.
func (c *Cache) fillListed(t keys.RequestTarget, host string, timeout time.Duration) *objectMetadata {
	if t.Path == "" {
		return nil
	}
	a := c.newInternalRequest(t, host)
	o, _ := c.store.findOrLoad(a.Key.ID, a.Header)
	if o == nil && c.sharing.CanPrefetch(&a.Request) && !c.optionsOf(a.Path).isBypassed {
		var slice *rules.ByteRange
		if !a.Class.IsManifest() {
			slice = &rules.ByteRange{To: c.opt.slice()}
		}
		a.trace = new(outcome.Trace)
		if f, _ := c.joinFill(a, a.Header, nil, nil, slice, nil); f != nil {
			select {
			case <-f.done:
			case <-time.After(timeout):
				c.noteSilence()
			}
		}
		o, _ = c.store.table.find(a.Key.ID, a.Header)
	}
	if o == nil {
		return nil
	}
	if m := o.meta.Load(); m.Status == http.StatusOK && m.Query == a.Key.Query && !sharing.IsHTML(m.Header) {
		return m
	}
	return nil
}
