package cache

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"

	"weir/cache/internal/credential"
	"weir/cache/internal/live"
	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

// ReadPart implements store.CacheCallbacks.
func (s *storage) ReadPart(ctx context.Context, info store.MetadataProvider, part store.Slice) error {
	o := info.(*object)
	slice := sliceRequest{meta: o.meta.Load(), object: o, from: part.From, to: part.To, demand: part.Demand}
	return s.source.readRange(ctx, slice, part.Read)
}

// A sliceRequest is for missing bytes of a cached object.
type sliceRequest struct {
	meta     *objectMetadata
	client   netip.Addr        // of the viewer that needs them, if the origin may check it
	trace    *outcome.Trace    // of that viewer's request
	claim    *credential.Claim // likewise; may be nil
	own      *sharing.Request  // likewise, for a copy that was fetched with a viewer's rights
	referer  []string          // likewise, for a personal copy
	from, to int64
	demand   *proxy.Demand // may be nil

	object  *object             // nil unless other viewers may wait for these bytes
	send    originbody.SendFunc // replaces Cache.sendFill; may be nil
	onOwner func()              // called if the owning edge responds for object
}

// sliceRequest returns the request for missing bytes that this viewer needs. It has the viewer's own unkeyed
// parameters, because those of m may hold a token that has expired, and are lost when m is written to disk.
func (v *viewerRequest) sliceRequest(m *objectMetadata) sliceRequest {
	if m.Key == v.key.ID && m.Query != v.key.Query && !m.isPersonal() {
		own := *m
		own.Query = v.key.Query
		m = &own
	}
	r := sliceRequest{
		meta: m, client: sharing.ClientOf(v.req), trace: outcome.TraceOf(v.req.Context()), claim: v.claim,
		referer: v.req.Header["Referer"],
	}
	if m.Requester >= sharing.ByViewer {
		r.own = &v.ownRequest(*v.fillRequest()).Request
	}
	return r
}

// sliceFetcher returns a function that fetches the slices of s for this viewer, and may outlive the request. It returns
// nil if they are all cached, and the same for all viewers.
func (v *viewerRequest) sliceFetcher(o *object, m *objectMetadata, s rules.ByteRange) store.SliceFetcher {
	isSameForAll := m.Query == "" && v.key.Query == "" && len(m.Vary) == 0 && m.Requester == sharing.ByEdge
	if !m.Sliced || isSameForAll && !o.HasGap(s.From, s.To) {
		return nil
	}
	own := v.sliceRequest(m)
	own.object = o
	return v.c.fetcherFor(own)
}

// fetcherFor returns a function that sends own with other ranges.
func (c *Cache) fetcherFor(own sliceRequest) store.SliceFetcher {
	return func(ctx context.Context, part store.Slice) error {
		r := own
		r.from, r.to = part.From, part.To
		r.demand = part.Demand
		return c.readRange(ctx, r, part.Read)
	}
}

// readRange implements rangeFetcher with range requests to the origin.
func (c *Cache) readRange(
	ctx context.Context, r sliceRequest, read func(context.Context, io.Reader) error,
) (err error) {
	defer proxy.Recover(c.log, proxy.ScopeFill, func(e error) { err = e })
	ctx, idle := originbody.WithIdleTimeout(ctx, c.opt.Timeout)
	defer idle.Stop()
	stopWatching := func() {}
	defer func() { stopWatching() }()
	r.onOwner = func() {
		stopWatching()
		stopWatching = r.object.pending.watchOwner(rules.ByteRange{From: r.from, To: r.to}, idle.Cancel)
	}
	body := c.newRangeBody(ctx, r)
	defer body.Close() //nolint:errcheck // read-only
	return originbody.CauseOf(ctx, read(ctx, idle.Wrap(body)))
}

// newRangeBody returns a reader for a range of a cached object. The origin request is sent on the first read.
func (c *Cache) newRangeBody(ctx context.Context, r sliceRequest) *originbody.RangeReader {
	m, a := r.meta, c.newRefetchRequest(r.meta)
	a.Client, a.trace = r.client, r.trace
	if m.isPersonal() && r.referer != nil {
		a.Header["Referer"] = r.referer
	}
	if r.own != nil {
		a.Request = *r.own
	}
	if r.claim != nil {
		a.Request = r.claim.WithCredentials().Request()
		a.Header = maps.Clone(a.Header)
		sharing.SetScheme(a.Header, m.isForHTTPS())
	}
	file := c.originFile(ctx, a, r.demand)
	file.Header, file.Size, file.HasUnkeyed = m.Header, m.Size, m.Query != m.keyedQuery() || a.IsChecked() || a.NamesViewer
	span := rules.ByteRange{From: r.from, To: r.to}
	switch {
	case r.send != nil:
		file.Send = r.send
	case r.object != nil:
		file.Send = func(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
			opts.CanRestart = r.object.responses.Load() == 0
			if r.object.pending.isOwnerStalled() {
				opts.SharedKey, opts.RelayKey = "", ownerKey(a.Path)
			}
			res, err := c.sendPending(&r.object.pending, a, &pendingRequest{req: req, opts: opts, span: span})
			if err == nil && c.isFromOwner(opts, res) {
				r.onOwner()
			}
			return res, err
		}
	}
	return file.Open(span)
}

