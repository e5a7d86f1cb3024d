package origin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/forward"
)

const (
	// resumeTries is how many origins are asked to go on before the viewer is
	// told. A MiB further on they are forgotten: only an origin that breaks off
	// all the time is to be given up.
	maxResumeAttempts = 3
	resumeProgress    = 1 << 20

	// An origin may keep silent in the middle of a stored file for quietTimes the
	// longest it was before, in this file or others, from leastQuiet to patience, until another is asked
	// to go on; each time that was for silence the least is doubled, lest a body
	// wander about where it is the way to all of them that is at fault. Nothing
	// but trouble makes one pause there; bodies that wait for new media have no
	// length and are left alone.
	minStallTimeout = time.Second
	stallFactor     = 5
	maxStallTimeout = 10 * time.Second

	// clockSkew is how much older than its answer a file must be for its date to
	// be a strong validator (RFC 9110 §8.8.2.2).
	clockSkew = time.Minute
)

// A pin is what a body must still be when another origin goes on with it.
type resumeValidator struct {
	forward.ContentRange
	etag     string // strong
	modified string // where there is no etag
	encoding string
}

// pinned returns the pin of an answer, if a part of it is known to fit another
// answer's part: stored, of known length, and with a strong validator.
func newResumeValidator(req *http.Request, res *http.Response) (resumeValidator, bool) {
	e, ok := forward.BodyRange(res)
	if !ok || e.Size < 0 || req.Method != http.MethodGet || res.ContentLength != e.Len() || len(res.Trailer) > 0 {
		return resumeValidator{}, false
	}
	p := resumeValidator{ContentRange: e, etag: res.Header.Get("Etag"), encoding: res.Header.Get("Content-Encoding")}
	if p.etag != "" {
		return p, strings.HasPrefix(p.etag, `"`)
	}
	p.modified = strongDate(res.Header)
	return p, p.modified != ""
}

// strongDate is Last-Modified if it is strong, else "".
func strongDate(h http.Header) string {
	modified, err1 := http.ParseTime(h.Get("Last-Modified"))
	date, err2 := http.ParseTime(h.Get("Date"))
	if err1 != nil || err2 != nil || date.Sub(modified) < clockSkew {
		return ""
	}
	return h.Get("Last-Modified")
}

// goesOn reports whether an answer is exactly the rest of the pinned one from
// offset next on.
func (v resumeValidator) isContinuation(res *http.Response, next int64) bool {
	e, ok := forward.BodyRange(res)
	return ok && res.StatusCode == http.StatusPartialContent &&
		e == forward.ContentRange{First: next, Last: v.Last, Size: v.Size} &&
		res.ContentLength == e.Len() && len(res.Trailer) == 0 &&
		res.Header.Get("Etag") == v.etag && (v.etag != "" || res.Header.Get("Last-Modified") == v.modified) &&
		res.Header.Get("Content-Encoding") == v.encoding
}

// request asks for the rest; the viewer's own conditions have been met.
func (v resumeValidator) request(req *http.Request, next int64) *http.Request {
	return forward.ResumeRequest(req, next, v.Last, cmp.Or(v.etag, v.modified))
}

// resumable lets the body of an answer go on elsewhere if it can.
func makeResumable(b *Balancer, req *http.Request, o *origin, res *http.Response, q originQuery) {
	if !b.opts.Failover.Has("http") {
		return
	}
	p, ok := newResumeValidator(req, res)
	src, open := res.Body.(*responseBody)
	if !ok || !open { // a playlist has been read already
		return
	}
	r := &resumableBody{fetcher: rangeFetcher{b, req, o, q, p}, next: p.First, retryOffset: p.First}
	_ = r.attach(bodySource{o, src}) // it cannot be closed yet
	res.Body = r
}

// A resumedBody is read as one body and may come from several origins. Close may
// be called while Read waits.
type resumableBody struct {
	fetcher     rangeFetcher
	next        int64 // offset of the byte to come
	retryOffset int64 // where the tries began
	tries       int
	err         error
	pauses      stallEstimate

	mu         sync.Mutex
	src        bodySource
	closed     bool
	stallTimer *time.Timer      // calls look
	reads      int              // so far
	reading    bool             // the last one; next, and what read knows of pauses, stay as they are meanwhile
	searching  bool             // look is at work
	mismatched map[*origin]bool // have another file
	standby    bodySource       // the rest, where the source is silent
}

