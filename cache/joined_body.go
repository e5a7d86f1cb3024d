package cache

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy/forward"
)

// A joinedBody is the bytes of a span in one body, from an origin that may give less at
// a time than it is asked for (RFC 9110 §15.3.7). The rest is asked for when
// somebody reads on. It must be closed.
type joinedBody struct {
	fetch func(from int64) (body io.ReadCloser, to int64, err error)
	body  io.ReadCloser // of the latest answer; nil before the first
	pos   int64         // of the next byte
	end   int64         // one behind the last byte of body
	to    int64         // one behind the last byte that is wanted
}

// Read implements io.Reader.
func (j *joinedBody) Read(b []byte) (n int, err error) {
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

// next has the origin asked for what is left.
func (j *joinedBody) next() (err error) {
	j.Close()
	j.body, j.end, err = j.fetch(j.pos)
	return err
}

// Close implements io.Closer.
func (j *joinedBody) Close() error {
	if j.body == nil {
		return nil
	}
	body := j.body
	j.body = nil
	return body.Close()
}

// A version is what tells one state of an object from another.
type objectVersion struct {
	header http.Header
	size   int64
}

// join returns a span of a version, of which nothing has been asked for yet; again makes a
// request for the object.
func (c *Cache) newJoinedBody(newRequest func() *http.Request, of objectVersion, s rules.ByteRange) *joinedBody {
	return &joinedBody{pos: s.From, end: s.From, to: s.To, fetch: func(from int64) (io.ReadCloser, int64, error) {
		requested := rules.ByteRange{From: from, To: s.To}
		res, err := c.roundTrip(forward.ResumeRequest(newRequest(), from, s.To-1, rules.StrongValidator(of.header)))
		if err != nil {
			return nil, 0, err
		}
		to, err := of.checkPartial(res, requested)
		if err != nil {
			res.Body.Close() //nolint:errcheck // nothing of it is wanted
			return nil, 0, err
		}
		return res.Body, to, nil
	}}
}

// firstPart is how much of a part that nobody has asked for is read before its answer is
// given to many, in bytes. Origins that do so send a million or two.
const maxUnrequestedPartial = 4 << 20

// begun returns where a part ends that nobody has asked for, and how long the whole is. It is an
// error if the part is not the beginning.
func parseLeadingRange(res *http.Response) (to, size int64, err error) {
	s, size, ok := rules.ParseContentRange(res.Header.Get("Content-Range"))
	if !ok || s.From != 0 || size < s.To {
		return 0, 0, fmt.Errorf("%s was not asked for, with Content-Range %q", res.Status, res.Header.Get("Content-Range"))
	}
	return s.To, size, nil
}

// becomesWhole makes the answer with a part one with all of it, whose bytes are in body.
func convertTo200(res *http.Response, size int64, body io.ReadCloser) {
	res.Body = body
	res.StatusCode, res.Status, res.ContentLength = http.StatusOK, "200 OK", size
	res.Header.Del("Content-Range")
	res.Header.Set("Content-Length", strconv.FormatInt(size, 10))
	res.Header.Set("Accept-Ranges", "bytes")
}

// completed makes a part that nobody has asked for the whole, with status 200: what has
// come is its beginning, and the rest is asked for as it is read. If the origin does not give
// what comes next either, the answer stays what it is. watched bounds how long it is silent.
func (c *Cache) completePartial(res *http.Response, newRequest func() *http.Request, withTimeout func(io.Reader) io.Reader) error {
	to, size, err := parseLeadingRange(res)
	if err == nil && to > maxUnrequestedPartial {
		err = fmt.Errorf("%d bytes of %d were not asked for", to, size)
	}
	if err != nil {
		return err
	}
	original := res.Body
	first, err := c.readAll(withTimeout(io.LimitReader(original, to)))
	res.Body = readCloser{io.MultiReader(bytes.NewReader(first), original), original}
	rest := c.newJoinedBody(newRequest, objectVersion{res.Header.Clone(), size}, rules.ByteRange{From: to, To: size})
	next := make([]byte, min(1, size-to))
	if err == nil {
		_, err = io.ReadFull(withTimeout(rest), next)
	}
	if err != nil || int64(len(first)) < to {
		rest.Close() //nolint:errcheck // read from only
		return cmp.Or(err, io.ErrUnexpectedEOF)
	}
	original.Close() //nolint:errcheck // all of it is here
	convertTo200(res, size, readCloser{io.MultiReader(bytes.NewReader(append(first, next...)), rest), rest})
	return nil
}

type readCloser struct {
	io.Reader
	io.Closer
}

// wholeFor gives one viewer all there is, if they have asked for that and a part has come. It keeps
// nothing of it: the rest is asked for when the viewer has the part.
func (c *Cache) completePrivatePartial(req *http.Request, res *http.Response) {
	if res.StatusCode != http.StatusPartialContent || req.Method != http.MethodGet || req.Header["Range"] != nil {
		return
	}
	to, size, err := parseLeadingRange(res)
	if err != nil {
		return // it is what the origin gives them
	}
	newRequest := func() *http.Request { return req }
	all := c.newJoinedBody(newRequest, objectVersion{res.Header.Clone(), size}, rules.ByteRange{From: 0, To: size})
	all.body, all.end = res.Body, to
	convertTo200(res, size, all)
}

// holds checks that an answer is a part of this version that begins where it should.
// It returns where the part ends: it may be shorter or longer than what was asked for.
func (v objectVersion) checkPartial(res *http.Response, requested rules.ByteRange) (to int64, err error) {
	switch res.StatusCode {
	case http.StatusPartialContent:
		s, size, ok := rules.ParseContentRange(res.Header.Get("Content-Range"))
		if !ok || s.From != requested.From || s.To <= s.From {
			return 0, fmt.Errorf("asked for bytes %d to %d, got Content-Range %q", requested.From, requested.To-1, res.Header.Get("Content-Range"))
		}
		if size != v.size || rules.HeaderDiffers(res.Header, v.header, "Etag") || rules.HeaderDiffers(res.Header, v.header, "Last-Modified") || v.isRecoded(res.Header) {
			return 0, store.ErrChanged // whatever the origin made of If-Range
		}
		return s.To, nil
	case http.StatusOK, http.StatusRequestedRangeNotSatisfiable, http.StatusNotFound, http.StatusGone:
		return 0, store.ErrChanged
	}
	return 0, fmt.Errorf("asked for a slice, got %s", res.Status)
}

// recoded reports whether a part is in another coding. Only where it was asked for by a validator
// it need not say in which (RFC 9110 §15.3.7).
func (v objectVersion) isRecoded(part http.Header) bool {
	info, was := part.Get("Content-Encoding"), v.header.Get("Content-Encoding")
	if info == "" && rules.StrongValidator(v.header) != "" {
		return false
	}
	return !strings.EqualFold(info, was) && !(rules.IsIdentity(info) && rules.IsIdentity(was))
}
