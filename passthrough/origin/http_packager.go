package origin

import (
	"context"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/httpclient"
	"weir/passthrough/internal/retime"
	"weir/proxy/policy/renumber"
)

// cutTag returns the tag that a renumbered playlist has added to the URL of req. It also returns req without it, unless
// it may be that of an upper tier.
func (t *originTable) cutTag(req *http.Request, path string) (*http.Request, consistency.Tag) {
	query, value := renumber.CutTag(req.URL.RawQuery)
	if value == "" {
		return req, consistency.Tag{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	isNamed := func(o *origin) bool { return renumber.IsTagOf(value, o.name) }
	if !slices.ContainsFunc(t.pools, func(p *pool) bool { return slices.ContainsFunc(p.origins, isNamed) }) {
		return req, consistency.Tag{Value: value}
	}
	out, tag := req.Clone(req.Context()), consistency.Tag{Value: value, Shift: renumber.ShiftOf(value)}
	out.URL.RawQuery = query
	if tag.Shift != 0 { // only a whole, plain segment can be edited
		out.Header.Del("Range")
		out.Header.Del("Accept-Encoding")
	}
	if p := t.pool(httpProtocol, path); p != nil { // a key may have a server of its own
		if i := slices.IndexFunc(p.origins, isNamed); i >= 0 {
			tag.Origin = p.origins[i].name
		}
	}
	return out, tag
}

// homeOf implements [consistency.Config.HomeOf].
func (t *originTable) homeOf(path, key string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pool(httpProtocol, path)
	if p == nil || len(p.origins) == 0 {
		return ""
	}
	all := make([]originCandidate, len(p.origins))
	for i, o := range p.origins {
		all[i] = originCandidate{origin: o, weight: float64(o.Weight)}
	}
	rendezvousAbove(all, key, math.MaxInt32)
	return slices.MinFunc(all, compareRank).name
}

// mayServeSegment reports whether o may be asked, which it may not for a segment of another packager. It requests the
// playlist of o if only that can tell. If that fails, o is asked.
func (rr *retryableRequest) mayServeSegment(ctx context.Context, o *origin) bool {
	ok, playlist := rr.stream.MayServe(o.name)
	if playlist == nil {
		return ok
	}
	ctx, cancel := rr.sideContext(ctx, o)
	defer cancel()
	x, err := rr.getAside(ctx, o, playlist)
	if err != nil {
		return true
	}
	defer x.res.Body.Close()
	text, err := rr.router.readManifest(&x, true, 0)
	return err != nil || rr.stream.Compare(o.name, x.res.Header, text)
}

// sampleClock reads the first timestamp of a packager that a moves the stream to, if that is needed. It reports whether
// it has.
func (rr *retryableRequest) sampleClock(ctx context.Context, a *httpAttempt) bool {
	segment := rr.stream.SegmentToSample(a.forTracker())
	if segment == nil {
		return false
	}
	ctx, cancel := rr.sideContext(ctx, a.o)
	defer cancel()
	x, err := rr.getAside(ctx, a.o, segment)
	if err != nil {
		return false
	}
	defer x.res.Body.Close()
	head, err := io.ReadAll(io.LimitReader(x.res.Body, retime.HeadSize))
	if err != nil || x.res.StatusCode != http.StatusOK {
		return false
	}
	rr.stream.Sample(a.forTracker(), head)
	return true
}

// sideContext limits the time of getAside.
func (rr *retryableRequest) sideContext(ctx context.Context, o *origin) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, o.headerLatency.StreamThreshold(rr.router.opts.Timeout))
}

// getAside requests another file of the stream from o, with the headers of the request. It does not count as one of
// the request's attempts.
func (rr *retryableRequest) getAside(ctx context.Context, o *origin, file *url.URL) (exchange, error) {
	req := rr.req.Clone(ctx)
	req.Method, req.URL = http.MethodGet, file
	req.Header = withoutValidators(req.Header)
	req.Header.Del("Range")
	out := rr.router.originRequest(ctx, req, o)
	return rr.router.follow(exchange{o: o, req: req, out: out, isForEdge: rr.opts.IsForEdge}, httpclient.Limits{})
}

// shiftTimestamps edits the segment in res.
func shiftTimestamps(res *http.Response, method string, by time.Duration) {
	shifted, growth := retime.Shift(res.Body, by)
	res.Body = struct {
		io.Reader
		io.Closer
	}{shifted, res.Body}
	res.Header.Del("Accept-Ranges")
	if method == http.MethodHead { // the length of WebVTT changes
		res.ContentLength = -1
		res.Header.Del("Content-Length")
	}
	if growth != 0 && res.ContentLength >= 0 {
		res.ContentLength += int64(growth)
		res.Header.Set("Content-Length", strconv.FormatInt(res.ContentLength, 10))
	}
}

// notFound stands for the response of an origin that is not asked.
func notFound(req *http.Request) *http.Response {
	return &http.Response{
		StatusCode: http.StatusNotFound, Status: "404 Not Found", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{"Cache-Control": {"no-store"}}, Body: http.NoBody, Request: req,
	}
}
