package cache

import (
	"net/http"
	"strconv"
	"strings"

	"weir/cache/internal/live"
	"weir/cache/internal/rules"
	"weir/cache/internal/store"
)

// A responseBodyPlan describes which bytes of an object a response carries.
type responseBodyPlan struct {
	o            *object
	ranges       []rules.ByteRange // several only with multipart; To is -1 if the end is unknown
	multipart    *rules.MultipartByteRanges
	code         int
	length       int64 // -1 if unknown
	contentRange string
	awaited      int64        // if not 0, the plan holds only once the growing object has this many bytes
	isGzip       bool         // the viewer should get the gzip variant
	gzipped      *store.Chunk // that variant, if it is available; pinned
}

// planBody decides in which form a stored response serves a request: whole, compressed, as ranges, or as the result of
// a precondition. It sets no ranges for the whole object. The fast path and ServeHTTP both use it, and it never blocks.
func (c *Cache) planBody(b *responseBodyPlan, m *objectMetadata, method string, request http.Header) {
	*b = responseBodyPlan{code: m.Status, length: m.Size, contentRange: m.ContentRange}
	if !m.isSuccess() {
		return
	}
	switch rules.EvaluatePreconditions(request, m.Header) {
	case rules.NotModified:
		*b = responseBodyPlan{code: http.StatusNotModified, length: -1}
		return
	case rules.PreconditionFailed:
		*b = responseBodyPlan{code: http.StatusPreconditionFailed}
		return
	}
	if m.Status == http.StatusOK && method == http.MethodGet {
		b.selectRanges(m, request)
	}
	if b.code == m.Status && m.isGzipSize() && c.canGzip(m) {
		b.isGzip = strings.Contains(rules.NormalizeAcceptEncoding(request), "gzip")
	}
}

// isSuccess reports whether the object is a file, or a listed range of one.
func (m *objectMetadata) isSuccess() bool {
	return m.Status == http.StatusOK || m.Status == http.StatusPartialContent
}

// selectRanges applies the Range header. It ignores ranges that depend on an unknown size, as a server may.
func (b *responseBodyPlan) selectRanges(m *objectMetadata, request http.Header) {
	headers := request["Range"]
	if len(headers) != 1 || !rules.IfRangeMatches(request, m.Header) {
		return
	}
	specs, ok := rules.ParseRange(headers[0])
	if !ok {
		return
	}
	switch {
	case m.Size >= 0:
		b.setRanges(specs, m)
	case len(specs) == 1 && specs[0].From >= 0 && specs[0].To >= 0:
		b.setOpenRange(rules.ByteRange(specs[0]))
	}
}

// setOpenRange makes b a 206 response for a range of an object whose size is unknown.
func (b *responseBodyPlan) setOpenRange(s rules.ByteRange) {
	b.code, b.ranges, b.length = http.StatusPartialContent, []rules.ByteRange{s}, s.To-s.From
	b.contentRange = rules.ContentRange(s, -1)
	b.awaited = s.To
	if s.To == live.OpenRangeEnd {
		b.awaited = s.From + 1
		b.ranges[0].To, b.length = -1, -1
	}
}

// setRanges resolves the requested ranges into a 206 or 416 response, or leaves b as the whole object.
func (b *responseBodyPlan) setRanges(specs []rules.RangeSpec, m *objectMetadata) {
	spans, whole := rules.Resolve(specs, m.Size)
	switch {
	case whole:
	case len(spans) == 0:
		*b = responseBodyPlan{
			code: http.StatusRequestedRangeNotSatisfiable, contentRange: "bytes */" + strconv.FormatInt(m.Size, 10),
		}
	case len(spans) == 1:
		b.code, b.ranges, b.length = http.StatusPartialContent, spans, spans[0].To-spans[0].From
		b.contentRange = rules.ContentRange(spans[0], m.Size)
	default:
		b.multipart = rules.NewMultipart(spans, m.Size, m.Header.Get("Content-Type"))
		b.code, b.ranges, b.length = http.StatusPartialContent, spans, b.multipart.Length
	}
}

// setGzipped makes a pinned gzip variant the body, unless it is nil.
func (b *responseBodyPlan) setGzipped(variant *store.Chunk) {
	if variant != nil {
		b.gzipped = variant
		b.length = int64(len(variant.Bytes()))
	}
}

// adjustHeader changes the headers of the stored response that do not hold for this form of it.
func (b *responseBodyPlan) adjustHeader(h http.Header, m *objectMetadata) {
	switch {
	case b.gzipped != nil:
		h["Content-Encoding"] = []string{"gzip"}
		rules.WeakenETag(h)
	case b.multipart != nil:
		h["Content-Type"] = []string{b.multipart.ContentType}
	case b.code == m.Status: // as the origin sent it
	case b.code == http.StatusRequestedRangeNotSatisfiable || b.code == http.StatusPreconditionFailed:
		delete(h, "Content-Type")
		h["Content-Length"] = []string{"0"}
	case b.code == http.StatusNotModified:
		delete(h, "Content-Type")
		delete(h, "Content-Encoding")
	}
}