// A part is what one origin gives of a body; the zero part is none.
type bodySource struct {
	from *origin
	body *responseBody
}

// pauses are the silences in the middle of a body.
type stallEstimate struct {
	longest  time.Duration // the longest that was none too long
	typical  time.Duration // and in other files of this origin
	searches int           // for how many others were asked; guarded by the body's lock
}

// quiet is how long the origin may be silent.
func (p *stallEstimate) timeout() time.Duration {
	return min(max(minStallTimeout<<min(p.searches, 4), stallFactor*max(p.longest, p.typical)), maxStallTimeout)
}

// attach goes on with the body of an origin.
func (r *resumableBody) attach(src bodySource) error {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		src.close()
		return http.ErrBodyReadAfterClose
	}
	r.src, r.pauses.typical = src, time.Duration(src.from.bodyLatency.ns.Load())
	r.mu.Unlock()
	return nil
}

// Read implements io.Reader. It never ends well before the last byte.
func (r *resumableBody) Read(p []byte) (int, error) {
	for r.err == nil {
		n, err := r.read(p)
		r.next += int64(n)
		switch {
		case r.next > r.fetcher.validator.Last:
			r.err = io.EOF
			r.src.from.bodyLatency.observe(r.pauses.longest)
			return n, r.err
		case n > 0 || len(p) == 0:
			return n, nil // an error comes again
		case err != nil:
			r.err = r.resume(err)
		}
	}
	return 0, r.err
}

func (r *resumableBody) read(p []byte) (int, error) {
	began := time.Now()
	r.mu.Lock()
	r.reading = true
	r.reads++
	if r.stallTimer == nil {
		r.stallTimer = time.AfterFunc(r.pauses.timeout(), r.onStall)
	} else {
		r.stallTimer.Reset(r.pauses.timeout())
	}
	r.mu.Unlock()
	n, err := r.src.body.Read(p)
	r.mu.Lock()
	r.reading = false
	r.stallTimer.Stop()
	var unused bodySource
	if n > 0 {
		unused, r.standby = r.standby, bodySource{}
	}
	r.mu.Unlock()
	unused.close()
	if err == nil {
		r.pauses.longest = max(r.pauses.longest, time.Since(began))
	}
	return n, err
}

// close closes the part's body, if there is one.
func (p bodySource) close() {
	if p.body != nil {
		p.body.Close() //nolint:errcheck // nobody reads it
	}
}

// look is called when the origin has been silent for too long. It is left only if
// somebody has the rest: many pause, and nobody else may have the same file.
func (r *resumableBody) onStall() {
	r.mu.Lock()
	if !r.reading || r.searching || r.closed {
		r.mu.Unlock()
		return
	}
	r.pauses.searches++
	r.searching = true
	read, at, looks := r.reads, r.next, r.pauses.searches
	r.mu.Unlock()
	found := r.findStandby(at, looks)
	r.mu.Lock()
	r.searching = false
	stalled, waiting := r.src.body, r.reading && !r.closed
	if found.body != nil && waiting && r.reads == read {
		r.standby = found
		r.mu.Unlock()
		stalled.timeOut()
		return
	}
	if waiting {
		r.stallTimer.Reset(r.pauses.timeout())
	}
	r.mu.Unlock()
	found.close()
}

// seek asks others for the rest from an offset on; each time with more patience.
func (r *resumableBody) findStandby(at int64, looks int) bodySource {
	defer proxy.Recover(r.fetcher.b.log, proxy.ScopeHTTP, nil) // the body stays with its current origin
	for _, o := range r.fetcher.others() {
		if r.isClosed() || r.fetcher.req.Context().Err() != nil {
			break
		}
		if r.mismatched[o] {
			continue
		}
		src, err := r.fetcher.fetch(o, at, headerTimeout{soft: min(o.headerLatency.threshold(maxStallTimeout)<<min(2*looks-2, 8), maxStallTimeout)})
		if err == nil {
			return src
		}
		if errors.Is(err, errVersionMismatch) {
			if r.mismatched == nil {
				r.mismatched = map[*origin]bool{}
			}
			r.mismatched[o] = true
		}
	}
	return bodySource{}
}

