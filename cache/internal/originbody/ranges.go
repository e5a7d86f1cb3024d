package originbody

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"weir/cache/internal/rules"
	"weir/cache/internal/store"
	"weir/proxy"
	"weir/proxy/protocol/forward"
)

// A RangeReader reads one byte range from a sequence of 206 responses, because an origin may return less than
// was requested (RFC 9110 §15.3.7). It fetches the rest on demand, and must be closed.
type RangeReader struct {
	file File
	body io.ReadCloser // of the latest response; nil before the first
	pos  int64         // offset of the next byte
	end  int64         // exclusive end of body
	to   int64         // exclusive end of the whole range

	origin string // of the latest response
}

// Origin returns OriginOf the latest response that j has requested.
func (j *RangeReader) Origin() string { return j.origin }

// OriginOf returns the address of the origin that has sent res, or "" if it comes from another edge.
func OriginOf(res *http.Response) string {
	if res.Request == nil {
		return ""
	}
	return res.Request.URL.Host
}

// Read implements io.Reader.
func (j *RangeReader) Read(b []byte) (n int, err error) {
	if j.pos >= j.to {
		return 0, io.EOF
	}
	if j.pos >= j.end {
		if err := j.next(); err != nil {
			return 0, err
		}
	}
	here := min(j.end, j.to)
	n, err = j.body.Read(b[:min(int64(len(b)), here-j.pos)])
	j.pos += int64(n)
	if err == io.EOF {
		err = nil
		if j.pos < here {
			err = io.ErrUnexpectedEOF
		}
	}
	return n, err
}

// next requests the rest of the range.
func (j *RangeReader) next() error {
	j.Close()
	f := &j.file
	req, opts := f.NewRequest()
	if hasWeakTagAndStrongDate(f.Header) {
		opts.Version = &proxy.FileVersion{ETag: f.Header.Get("Etag"), LastModified: f.Header.Get("Last-Modified")}
	}
	res, err := f.Send(forward.ResumeRequest(req, j.pos, j.to-1, rules.StrongValidator(f.Header)), opts)
	if err != nil {
		return err
	}
	end, err := f.checkPartial(res, rules.ByteRange{From: j.pos, To: j.to})
	if err != nil {
		res.Body.Close() //nolint:errcheck // the body is not needed
		return err
	}
	j.body, j.end, j.origin = res.Body, end, OriginOf(res)
	return nil
}

// Close implements io.Closer.
func (j *RangeReader) Close() error {
	if j.body == nil {
		return nil
	}
	body := j.body
	j.body = nil
	return body.Close()
}

// A File is one version of a file at the origin, which its validators and size identify.
type File struct {
	Header http.Header
	Size   int64

	NewRequest func() (*http.Request, proxy.FetchOptions) // returns the request for the whole file
	Send       SendFunc
	HasUnkeyed bool // the requests have credentials that are not in the key
}

// A SendFunc sends a request upstream.
type SendFunc func(*http.Request, proxy.FetchOptions) (*http.Response, error)

// CanCombine reports whether the ranges of a file with this header can be told from those of another version. That
// needs a strong validator (RFC 9110 §15.3.7.3), or what Express sends: a weak ETag beside a strong date, on a body
// that is not encoded. If-Range may carry neither of those, so each range must repeat both.
func CanCombine(h http.Header) bool {
	return rules.StrongValidator(h) != "" || hasWeakTagAndStrongDate(h)
}

func hasWeakTagAndStrongDate(h http.Header) bool {
	isWeak := strings.HasPrefix(rules.SingleValue(h, "Etag"), "W/")
	if !isWeak || !rules.IsIdentity(h.Get("Content-Encoding")) {
		return false
	}
	return rules.StrongValidator(http.Header{"Last-Modified": h["Last-Modified"], "Date": h["Date"]}) != ""
}

// Open returns a reader for the range s. It sends a request on the first read.
func (f File) Open(s rules.ByteRange) *RangeReader { return f.Continue(s, nil, s.From) }

// Continue is Open for a range whose bytes before the offset end are already arriving in body.
func (f File) Continue(s rules.ByteRange, body io.ReadCloser, end int64) *RangeReader {
	return &RangeReader{file: f, body: body, pos: s.From, end: end, to: s.To}
}

// maxUnrequestedPartial is the largest unrequested 206 body, in bytes, that a fill buffers. Origins that send such
// responses limit them to 1 or 2 MB.
const maxUnrequestedPartial = 4 << 20

// parseLeadingRange returns the end of a 206 response's range and the object's size. It fails unless the range starts
// at byte 0.
func parseLeadingRange(res *http.Response) (to, size int64, err error) {
	s, size, ok := rules.ParseContentRange(res.Header.Get("Content-Range"))
	if !ok || s.From != 0 || size < s.To {
		return 0, 0, fmt.Errorf("unexpected %s with Content-Range %q", res.Status,
			res.Header.Get("Content-Range"))
	}
	return s.To, size, nil
}

// ConvertTo200 rewrites a 206 response into a 200 response with the given body.
func ConvertTo200(res *http.Response, size int64, body io.ReadCloser) {
	res.Body = body
	res.StatusCode, res.Status, res.ContentLength = http.StatusOK, "200 OK", size
	res.Header.Del("Content-Range")
	res.Header.Set("Content-Length", strconv.FormatInt(size, 10))
	res.Header.Set("Accept-Ranges", "bytes")
}

