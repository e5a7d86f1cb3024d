package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"weir/proxy"

	"go.uber.org/zap"
)

// A resumedBody is read as one body and may come from several origins. Close may
// be called while Read waits.
type resumedBody struct {
	rest   remainder
	next   int64 // offset of the byte to come
	mark   int64 // where the tries began
	tries  int
	err    error
	pauses pauses

	mu     sync.Mutex
	src    part
	closed bool
	watch  *time.Timer      // calls look
	reads  int              // so far
	waits  bool             // the last one; next, and what read knows of pauses, stay as they are meanwhile
	looks  bool             // look is at work
	unlike map[*origin]bool // have another file
	found  part             // the rest, where the source is silent
}

// A part is what one origin gives of a body; the zero part is none.
type part struct {
	from *origin
	body *answerBody
}

// pauses are the silences in the middle of a body.
type pauses struct {
	gap   time.Duration // the longest that was none too long
	usual time.Duration // and in other files of this origin
	moves int           // for how many others were asked; guarded by the body's lock
}

// quiet is how long the origin may be silent.
func (p *pauses) quiet() time.Duration {
	return min(max(leastQuiet<<min(p.moves, 4), quietTimes*max(p.gap, p.usual)), patience)
}

// attach goes on with the body of an origin.
func (r *resumedBody) attach(src part) error {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		src.close()
		return http.ErrBodyReadAfterClose
	}
	r.src, r.pauses.usual = src, time.Duration(src.from.pauses.ns.Load())
	r.mu.Unlock()
	return nil
}

// Read implements io.Reader. It never ends well before the last byte.
func (r *resumedBody) Read(p []byte) (int, error) {
	for r.err == nil {
		n, err := r.read(p)
		r.next += int64(n)
		switch {
		case r.next > r.rest.pin.last:
			r.err = io.EOF
			r.src.from.pauses.note(r.pauses.gap)
			return n, r.err
		case n > 0 || len(p) == 0:
			return n, nil // an error comes again
		case err != nil:
			r.err = r.resume(err)
		}
	}
	return 0, r.err
}

func (r *resumedBody) read(p []byte) (int, error) {
	began := time.Now()
	r.mu.Lock()
	r.waits = true
	r.reads++
	if r.watch == nil {
		r.watch = time.AfterFunc(r.pauses.quiet(), r.look)
	} else {
		r.watch.Reset(r.pauses.quiet())
	}
	r.mu.Unlock()
	n, err := r.src.body.Read(p)
	r.mu.Lock()
	r.waits = false
	r.watch.Stop()
	var unused part
	if n > 0 {
		unused, r.found = r.found, part{}
	}
	r.mu.Unlock()
	unused.close()
	if err == nil {
		r.pauses.gap = max(r.pauses.gap, time.Since(began))
	}
	return n, err
}

// close closes the part's body, if there is one.
func (p part) close() {
	if p.body != nil {
		p.body.Close() //nolint:errcheck // nobody reads it
	}
}

// look is called when the origin has been silent for too long. It is left only if
// somebody has the rest: many pause, and nobody else may have the same file.
func (r *resumedBody) look() {
	r.mu.Lock()
	if !r.waits || r.looks || r.closed {
		r.mu.Unlock()
		return
	}
	r.pauses.moves++
	r.looks = true
	read, at, looks := r.reads, r.next, r.pauses.moves
	r.mu.Unlock()
	found := r.seek(at, looks)
	r.mu.Lock()
	r.looks = false
	stalled, waiting := r.src.body, r.waits && !r.closed
	if found.body != nil && waiting && r.reads == read {
		r.found = found
		r.mu.Unlock()
		stalled.silence()
		return
	}
	if waiting {
		r.watch.Reset(r.pauses.quiet())
	}
	r.mu.Unlock()
	found.close()
}