// resume finds somebody to go on after the body broke off.
func (r *resumableBody) resume(cause error) error {
	ctx := r.fetcher.req.Context()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.isClosed() {
		return http.ErrBodyReadAfterClose
	}
	if cause == io.EOF { // an end without having come to the end
		cause = io.ErrUnexpectedEOF
	}
	r.fetcher.b.recordFailure(r.src.from, cause)
	r.src.body.Close() //nolint:errcheck // it is broken
	r.mu.Lock()
	found := r.standby
	r.standby = bodySource{}
	r.mu.Unlock()
	if found.body != nil {
		r.logResume(cause)
		return r.attach(found)
	}
	return r.retry(cause)
}

// askAgain goes on with the first origin that has the rest; the error is of all who were asked.
func (r *resumableBody) retry(cause error) error {
	ctx := r.fetcher.req.Context()
	if r.next-r.retryOffset >= resumeProgress {
		r.retryOffset, r.tries = r.next, 0
	}
	errs := []error{fmt.Errorf("origin %s: %w", r.src.from.name, cause)}
	var slow []*origin
	try := func(o *origin, limit time.Duration) (ok bool) {
		src, err := r.fetcher.fetch(o, r.next, headerTimeout{soft: limit})
		if err == nil {
			r.logResume(cause)
			err = r.attach(src)
			return err == nil
		}
		if errors.Is(err, errStalled) {
			slow = append(slow, o)
		}
		errs = append(errs, fmt.Errorf("origin %s: %w", o.name, err))
		return false
	}
	for _, o := range append(r.fetcher.others(), r.src.from) { // which may be back already
		if r.tries++; r.tries > maxResumeAttempts || ctx.Err() != nil || r.isClosed() {
			break
		}
		if try(o, o.headerLatency.threshold(maxStallTimeout)) {
			return nil
		}
	}
	for _, o := range slices.Clone(slow) { // who was only slow is better than nobody
		if ctx.Err() == nil && !r.isClosed() && try(o, maxStallTimeout) {
			return nil
		}
	}
	return truncatedError(ctx, r, errs)
}

func (r *resumableBody) logResume(cause error) {
	r.fetcher.b.log.Debug("body resumed", zap.String("origin", r.src.from.name), zap.Int64("at", r.next), zap.NamedError("cause", cause))
	r.fetcher.b.resumed.Add(1)
}

func truncatedError(ctx context.Context, r *resumableBody, errs []error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("%w: at byte %d of %d: %w", io.ErrUnexpectedEOF, r.next, r.fetcher.validator.Size, errors.Join(errs...))
}

var errVersionMismatch = errors.New("does not have the rest of the same file")

// A remainder is how a body that breaks off is asked for elsewhere.
type rangeFetcher struct {
	b         *Balancer
	req       *http.Request
	first     *origin // that it began with
	query     originQuery
	validator resumeValidator
}

// others are the origins that might go on with it.
func (r *rangeFetcher) others() []*origin { return r.b.otherOrigins(r.query, r.first) }

// of asks an origin for it from an offset on.
func (r *rangeFetcher) fetch(o *origin, at int64, w headerTimeout) (bodySource, error) {
	res, err := r.b.send(o, r.b.originRequest(r.validator.request(r.req, at), o), w)
	if err != nil {
		return bodySource{}, err
	}
	if body, ok := res.Body.(*responseBody); ok && r.validator.isContinuation(res, at) {
		return bodySource{o, body}, nil
	}
	res.Body.Close() //nolint:errcheck // nobody reads it
	return bodySource{}, errVersionMismatch
}

// over reports whether the body was closed: that it breaks off then is nobody's
// fault.
func (r *resumableBody) isClosed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closed
}

// Close implements io.Closer.
func (r *resumableBody) Close() error {
	r.mu.Lock()
	src, found := r.src, r.standby
	r.closed, r.standby = true, bodySource{}
	r.mu.Unlock()
	found.close()
	return src.body.Close()
}
