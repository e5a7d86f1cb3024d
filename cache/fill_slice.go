package cache

import (
	"context"
	"io"
	"net/http"

	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
)

// ReadPart implements store.Home.
func (s *storage) ReadPart(ctx context.Context, is store.ObjectInfo, from, to int64, read func(context.Context, io.Reader) error) error {
	return s.source.readPart(ctx, is.(*object).meta.Load(), rules.ByteRange{From: from, To: to}, read)
}

// readPart implements source: it asks the origin.
func (c *Cache) readPart(ctx context.Context, m *meta, s rules.ByteRange, read func(context.Context, io.Reader) error) (err error) {
	defer proxy.Recover(c.log, proxy.ScopeFill, func(e error) { err = e })
	ctx, silence := limitSilence(ctx, c.opt.Timeout)
	defer silence.stop()
	body := c.part(ctx, m, s)
	defer body.Close() //nolint:errcheck // read from only
	return why(ctx, read(ctx, silence.body(body)))
}

// part returns some of an object's bytes as they come from the origin, which is asked when they are read.
func (c *Cache) part(ctx context.Context, m *meta, s rules.ByteRange) *joinedBody {
	a := c.requestAgain(m)
	request := func() *http.Request { return a.toOrigin(c.throughOwner(ctx, a)) }
	return c.join(request, version{m.Header, m.Size}, s)
}
