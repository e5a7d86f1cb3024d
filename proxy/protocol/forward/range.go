package forward

import (
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
)

// A ContentRange is the value of a Content-Range header (RFC 9110 §14.4).
type ContentRange struct {
	First, Last int64 // inclusive; 0 and -1 for the "*" of a 416 response
	Size        int64 // of the complete representation; -1 if unknown
}

// Len returns the number of bytes in the range.
func (r ContentRange) Len() int64 { return r.Last - r.First + 1 }

// ParseContentRange parses "bytes 0-99/1000", "bytes 0-99/*" or "bytes */1000".
func ParseContentRange(s string) (r ContentRange, ok bool) {
	unit, s, _ := strings.Cut(s, " ")
	span, size, _ := strings.Cut(s, "/")
	first, last, _ := strings.Cut(span, "-")
	ok = strings.EqualFold(unit, "bytes")
	number := func(digits string) int64 {
		n, err := strconv.ParseUint(digits, 10, 63)
		ok = ok && err == nil
		return int64(n)
	}
	switch {
	case span == "*":
		r = ContentRange{0, -1, number(size)}
	case size == "*":
		r = ContentRange{number(first), number(last), -1}
		ok = ok && r.First <= r.Last && r.Last < math.MaxInt64
	default:
		r = ContentRange{number(first), number(last), number(size)}
		ok = ok && r.First <= r.Last && r.Last < r.Size
	}
	return r, ok
}

// BodyRange returns the byte range that the body of a 200 or 206 response covers. ok is false if the body is empty, or
// if the headers do not give its range.
func BodyRange(res *http.Response) (r ContentRange, ok bool) {
	switch res.StatusCode {
	case http.StatusOK:
		r, ok = ContentRange{0, res.ContentLength - 1, res.ContentLength}, true
	case http.StatusPartialContent:
		r, ok = ParseContentRange(res.Header.Get("Content-Range"))
	}
	return r, ok && r.Len() > 0
}

// ResumeRequest returns a copy of req that requests bytes first to last of a response that has already begun. It drops
// the preconditions, which that response has met. A non-empty validator is sent as If-Range (RFC 9110 §13.1.5).
func ResumeRequest(req *http.Request, first, last int64, validator string) *http.Request {
	out := req.Clone(req.Context())
	for _, name := range []string{"If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since"} {
		out.Header.Del(name)
	}
	out.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", first, last))
	if validator != "" {
		out.Header.Set("If-Range", validator)
	}
	out.Body, out.ContentLength, out.TransferEncoding = nil, 0, nil
	return out
}
