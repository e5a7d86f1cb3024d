package cache

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"time"

	"weir/cache/rules"
	"weir/cache/store"
)

// A writer takes pieces to a viewer, each within a time.
type bodyWriter struct {
	*viewerRequest
	object  *object
	rc      *http.ResponseController
	growing bool
	err     error
}

// control is made when it is needed first: most answers need none.
func (w *bodyWriter) controller() *http.ResponseController {
	if w.rc == nil {
		w.rc = http.NewResponseController(w.w)
	}
	return w.rc
}

// copy takes all of a reader to the viewer, the first piece of which is there.
func (w *bodyWriter) copy(r *store.Reader, p *store.ReadResult, err error) error {
	for err == nil && p.N > 0 {
		err = w.writeResult(p)
		p.Close()
		*p = store.ReadResult{}
		if err != nil || w.err != nil {
			return cmp.Or(err, w.err)
		}
		// After a wait, the end of a chunked response needs a new deadline too.
		if *p, err = w.next(r); p.N > 0 || r.Waited {
			w.extendDeadline()
		}
	}
	return err
}

// maxWrite is what a viewer has -cache.lag for, in bytes.
const maxWrite = 1 << 20

// piece writes a piece; the time for its first bytes runs already.
func (w *bodyWriter) writeResult(p *store.ReadResult) error {
	if p.File != nil {
		// The header leaves by itself: net/http would else read the file's first bytes to guess a type.
		_ = w.controller().Flush()
	}
	for left := p.N; left > 0; {
		n, err := w.write(p, p.N-left, min(left, maxWrite))
		w.ticket.Sent(int(n))
		if err != nil {
			return err
		}
		if left -= n; left > 0 {
			w.extendDeadline()
		}
	}
	if w.growing {
		_ = w.controller().Flush() // what comes next may take a while
	}
	return nil
}

// write writes n bytes of a piece; of a file it takes those that come next.
func (w *bodyWriter) write(p *store.ReadResult, from, n int64) (int64, error) {
	if p.File != nil {
		n, err := io.CopyN(w.w, p.File, n)
		w.c.metrics.fromDisk.add(n)
		return n, err
	}
	k, err := w.w.Write(p.Bytes[from : from+n])
	if p.Disk {
		w.c.metrics.fromDisk.add(int64(k))
	} else {
		w.c.metrics.fromRAM.add(int64(k))
	}
	return int64(k), err
}

func (w *bodyWriter) writeString(s string) {
	n, err := io.WriteString(w.w, s)
	w.ticket.Sent(n)
	w.err = cmp.Or(w.err, err)
}

// arm gives the viewer -cache.lag to accept the next write. The deadline stays set when the handler returns, because
// net/http then flushes what it has buffered.
func (v *viewerRequest) extendDeadline() { v.setWriteDeadline(time.Now().Add(v.c.opt.Lag)) }

// setWriteDeadline ignores errors: an in-process ResponseWriter (proxy.Fetch) has neither deadlines nor a slow client.
func (v *viewerRequest) setWriteDeadline(t time.Time) {
	if d, ok := v.w.(interface{ SetWriteDeadline(time.Time) error }); ok {
		_ = d.SetWriteDeadline(t)
		return
	}
	_ = http.NewResponseController(v.w).SetWriteDeadline(t)
}

// throughBuffer is what an answer costs that goes past the cache, in bytes.
const bypassBufferSize = 32 << 10

// mayGoUnstored reports whether what a reader could not get is to be had from the origin all the same,
// without being stored.
func canBypass(o *object, err error) bool {
	return o.meta.Load().Sliced && (errors.Is(err, store.ErrNoMemory) || errors.Is(err, store.ErrAbandoned) || errors.Is(err, store.ErrGone))
}

// next returns what comes next of what is stored, after the viewer has got what is not.
func (w *bodyWriter) next(r *store.Reader) (p store.ReadResult, err error) {
	for {
		if p, err = r.Next(w.req.Context()); !canBypass(w.object, err) {
			return p, err
		}
		if err = w.sendUncached(r); err != nil {
			return store.ReadResult{}, err
		}
	}
}

// sendUnstored takes what a reader lacks from the origin to the viewer, up to what is stored again: an
// answer that has begun ends whole though there is no memory for it.
func (w *bodyWriter) sendUncached(r *store.Reader) error {
	ctx, idle := withIdleTimeout(w.req.Context(), w.c.opt.Timeout)
	defer idle.stop()
	from, to := r.Detach()
	body := w.c.newRangeBody(ctx, w.object.meta.Load(), rules.ByteRange{From: from, To: to})
	defer body.Close() //nolint:errcheck // read from only
	b, sent := make([]byte, bypassBufferSize), int64(maxWrite)
	for src := idle.wrap(body); ; {
		n, err := io.ReadAtLeast(src, b, 1)
		if err == io.EOF {
			r.Skip(to)
			return nil
		}
		if err != nil {
			return causeOf(ctx, err)
		}
		if sent += int64(n); sent > maxWrite {
			w.extendDeadline()
			sent = int64(n)
		}
		if err := w.writeResult(&store.ReadResult{Bytes: b[:n], N: int64(n)}); err != nil {
			return err
		}
	}
}
