package cache

import (
	"bytes"
	"net/http"

	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy/format/cachecontrol"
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
	m.HasKeys = bytes.Contains(t.data, []byte("KEY:")) // a search for "-KEY:" would stop at every hyphen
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
	if !a.IsForLeader() || t.mayOpenOtherSession() {
		t.finish(outcomeRetry, nil)
		return true
	}
	cachecontrol.MarkPrivate(t.res.Header)
	t.result.isForLeader = true
	t.handToLeader()
	return true
}

// mayOpenOtherSession reports whether a session in the response would not be the leader's, although the fill has had
// its address. The origin may bind a session to a token, or to the address of the edge that has sent the request.
func (f *cacheFill) mayOpenOtherSession() bool {
	return f.request.LacksTokens() || (f.result.isFromOwner && f.request.NamesViewer)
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
