package download

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/protocol/forward"
	"weir/proxy/sys/tcp"
)

const (
	// MaxResumeAttempts limits the attempts to resume a body before the viewer gets an error. The count resets after
	// resumeProgress bytes, so that only a download that keeps failing is abandoned.
	MaxResumeAttempts = 3
	resumeProgress    = 1 << 20

	// clockSkew is how much older than Date the Last-Modified time must be to serve as a strong validator (RFC 9110
	// §8.8.2.2).
	clockSkew = time.Minute
)

// A resumeValidator holds the properties that a range response must match to continue an interrupted body.
type resumeValidator struct {
	forward.ContentRange
	etag     string // strong, or without quotes as from Azure Blob Storage
	modified string // Last-Modified; used only if there is no strong ETag
	encoding string
}

// newResumeValidator returns the validator for res. It reports false unless res can be resumed safely, which requires a
// GET, a known length and a strong validator.
func newResumeValidator(req *http.Request, res *http.Response) (resumeValidator, bool) {
	e, ok := forward.BodyRange(res)
	hasKnownLength := ok && e.Size >= 0 && res.ContentLength == e.Len()
	if !hasKnownLength || req.Method != http.MethodGet || len(res.Trailer) > 0 {
		return resumeValidator{}, false
	}
	p := resumeValidator{ContentRange: e, etag: res.Header.Get("Etag"), encoding: res.Header.Get("Content-Encoding")}
	if strings.Contains(p.etag, `"`) || strings.HasPrefix(p.etag, "W/") {
		return p, strings.HasPrefix(p.etag, `"`)
	}
	if age, _ := cachecontrol.FileAge(res.Header); age >= clockSkew {
		p.modified = res.Header.Get("Last-Modified")
	}
	return p, p.modified != ""
}

// isContinuation reports whether res holds exactly the rest of the original body, starting at offset next.
func (v resumeValidator) isContinuation(res *http.Response, next int64) bool {
	e, ok := forward.BodyRange(res)
	rest := forward.ContentRange{First: next, Last: v.Last, Size: v.Size}
	isRest := ok && res.StatusCode == http.StatusPartialContent && e == rest
	isFramedAlike := res.ContentLength == e.Len() && len(res.Trailer) == 0 &&
		res.Header.Get("Content-Encoding") == v.encoding
	isSameVersion := res.Header.Get("Etag") == v.etag &&
		(v.modified == "" || res.Header.Get("Last-Modified") == v.modified)
	return isRest && isFramedAlike && isSameVersion
}

// An Origin is a server that may have the file. Values for the same server must be equal.
type Origin interface {
	Name() string
	// Latency returns the estimates of the time to a response header, and of the pauses within a body.
	Latency() (header, body *httpclient.Latency)
	// Send sends a request for a path of the edge.
	Send(*http.Request, httpclient.Limits) (*http.Response, error)
	// RecordFailure reports that a body has broken off or stalled.
	RecordFailure(error)
}

// MakeResumable wraps the body of res, the response of o, so that it continues on another origin after a failure, if
// that is safe. others returns the origins that might have the same file, best first.
func (t *Tracker) MakeResumable(req *http.Request, res *http.Response, o Origin, others func() []Origin) {
	p, ok := newResumeValidator(req, res)
	src, open := res.Body.(*httpclient.Body)
	if !ok || !open { // a buffered playlist needs no resuming
		return
	}
	r := &resumableBody{tracker: t, req: req, others: others, validator: p, next: p.First, retryOffset: p.First}
	_ = r.attach(originBody{o, src}) // fails only after Close
	res.Body = r
}

// A resumableBody is a response body that switches to another origin with a range request when its origin fails or
// stalls. Close may be called concurrently with Read.
type resumableBody struct {
	tracker     *Tracker
	req         *http.Request
	others      func() []Origin
	validator   resumeValidator
	next        int64 // file offset of the next byte
	retryOffset int64 // file offset at which tries was last reset
	tries       int
	err         error
	pauses      stallTimeoutEstimator

	mu         sync.Mutex
	src        originBody
	closed     bool
	stallTimer *time.Timer // calls onStall
	reads      int         // number of reads started
	reading    bool        // a read is blocked; next and pauses.longest do not change meanwhile
	searching  bool        // a check is in progress
	mismatched []Origin    // origins that have a different version of the file
	standby    originBody  // replacement opened while src is stalled
}