// originFile returns the file that a requests, without its version.
func (c *Cache) originFile(ctx context.Context, a *fillRequest, demand *proxy.Demand) originbody.File {
	newRequest := func() (*http.Request, proxy.FetchOptions) {
		opts := c.routeOf(a)
		opts.Demand = demand
		return a.httpRequest(ctx), opts
	}
	send := func(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
		return c.sendFill(a, req, opts)
	}
	return originbody.File{NewRequest: newRequest, Send: send}
}

// minSuffix is the fewest bytes that are requested from the end of a file, so that a small one arrives whole.
const minSuffix = 32 << 10

// firstSlice returns the range that a fill should fetch for a Range request, or nil to fetch the whole
// object. Requests with credentials are never sliced, because later slices are fetched without them.
func (c *Cache) firstSlice(req *http.Request, o *object, a *fillRequest) *rules.ByteRange {
	if o != nil && !o.meta.Load().Sliced || !a.IsAnonymous() || req.Method != http.MethodGet {
		return nil
	}
	if c.isManifest(a.Class) && o == nil { // a cached one is sliced only if it is too large to parse
		return nil
	}
	headers := req.Header["Range"]
	if len(headers) != 1 || a.byteRange.Header != "" {
		return nil
	}
	specs, ok := rules.ParseRange(headers[0])
	if !ok || specs[0].To == live.OpenRangeEnd { // the object may be growing (RFC 8673)
		return nil
	}
	isWhole := specs[0] == rules.RangeSpec{From: 0, To: -1} // ffmpeg and VLC request segments that way
	if isWhole && o == nil && c.isListedWhole(a) {
		return nil
	}
	unit := c.opt.slice()
	switch isSuffix := specs[0].From < 0; {
	case isSuffix && c.uplink.IsSlow():
		return &rules.ByteRange{From: -1, To: min(max(specs[0].To, minSuffix), 8*unit)}
	case isSuffix:
		return &rules.ByteRange{From: -1, To: unit}
	}
	from := specs[0].From / unit * unit
	to := (min(specs[0].To, from+8*unit) + unit - 1) / unit * unit
	return &rules.ByteRange{From: c.store.tiers.SliceStart(specs[0].From, unit), To: max(from+unit, to)}
}

// isListedWhole reports whether a manifest lists the requested file as one segment.
func (c *Cache) isListedWhole(a *fillRequest) bool {
	return c.live.ManifestOf(a.Key.Stream()) != nil && !c.prefetch.HasRanges(a.Key.Host(), a.Name)
}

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
	m.Header.Set("Accept-Ranges", "bytes") // nginx omits it from a 206
	m.Sliced = t.canRefetch(m)
	if whole := size >= 0 && s.To-s.From == size; !m.Verdict.Store || size < 0 || !m.Sliced && !whole {
		// The slice cannot be combined with others, or the object is still growing (RFC 8673).
		t.discardSlice(m, size)
		return
	}
	file := t.c.originFile(t.ctx, t.request, t.demand)
	file.Header, file.Size = m.Header, size
	body := file.Continue(requested, t.res.Body, s.To) // the response may hold only a part
	t.body = t.idle.Wrap(body)
	defer body.Close() //nolint:errcheck // read-only
	m.Chunk = t.c.store.tiers.ChunkFor(size)
	own := sliceRequest{meta: m, client: t.request.Client, trace: t.request.trace, claim: t.request.claim}
	if t.request.NamesViewer {
		own.own = &t.request.Request
	}
	b := &store.Fill{From: s.From, To: requested.To, Partial: true, Fetch: t.c.fetcherFor(own)}
	if skip := m.Chunk - s.From%m.Chunk; skip < m.Chunk && t.slice.From < 0 && t.slice.To == t.c.opt.slice() {
		// The suffix reaches further back than the viewer's, so its first chunk is not worth completing.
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
	file := t.c.originFile(t.ctx, t.request, t.demand)
	if err := file.CompleteChecked(t.res, &t.c.buffers, t.idle); err != nil {
		t.failOrServeStale(&proxy.Refusal{Reason: proxy.OriginBad, Err: originbody.CauseOf(t.ctx, err)})
		return
	}
	defer t.res.Body.Close() //nolint:errcheck // read-only
	t.body = t.idle.Wrap(t.res.Body)
	t.handleComplete()
}
