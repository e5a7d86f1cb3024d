package cache

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"time"

	"weir/cache/internal/originbody"
	"weir/cache/internal/store"
)

// A bodyWriter writes an object's body to a viewer, with a deadline for each write.
type bodyWriter struct {
	*viewerRequest
	object  *object
	end     int64 // exclusive, of the range that is being written
	rc      *http.ResponseController
	growing bool
	err     error
}

// controller returns the http.ResponseController. It is created lazily, because most responses need none.
func (w *bodyWriter) controller() *http.ResponseController {
	if w.rc == nil {
		w.rc = http.NewResponseController(w.w)
	}
	return w.rc
}

// copy writes p, the reader's first result, and then the rest of r to the viewer.
func (w *bodyWriter) copy(r *store.Reader, p *store.ReadResult, err error) error {
	for err == nil && p.N > 0 {
		err = w.writeResult(p)
		p.Close()
		*p = store.ReadResult{}
		if err != nil || w.err != nil {
			return cmp.Or(err, w.err)
		}
		// If the reader had to wait, renew the write deadline even at EOF, because the end of a chunked response is
		// still to be written.
		if *p, err = w.next(r); p.N > 0 || r.Waited {
			w.extendDeadline()
		}
	}
	return err
}

// maxWrite is the most bytes that are written under one deadline.
const maxWrite = 1 << 20

// writeResult writes p to the viewer. The caller has set the deadline for its first maxWrite bytes.
func (w *bodyWriter) writeResult(p *store.ReadResult) error {
	for left := p.N; left > 0; {
		n, err := w.write(p, p.N-left, min(left, maxWrite))
		w.sent += n
		w.c.metrics.countSent(w.ticket, n, w.object.TakeFilled(), w.object.meta.Load().Status >= http.StatusBadRequest)
		if err != nil {
			return err
		}
		if left -= n; left > 0 {
			w.extendDeadline()
		}
	}
	if w.growing {
		_ = w.controller().Flush() // the next bytes may be slow to arrive
	}
	return nil
}

// write writes n bytes of p: from the offset from if p is in RAM, or from the current position of its file.
func (w *bodyWriter) write(p *store.ReadResult, from, n int64) (int64, error) {
	if p.File != nil {
		n, err := io.CopyN(w.w, p.File, n)
		w.c.metrics.fromDisk.add(n)
		return n, err
	}
	k, err := w.w.Write(p.Bytes[from : from+n])
	w.addToChecksum(p.Bytes[from:][:k])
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

// extendDeadline gives the viewer -cache.write-timeout to accept the next write. The deadline stays set when the
// handler returns, because net/http then flushes what it has buffered.
func (v *viewerRequest) extendDeadline() { v.setWriteDeadline(time.Now().Add(v.c.opt.WriteTimeout)) }

// setWriteDeadline ignores errors: an in-process ResponseWriter (proxy.Fetch) has neither deadlines nor a slow client.
func (v *viewerRequest) setWriteDeadline(t time.Time) {
	_ = http.NewResponseController(v.w).SetWriteDeadline(t)
}

// bypassBufferSize is the size of the buffer through which a range is copied from the origin without caching.
const bypassBufferSize = 32 << 10

// canBypass reports whether the bytes that a reader failed to get can still be fetched from the origin without storing
// them.
func canBypass(o *object, err error) bool {
	return o.meta.Load().Sliced &&
		(errors.Is(err, store.ErrNoMemory) || errors.Is(err, store.ErrAbandoned) || errors.Is(err, store.ErrGone))
}

// next returns the next cached bytes. If there is no memory to fill a gap before them, it first copies that gap from
// the origin to the viewer. If a slice has had another version, it copies the whole rest of the range.
func (w *bodyWriter) next(r *store.Reader) (store.ReadResult, error) {
	for {
		p, err := w.read(r)
		if err == nil {
			return p, nil
		}
		if canBypass(w.object, err) {
			gap := w.sliceRequest(w.object.meta.Load())
			gap.from, gap.to = r.Detach()
			_, err = w.sendUncached(r, gap, nil)
		}
		mismatch, isOtherVersion := errors.AsType[*originbody.OtherVersionError](err)
		if isOtherVersion && w.object.meta.Load().Sliced {
			err = w.sendRest(r, mismatch)
		}
		if err != nil {
			return store.ReadResult{}, err
		}
	}
}

// sendUncached copies the bytes of gap, which begin at the reader's position, from the origin to the viewer, so that a
// response that has begun can complete without the cache. It advances the reader by the bytes sent. onFound, which may
// be nil, is called with the origin's name before the first of them is written.
func (w *bodyWriter) sendUncached(r *store.Reader, gap sliceRequest, onFound func(string)) (sent int64, err error) {
	ctx, idle := originbody.WithIdleTimeout(w.req.Context(), w.c.opt.Timeout)
	defer idle.Stop()
	body := w.c.newRangeBody(ctx, gap)
	defer body.Close() //nolint:errcheck // read-only
	defer func() { r.Skip(gap.from + sent) }()
	b, sinceDeadline := make([]byte, bypassBufferSize), int64(maxWrite)
	for src := idle.Wrap(body); ; {
		n, err := io.ReadAtLeast(src, b, 1)
		if err == io.EOF {
			return sent, nil
		}
		if err != nil {
			return sent, originbody.CauseOf(ctx, err)
		}
		if sent == 0 && onFound != nil {
			onFound(body.Origin())
		}
		if sinceDeadline += int64(n); sinceDeadline > maxWrite {
			w.extendDeadline()
			sinceDeadline = int64(n)
		}
		if err := w.writeResult(&store.ReadResult{Bytes: b[:n], N: int64(n)}); err != nil {
			return sent, err
		}
		sent += int64(n)
	}
}