// An originBody is the response body from one origin. The zero value means none.
type originBody struct {
	from Origin
	body *httpclient.Body
}

// A stallTimeoutEstimator derives the stall timeout of a body from the pauses seen so far.
type stallTimeoutEstimator struct {
	longest  time.Duration // longest pause in this body that ended normally
	typical  time.Duration // longest recent pause in other bodies from this origin
	searches int           // stalls so far; guarded by resumableBody.mu
}

// timeout returns how long a read may block before the origin counts as stalled.
func (e *stallTimeoutEstimator) timeout() time.Duration {
	return httpclient.StallTimeout(max(e.longest, e.typical), e.searches)
}

// attach makes r continue reading from src, an origin's response body. If r has been closed, attach closes src and
// fails.
func (r *resumableBody) attach(src originBody) error {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		src.close()
		return http.ErrBodyReadAfterClose
	}
	_, pauses := src.from.Latency()
	r.src, r.pauses.typical = src, pauses.Peak()
	r.mu.Unlock()
	return nil
}

// Read implements [io.Reader]. It returns io.EOF only after the last byte of the range.
func (r *resumableBody) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, r.err
	}
	return r.readWith(func(b *httpclient.Body) (int, error) { return b.Read(p) })
}

// ReadToPipe implements [tcp.PipeSource].
func (r *resumableBody) ReadToPipe(p *tcp.Pipe) (int, error) {
	return r.readWith(func(b *httpclient.Body) (int, error) { return b.ReadToPipe(p) })
}

// readWith calls read on the current origin's body, and on those of other origins while it fails.
func (r *resumableBody) readWith(read func(*httpclient.Body) (int, error)) (int, error) {
	for r.err == nil {
		n, err := r.readWatched(read)
		r.next += int64(n)
		switch {
		case r.next > r.validator.Last:
			r.err = io.EOF
			_, pauses := r.src.from.Latency()
			pauses.Observe(r.pauses.longest)
			return n, r.err
		case n > 0:
			return n, nil // the next read repeats any error
		case err == errors.ErrUnsupported:
			return 0, err
		case err != nil:
			r.err = r.resume(err)
		}
	}
	return 0, r.err
}

// readWatched calls read while the stall timer runs.
func (r *resumableBody) readWatched(read func(*httpclient.Body) (int, error)) (int, error) {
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
	n, err := read(r.src.body)
	r.mu.Lock()
	r.reading = false
	r.stallTimer.Stop()
	var unused originBody
	if n > 0 {
		unused, r.standby = r.standby, originBody{}
	}
	r.mu.Unlock()
	unused.close()
	if err == nil {
		r.pauses.longest = max(r.pauses.longest, time.Since(began))
	}
	return n, err
}

// close closes the response body, if there is one.
func (b originBody) close() {
	if b.body != nil {
		b.body.Close() //nolint:errcheck // the response is discarded
	}
}

// onStall runs when a read has blocked for too long. It requests the rest of the body from other origins, and aborts
// the read only once one of them has responded. Pauses are common, and the other origins may not have the same file.
func (r *resumableBody) onStall() {
	r.mu.Lock()
	if !r.reading || r.searching || r.closed {
		r.mu.Unlock()
		return
	}
	r.pauses.searches++
	r.searching = true
	read, at, searches := r.reads, r.next, r.pauses.searches
	r.mu.Unlock()
	found := r.findStandby(at, searches)
	r.mu.Lock()
	r.searching = false
	stalled, waiting := r.src.body, r.reading && !r.closed
	if found.body != nil && waiting && r.reads == read {
		r.standby = found
		r.mu.Unlock()
		stalled.TimeOut()
		return
	}
	if waiting {
		r.stallTimer.Reset(r.pauses.timeout())
	}
	r.mu.Unlock()
	found.close()
}