// Complete turns an unrequested 206 into a 200 whose remainder is fetched as it is read. res gives the version of the
// file. It stays unchanged unless it starts at byte 0.
func (f File) Complete(res *http.Response) {
	to, size, err := parseLeadingRange(res)
	if err != nil {
		return
	}
	f.Header, f.Size = res.Header.Clone(), size
	ConvertTo200(res, size, f.Continue(rules.ByteRange{To: size}, res.Body, to))
}

// CompleteChecked is like Complete, but first buffers the part and checks that the origin serves the next range. If it
// does not, res remains a 206.
func (f File) CompleteChecked(res *http.Response, buffers *Buffers, idle *IdleTimer) error {
	to, size, err := parseLeadingRange(res)
	if err == nil && to > maxUnrequestedPartial {
		err = fmt.Errorf("unexpected partial response with %d of %d bytes", to, size)
	}
	if err != nil {
		return err
	}
	original := res.Body
	first, err := buffers.readAll(idle.Wrap(io.LimitReader(original, to)), -1)
	res.Body = ReadCloser{io.MultiReader(bytes.NewReader(first), original), original}
	f.Header, f.Size = res.Header.Clone(), size
	rest := f.Open(rules.ByteRange{From: to, To: size})
	next := make([]byte, min(1, size-to))
	if err == nil {
		_, err = io.ReadFull(idle.Wrap(rest), next)
	}
	if err != nil || int64(len(first)) < to {
		rest.Close() //nolint:errcheck // read-only
		return cmp.Or(err, io.ErrUnexpectedEOF)
	}
	original.Close() //nolint:errcheck // fully read
	ConvertTo200(res, size, ReadCloser{io.MultiReader(bytes.NewReader(append(first, next...)), rest), rest})
	return nil
}

// A ReadCloser is a body of which some bytes have been read ahead.
type ReadCloser struct {
	io.Reader
	io.Closer
}

// ErrNoSlice means that the origin works, but did not send a requested slice. It may have answered an expired presigned
// URL with 403, for example. The viewer's own request then gets the origin's response.
var ErrNoSlice = errors.New("no slice")

// An OtherVersionError is a [store.ErrChanged] for a response with other validators. The origin may consist of
// replicas, of which another one still has the version.
type OtherVersionError struct {
	Origin string // see OriginOf
}

// Error implements error.
func (e *OtherVersionError) Error() string { return store.ErrChanged.Error() }

// Unwrap returns [store.ErrChanged].
func (e *OtherVersionError) Unwrap() error { return store.ErrChanged }

// checkPartial verifies that res is a 206 of this version that starts at the requested offset. It returns the end of
// its range, which may differ from the requested end.
func (f File) checkPartial(res *http.Response, requested rules.ByteRange) (to int64, err error) {
	mayBeRefusal := res.StatusCode == http.StatusGone || res.StatusCode == http.StatusNotFound
	if mayBeRefusal && f.HasUnkeyed { // as for an expired secure_link of nginx
		return 0, fmt.Errorf("%w: got %s", ErrNoSlice, res.Status)
	}
	switch res.StatusCode {
	case http.StatusPartialContent:
		s, size, ok := rules.ParseContentRange(res.Header.Get("Content-Range"))
		if !ok || s.From != requested.From || s.To <= s.From {
			return 0, fmt.Errorf("%w: requested bytes %d to %d, got Content-Range %q", ErrNoSlice, requested.From,
				requested.To-1, res.Header.Get("Content-Range"))
		}
		if f.hasOtherValidator(res.Header) { // the origin may have ignored If-Range
			return 0, &OtherVersionError{OriginOf(res)}
		}
		if size != f.Size || f.isRecoded(res.Header) {
			return 0, store.ErrChanged
		}
		return s.To, nil
	case http.StatusOK:
		if f.hasOtherValidator(res.Header) {
			return 0, &OtherVersionError{OriginOf(res)}
		}
		return 0, store.ErrChanged
	case http.StatusRequestedRangeNotSatisfiable, http.StatusNotFound, http.StatusGone:
		return 0, store.ErrChanged
	}
	if res.StatusCode < http.StatusInternalServerError {
		return 0, fmt.Errorf("%w: got %s", ErrNoSlice, res.Status)
	}
	return 0, fmt.Errorf("requested a slice, got %s", res.Status)
}

// hasOtherValidator reports whether the validators of a 206 are not those of this version.
func (f File) hasOtherValidator(part http.Header) bool {
	mustRepeat := hasWeakTagAndStrongDate(f.Header)
	return slices.ContainsFunc([]string{"Etag", "Last-Modified"}, func(name string) bool {
		return rules.HeaderDiffers(part, f.Header, name) || (mustRepeat && part.Get(name) == "")
	})
}

// isRecoded reports whether a 206 has a different Content-Encoding from this version. The response to a request with
// If-Range may omit that header (RFC 9110 §15.3.7).
func (f File) isRecoded(part http.Header) bool {
	got, want := part.Get("Content-Encoding"), f.Header.Get("Content-Encoding")
	if got == "" && rules.StrongValidator(f.Header) != "" {
		return false
	}
	return !strings.EqualFold(got, want) && !(rules.IsIdentity(got) && rules.IsIdentity(want))
}
