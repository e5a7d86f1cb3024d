package cache

import (
	"net/http"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/prefetch"
	"weir/cache/internal/rules"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

func (v *viewerRequest) isWarming() bool { return v.req.UserAgent() == warmUserAgent }

// newPrefetch returns the request for t, or nil if only a viewer can make it, or if the link has no room for it.
func (c *Cache) newPrefetch(t keys.RequestTarget, host string) *fillRequest {
	if c.options().Prefetch == 0 || c.store.tiers.RAM.Limit() == 0 {
		return nil
	}
	a := c.newInternalRequest(t, host)
	if o := c.optionsOf(a.Path); o.isBypassed || o.credentials != nil || !c.sharing.CanPrefetch(&a.Request) {
		return nil
	}
	if c.uplink.IsBusy() && !c.streams.Lookup(a.Path).IsLive {
		return nil
	}
	a.trace, a.isBackground = new(outcome.Trace), true // the trace is for the viewers that join the fill
	return a
}

// startPrefetch starts a fill for a, unless its object is cached or being fetched. It returns its demand, or nil.
func (c *Cache) startPrefetch(a *fillRequest) *proxy.Demand {
	o, uncacheableUntil := c.store.table.find(a.Key.ID, a.Header)
	if o != nil || !uncacheableUntil.IsZero() || c.store.hasStub(a.Key.ID) {
		return nil
	}
	f, first := c.joinFill(a, a.Header, nil, nil, nil, nil)
	if !first {
		return nil
	}
	c.metrics.prefetched.inc()
	return f.demand
}

// prefetchFile is startPrefetch for a segment that is a whole file.
func (c *Cache) prefetchFile(t keys.RequestTarget, host string) *proxy.Demand {
	if o, _ := c.store.table.find(c.idOf(t, host), nil); o != nil || c.prefetch.HasRanges(host, t.Path) {
		return nil // the common case needs no request
	}
	a := c.newPrefetch(t, host)
	if a == nil {
		return nil
	}
	return c.startPrefetch(a)
}

func (c *Cache) prefetchFiles(targets []keys.RequestTarget, host string) {
	for _, t := range targets {
		c.prefetchFile(t, host)
	}
}

// prefetchBeside is called when a viewer's request has started the first fill of a file.
func (c *Cache) prefetchBeside(a *fillRequest) {
	if a.Class != media.Segment || !c.hasMediaRules(a.Class) || a.HasFullKey {
		return
	}
	c.prefetch.OnMiss(prefetch.File{Key: a.Key, Path: a.Name}, func(t keys.RequestTarget) *proxy.Demand {
		return c.prefetchFile(t, a.Key.Host())
	})
}

// canPrefetchAfter reports whether the object may be a segment that all viewers share.
func (c *Cache) canPrefetchAfter(m *objectMetadata) bool {
	isShared := m.SharedID == "" && m.Status < http.StatusBadRequest
	return m.Class == media.Segment && isShared && c.hasMediaRules(m.Class)
}

func (m *objectMetadata) file() prefetch.File {
	return prefetch.File{Key: m.key(), Path: m.Path, ID: m.fileID()}
}

// prefetchAfter fetches the segments that follow o. On a slow link they would halve its rate, so they are requested one
// round trip before its end. They wait no longer than it plays, since one TCP connection may be unable to fill the
// link.
func (c *Cache) prefetchAfter(o *object, m *objectMetadata) {
	const pollInterval = 20 * time.Millisecond
	if !c.canPrefetchAfter(m) {
		return
	}
	next, duration := c.prefetch.After(m.file(), c.options().Prefetch)
	isDue := func() bool { return o.TimeLeft() <= m.Answered.Sub(m.Asked) || time.Since(m.Asked) >= duration*3/4 }
	if len(next) == 0 || !c.uplink.IsSlow() || isDue() {
		c.prefetchFiles(next, m.key().Host())
		return
	}
	c.background.spawn(func() {
		for !isDue() && proxy.Sleep(c.background.ctx, pollInterval) {
		}
		c.prefetchFiles(next, m.key().Host())
	})
}

// prefetchAfterRange fetches the slices that follow a byte range which a viewer has received.
func (c *Cache) prefetchAfterRange(o *object, m *objectMetadata, contentRange string) {
	if contentRange == "" || !c.canPrefetchAfter(m) {
		return
	}
	r, _, _ := rules.ParseContentRange(contentRange)
	to := min(r.To+c.prefetch.AfterRange(m.file(), r, c.options().Prefetch), m.Size)
	if to <= r.To || !o.HasGap(r.To, to) {
		return
	}
	if c.newPrefetch(keys.RequestTarget{Path: m.Path, Query: m.Query}, m.Host) != nil && o.Prefetch(r.To, to) {
		c.metrics.prefetched.inc()
	}
}

// prefetchListed fetches a new byte range of a growing file, if a viewer has received the one before it.
func (c *Cache) prefetchListed(t keys.RequestTarget, host string, r rules.ByteRange) {
	if !c.prefetch.IsNext(c.idOf(t, host), r) {
		return
	}
	a := c.newPrefetch(t, host)
	if a == nil {
		return
	}
	header := rangeHeader(r)
	req := &http.Request{Method: http.MethodGet, Header: http.Header{"Range": {header}}}
	a.byteRange = c.live.RangeRequestOf(a.Key.ID, req)
	a.byteRange.Header = header
	a.Key.ID += rangeSeparator + header
	if a.byteRange.IsValid() {
		c.startPrefetch(a)
	}
}