// seek asks others for the rest from an offset on; each time with more patience.
func (r *resumedBody) seek(at int64, looks int) part {
	defer proxy.Recover(r.rest.b.log, proxy.ScopeHTTP, nil) // the body stays with its current origin
	for _, o := range r.rest.others() {
		if r.over() || r.rest.req.Context().Err() != nil {
			break
		}
		if r.unlike[o] {
			continue
		}
		src, err := r.rest.of(o, at, wait{most: min(o.answers.late(patience)<<min(2*looks-2, 8), patience)})
		if err == nil {
			return src
		}
		if errors.Is(err, errOther) {
			if r.unlike == nil {
				r.unlike = map[*origin]bool{}
			}
			r.unlike[o] = true
		}
	}
	return part{}
}

// resume finds somebody to go on after the body broke off.
func (r *resumedBody) resume(cause error) error {
	ctx := r.rest.req.Context()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.over() {
		return http.ErrBodyReadAfterClose
	}
	if cause == io.EOF { // an end without having come to the end
		cause = io.ErrUnexpectedEOF
	}
	r.rest.b.failed(r.src.from, cause)
	r.src.body.Close() //nolint:errcheck // it is broken
	r.mu.Lock()
	found := r.found
	r.found = part{}
	r.mu.Unlock()
	if found.body != nil {
		r.resumed(cause)
		return r.attach(found)
	}
	return r.askAgain(cause)
}

// askAgain goes on with the first origin that has the rest; the error is of all who were asked.
func (r *resumedBody) askAgain(cause error) error {
	ctx := r.rest.req.Context()
	if r.next-r.mark >= resumeProgress {
		r.mark, r.tries = r.next, 0
	}
	errs := []error{fmt.Errorf("origin %s: %w", r.src.from.name, cause)}
	var slow []*origin
	try := func(o *origin, most time.Duration) (ok bool) {
		src, err := r.rest.of(o, r.next, wait{most: most})
		if err == nil {
			r.resumed(cause)
			err = r.attach(src)
			return err == nil
		}
		if errors.Is(err, errSilent) {
			slow = append(slow, o)
		}
		errs = append(errs, fmt.Errorf("origin %s: %w", o.name, err))
		return false
	}
	for _, o := range append(r.rest.others(), r.src.from) { // which may be back already
		if r.tries++; r.tries > resumeTries || ctx.Err() != nil || r.over() {
			break
		}
		if try(o, o.answers.late(patience)) {
			return nil
		}
	}
	for _, o := range slices.Clone(slow) { // who was only slow is better than nobody
		if ctx.Err() == nil && !r.over() && try(o, patience) {
			return nil
		}
	}
	return brokenOff(ctx, r, errs)
}

func (r *resumedBody) resumed(cause error) {
	r.rest.b.log.Debug("body resumed", zap.String("origin", r.src.from.name), zap.Int64("at", r.next), zap.NamedError("cause", cause))
	r.rest.b.resumed.Add(1)
}

func brokenOff(ctx context.Context, r *resumedBody, errs []error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("%w: at byte %d of %d: %w", io.ErrUnexpectedEOF, r.next, r.rest.pin.total, errors.Join(errs...))
}

var errOther = errors.New("does not have the rest of the same file")

// A remainder is how a body that breaks off is asked for elsewhere.
type remainder struct {
	b     *Balancer
	req   *http.Request
	first *origin // that it began with
	query query
	pin   pin
}

// others are the origins that might go on with it.
func (r *remainder) others() []*origin { return r.b.others(r.query, r.first) }

// of asks an origin for it from an offset on.
func (r *remainder) of(o *origin, at int64, w wait) (part, error) {
	res, err := r.b.ask(o, r.b.outgoing(r.pin.request(r.req, at), o), w)
	if err != nil {
		return part{}, err
	}
	if body, ok := res.Body.(*answerBody); ok && r.pin.goesOn(res, at) {
		return part{o, body}, nil
	}
	res.Body.Close() //nolint:errcheck // nobody reads it
	return part{}, errOther
}

// over reports whether the body was closed: that it breaks off then is nobody's
// fault.
func (r *resumedBody) over() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closed
}

// Close implements io.Closer.
func (r *resumedBody) Close() error {
	r.mu.Lock()
	src, found := r.src, r.found
	r.closed, r.found = true, part{}
	r.mu.Unlock()
	found.close()
	return src.body.Close()
}
