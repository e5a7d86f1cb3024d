package cache

import (
	"context"
	"io"
	"net/http"
	"strings"

	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
)

// ReadPart implements store.CacheCallbacks.
func (s *storage) ReadPart(
	ctx context.Context, info store.MetadataProvider, from, to int64, read func(context.Context, io.Reader) error,
) error {
	return s.source.readRange(ctx, info.(*object).meta.Load(), rules.ByteRange{From: from, To: to}, read)
}

// readRange implements rangeFetcher with range requests to the origin.
func (c *Cache) readRange(
	ctx context.Context, m *objectMetadata, s rules.ByteRange, read func(context.Context, io.Reader) error,
) (err error) {
	defer proxy.Recover(c.log, proxy.ScopeFill, func(e error) { err = e })
	ctx, idle := withIdleTimeout(ctx, c.opt.Timeout)
	defer idle.stop()
	body := c.newRangeBody(ctx, m, s)
	defer body.Close() //nolint:errcheck // read-only
	return causeOf(ctx, read(ctx, idle.wrap(body)))
}

// newRangeBody returns a reader for a range of a cached object. The origin request is sent on the first read.
func (c *Cache) newRangeBody(ctx context.Context, m *objectMetadata, s rules.ByteRange) *chainedRangeReader {
	a := c.newRefetchRequest(m)
	request := func() *http.Request { return a.httpRequest(c.withOwner(ctx, a)) }
	_, keyed, _ := strings.Cut(m.Key, "?")
	return c.newJoinedBody(request, objectVersion{header: m.Header, size: m.Size, hasUnkeyed: m.Query != keyed}, s)
}