// findStandby requests the rest of a stalled response body, from offset at, from each of the other origins in turn. It
// returns the first matching body, or the zero value. searches counts the calls so far; the timeout grows with it.
func (r *resumableBody) findStandby(at int64, searches int) originBody {
	defer proxy.Recover(r.tracker.log, proxy.ScopeHTTP, nil) // the body stays with its current origin
	for _, o := range r.others() {
		if r.isClosed() || r.req.Context().Err() != nil {
			break
		}
		if slices.Contains(r.mismatched, o) {
			continue
		}
		limit := headerTimeout(o) << min(2*searches-2, 8)
		src, err := r.fetch(o, at, httpclient.Limits{Soft: min(limit, httpclient.MaxStallTimeout)})
		if err == nil {
			return src
		}
		if errors.Is(err, errVersionMismatch) {
			r.mismatched = append(r.mismatched, o)
		}
	}
	return originBody{}
}

// resume continues the download from a new origin response after reading the current response has failed with cause.
func (r *resumableBody) resume(cause error) error {
	ctx := r.req.Context()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.isClosed() {
		return http.ErrBodyReadAfterClose
	}
	if cause == io.EOF { // the body ended before its declared length
		cause = io.ErrUnexpectedEOF
	}
	r.src.from.RecordFailure(cause)
	r.src.body.Close() //nolint:errcheck // the body has already failed
	r.mu.Lock()
	found := r.standby
	r.standby = originBody{}
	r.mu.Unlock()
	if found.body != nil {
		r.logResume(cause)
		return r.attach(found)
	}
	return r.retry(cause)
}

// retry requests the rest of the interrupted body from one origin after another, and continues reading from the first
// that has it. If none does, the error lists every failed attempt.
func (r *resumableBody) retry(cause error) error {
	ctx := r.req.Context()
	if r.next-r.retryOffset >= resumeProgress {
		r.retryOffset, r.tries = r.next, 0
	}
	errs := []error{fmt.Errorf("origin %s: %w", r.src.from.Name(), cause)}
	var slow []Origin
	try := func(o Origin, limit time.Duration) (ok bool) {
		src, err := r.fetch(o, r.next, httpclient.Limits{Soft: limit})
		if err == nil {
			r.logResume(cause)
			err = r.attach(src)
			return err == nil
		}
		if errors.Is(err, httpclient.ErrStalled) {
			slow = append(slow, o)
		}
		errs = append(errs, fmt.Errorf("origin %s: %w", o.Name(), err))
		return false
	}
	for _, o := range append(r.others(), r.src.from) { // the failed origin may have recovered
		r.tries++
		if r.tries > MaxResumeAttempts || ctx.Err() != nil || r.isClosed() {
			break
		}
		if try(o, headerTimeout(o)) {
			return nil
		}
	}
	for _, o := range slices.Clone(slow) { // try the slow origins again with the maximum timeout
		if ctx.Err() == nil && !r.isClosed() && try(o, httpclient.MaxStallTimeout) {
			return nil
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("%w: at byte %d of %d: %w", io.ErrUnexpectedEOF, r.next, r.validator.Size, errors.Join(errs...))
}

func (r *resumableBody) logResume(cause error) {
	r.tracker.log.Debug("body resumed", zap.String("origin", r.src.from.Name()), zap.Int64("at", r.next),
		zap.NamedError("cause", cause))
	r.tracker.Resumed.Add(1)
}

var errVersionMismatch = errors.New("cannot resume: the file is missing or differs")

// headerTimeout returns how long o may take to respond to a range request.
func headerTimeout(o Origin) time.Duration {
	header, _ := o.Latency()
	return header.Threshold(httpclient.MaxStallTimeout)
}

// fetch requests the body from o, starting at the given offset. It drops the viewer's preconditions, which have
// already been evaluated.
func (r *resumableBody) fetch(o Origin, at int64, w httpclient.Limits) (originBody, error) {
	v := r.validator
	res, err := o.Send(forward.ResumeRequest(r.req, at, v.Last, cmp.Or(v.modified, v.etag)), w)
	if err != nil {
		return originBody{}, err
	}
	if body, ok := res.Body.(*httpclient.Body); ok && v.isContinuation(res, at) {
		return originBody{o, body}, nil
	}
	res.Body.Close() //nolint:errcheck // the response is discarded
	return originBody{}, errVersionMismatch
}

// isClosed reports whether Close was called. A read error after that is not the origin's fault.
func (r *resumableBody) isClosed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closed
}

// Close implements [io.Closer].
func (r *resumableBody) Close() error {
	r.mu.Lock()
	src, found := r.src, r.standby
	r.closed, r.standby = true, originBody{}
	r.mu.Unlock()
	found.close()
	return src.body.Close()
}
