package cache

import (
	"context"
	"io"
	"net/http"
	"net/netip"

	"weir/cache/internal/originbody"
	"weir/cache/internal/sharing"
	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
	"weir/proxy/outcome"
)

// ReadPart implements store.CacheCallbacks.
func (s *storage) ReadPart(
	ctx context.Context, info store.MetadataProvider, from, to int64, read func(context.Context, io.Reader) error,
) error {
	return s.source.readRange(ctx, sliceRequest{meta: info.(*object).meta.Load(), from: from, to: to}, read)
}

// A sliceRequest is for missing bytes of a cached object.
type sliceRequest struct {
	meta     *objectMetadata
	client   netip.Addr     // of the viewer that needs them, if the origin may check it
	trace    *outcome.Trace // of that viewer's request
	from, to int64
}

// sliceRequest returns the request for missing bytes that this viewer needs. It has the viewer's own unkeyed
// parameters, because those of m may hold a token that has expired, and are lost when m is written to disk.
func (v *viewerRequest) sliceRequest(m *objectMetadata) sliceRequest {
	if m.Key == v.key.ID && m.Query != v.key.Query {
		own := *m
		own.Query = v.key.Query
		m = &own
	}
	return sliceRequest{meta: m, client: sharing.ClientOf(v.req), trace: outcome.TraceOf(v.req.Context())}
}

// sliceFetcher returns a function that fetches the slices of s for this viewer, and may outlive the request. It returns
// nil if they are all cached, and the same for all viewers.
func (v *viewerRequest) sliceFetcher(o *object, m *objectMetadata, s rules.ByteRange) store.SliceFetcher {
	isSameForAll := m.Query == "" && v.key.Query == "" && len(m.Vary) == 0
	if !m.Sliced || isSameForAll && !o.HasGap(s.From, s.To) {
		return nil
	}
	c, own := v.c, v.sliceRequest(m)
	return func(ctx context.Context, from, to int64, read func(context.Context, io.Reader) error) error {
		return c.readRange(ctx, sliceRequest{own.meta, own.client, own.trace, from, to}, read)
	}
}

// readRange implements rangeFetcher with range requests to the origin.
func (c *Cache) readRange(
	ctx context.Context, r sliceRequest, read func(context.Context, io.Reader) error,
) (err error) {
	defer proxy.Recover(c.log, proxy.ScopeFill, func(e error) { err = e })
	ctx, idle := originbody.WithIdleTimeout(ctx, c.opt.Timeout)
	defer idle.Stop()
	body := c.newRangeBody(ctx, r)
	defer body.Close() //nolint:errcheck // read-only
	return originbody.CauseOf(ctx, read(ctx, idle.Wrap(body)))
}

// newRangeBody returns a reader for a range of a cached object. The origin request is sent on the first read.
func (c *Cache) newRangeBody(ctx context.Context, r sliceRequest) *originbody.RangeReader {
	m, a := r.meta, c.newRefetchRequest(r.meta)
	a.Client, a.trace = r.client, r.trace
	file := c.originFile(ctx, a)
	file.Header, file.Size, file.HasUnkeyed = m.Header, m.Size, m.Query != m.keyedQuery()
	return file.Open(rules.ByteRange{From: r.from, To: r.to})
}

// originFile returns the file that a requests, without its version.
func (c *Cache) originFile(ctx context.Context, a *fillRequest) originbody.File {
	newRequest := func() *http.Request { return a.httpRequest(c.withOwner(ctx, a)) }
	return originbody.File{NewRequest: newRequest, Send: c.sendForSlice}
}

func (c *Cache) sendForSlice(req *http.Request) (*http.Response, error) { return c.roundTrip(req, nil) }
