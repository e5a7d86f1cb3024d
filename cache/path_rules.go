package cache

import (
	"maps"
	"net/http"
	"strconv"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/manifest"
)

// This file applies the options ttl, public and unkeyed of -rule. The rules are looked up by path, so they are the same
// for viewers, peers and prefetches.

// pathOptions are the options of -rule that concern the cache.
type pathOptions struct {
	ttl         time.Duration // 0 if there is none
	isBypassed  bool
	isPublic    bool // the operator permits sharing; see permission.go
	isBucket    bool // the origin sees nothing of a viewer
	unkeyed     proxy.QueryFilter
	credentials *httprule.Credentials // may be nil; see credential.go

	setsCacheControl bool
	setsCORS         bool
}

// optionsOf returns the options for a canonical path. It does not allocate for up to eight matching rules.
func (c *Cache) optionsOf(path string) pathOptions {
	chain := c.options().rules.AppendMatches(make(httprule.Chain, 0, 8), path)
	ttl, isSet := chain.TTL()
	isLocal := c.env.Origins.IsLocal(path)
	o := pathOptions{
		ttl: ttl, isBypassed: isLocal || isSet && ttl == 0, unkeyed: chain.Unkeyed(), credentials: chain.Credentials(),
		setsCacheControl: chain.SetsCacheControl(), setsCORS: chain.SetsCORS(), isBucket: c.env.Origins.IsBucket(path),
	}
	o.isPublic = o.credentials == nil && (ttl > 0 || chain.IsPublic())
	return o
}

// keysWith returns the key configuration for a path whose unkeyed parameters are known, which saves a hit a
// second lookup of its rules.
func (c *Cache) keysWith(unkeyed proxy.QueryFilter) keys.Config {
	config := c.keys
	config.Unkeyed = func(string) proxy.QueryFilter { return unkeyed }
	return config
}

// KeyOf returns the cache key of a request, with the ignored parameters if the origin is known to need them.
func (c *Cache) KeyOf(req *http.Request) keys.Key {
	k, o := c.keys.Of(req), c.optionsOf(req.URL.Path)
	switch {
	case o.effectOn(req) != noEffect:
		return c.checkedKeys(o).Of(req)
	case c.sharing.NeedsQuery(k, req.URL.Path, time.Now()):
		return c.fullKeyOf(req)
	}
	return k
}

// QuerySentFor returns the parameters of a request that the origin gets: with a fill, or with the viewer's check.
func (c *Cache) QuerySentFor(req *http.Request) string {
	k, o := c.KeyOf(req), c.optionsOf(req.URL.Path)
	if o.isPublic || o.isBucket {
		return k.Query
	}
	return k.Query + "&" + c.namedIgnored.Strip(sharing.ParametersBeyond(req.URL.RawQuery, k.Query))
}

// Explain says in sentences how the origin's checks affect a request, as far as rules and responses have shown.
// isCached is false if each viewer's request is proxied.
func (c *Cache) Explain(req *http.Request) (learned []string, isCached bool) {
	switch effect := c.optionsOf(req.URL.Path).effectOn(req); {
	case effect == proxiedForViewer:
		return nil, false
	case effect == sharedAfterCheck && c.judge.RenditionOf(c.KeyOf(req).ID) != 0:
		return []string{"a manifest lists this file, so a verdict can cover its rendition"}, true
	case effect == sharedAfterCheck:
		return []string{"no known manifest lists this file, so it needs a verdict of its own"}, true
	}
	return append(c.sharing.Describe(&c.newFillRequest(req).Request), c.explainChecks(req)), true
}

// explainChecks says whether viewers get the file unasked.
func (c *Cache) explainChecks(req *http.Request) string {
	const checked = "the origin checks each viewer"
	q := lookupRequest{key: c.KeyOf(req), query: req.URL.RawQuery, options: c.optionsOf(req.URL.Path)}
	var m *objectMetadata
	if o, _ := c.store.findOrLoad(q.key.ID, req.Header); o != nil {
		m = c.settle(o)
	}
	switch {
	case q.options.isBucket:
		return "a private bucket sees nothing of a viewer, so viewers need no checks"
	case m != nil && m.IsOwnMedia:
		return "the file is part of a -vod asset, so viewers need no checks"
	case m != nil && m.IsRefusedToEdge:
		return checked + ", because it refuses the edge's anonymous request"
	case q.options.isPublic:
		return "a rule permits sharing, so viewers need no checks once the origin has served the edge"
	case m == nil || !m.isJudged():
		return checked + ", unless it gives the file a lifetime or a rule has the option public"
	case !m.HasLifetime:
		return checked + ", because the file has no lifetime and no rule has the option public"
	case !c.isCovered(&q):
		return "the origin checks this viewer, because its query has parameters of the default -cache.ignore-query"
	case m.IsPermitted:
		return "the origin permits sharing with its lifetime, so viewers need no checks"
	}
	return checked + ", until it has served both a viewer and the edge's anonymous request"
}

// isOutdatedByRule reports whether a reload has removed or shortened the ttl that keeps an object fresh. ttl is the
// current one, or 0 if there is none.
func (m *objectMetadata) isOutdatedByRule(ttl time.Duration, now time.Time) bool {
	if ttl == 0 {
		return m.HasRuleTTL
	}
	return ttl < m.Verdict.Fresh && m.age(now) >= ttl
}

// ruleTTL returns the lifetime that a rule gives the response, or 0 if the origin and the media rules decide.
func (t *fillResponse) ruleTTL(m *objectMetadata, status int) time.Duration {
	ttl := t.c.optionsOf(t.request.Path).ttl
	isFile := (status == http.StatusOK || status == http.StatusPartialContent) && m.Class != media.EncryptionKey
	if ttl == 0 || !isFile || t.request.MayBePersonal() || t.mayBeLive(m) {
		return 0
	}
	return ttl
}

// mayBeLive reports whether the response may be a manifest of a live stream. That includes one that has ended, since
// the next broadcast may reuse its name. Only EXT-X-PLAYLIST-TYPE:VOD rules it out.
func (t *fillResponse) mayBeLive(m *objectMetadata) bool {
	switch {
	case t.playlist != nil:
		return t.playlist.Class != media.VODPlaylist || !t.playlist.Stored
	case m.Class == media.VODPlaylist: // revalidated
		known := t.c.live.Streams.Lookup(m.streamName())
		return !m.HasRuleTTL && (known == nil || !known.Stored)
	case m.Class == media.Other && t.c.options().Media != mediaAware: // it has not been sniffed
		return manifest.IsPossible(t.request.Path, m.Header)
	}
	return m.Class.IsManifest() || t.request.Class.IsManifest()
}

// setRuleVerdict is setVerdict for a response whose caching directives the option ttl replaces.
func (t *fillResponse) setRuleVerdict(m *objectMetadata, ttl time.Duration, original http.Header) {
	h := maps.Clone(m.Header)
	delete(h, "Cdn-Cache-Control")
	h["Cache-Control"] = []string{"max-age=" + strconv.FormatInt(int64(ttl/time.Second), 10)}
	v := rules.Evaluate(&http.Request{Header: t.request.CachingHeader()}, http.StatusOK, h, t.responseTime)
	m.Verdict = t.c.applyMediaRules(m.Class, t.playlist, m, v, t.request)
	m.Verdict.Explicit = false // see mayBeBroadcast
	m.Age = t.ageWithinOwnTTL(m, original)
}

// isForOtherQuery reports whether m may be the origin's reaction to unkeyed parameters that differ from those of k,
// such as the denial of an expired token or a redirect that adds a session ID.
func (c *Cache) isForOtherQuery(k keys.Key, m *objectMetadata) bool {
	if k.Query == m.Query || m.Key != k.ID || m.isPersonal() {
		return false
	}
	isRedirectOrRefusal := m.Status >= http.StatusMultipleChoices && m.Status < http.StatusInternalServerError
	return isRedirectOrRefusal || m.NeedsQuery || c.denialOf(k, m) != sharing.NotDenied
}
