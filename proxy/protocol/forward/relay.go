package forward

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/sys/tcp"
)

// minSpliceSize is the smallest rest of a body that is worth moving through a pipe.
const minSpliceSize = 16 << 10

// A responseRelay passes the response to a request without a body or an upgrade on to the viewer. It does what
// httputil.ReverseProxy would, without copying the request and the headers, and can splice the body.
type responseRelay struct {
	w *deadlineWriter

	mu          sync.Mutex // guards w against 1xx responses, which may come from other goroutines
	hasResponse bool

	trace       httptrace.ClientTrace
	headerFlush sync.WaitGroup
}

// IsBuffered reports whether a response body is known to be in memory up to its end, so that reading it needs no
// timeout. A body says so with a method of the same name.
func IsBuffered(body io.Reader) bool {
	b, ok := body.(interface{ IsBuffered() bool })
	return ok && b.IsBuffered()
}

// relay sends out upstream, and writes the response to w.
func (h *Handler) relay(upstream proxy.Fetcher, w *deadlineWriter, out *http.Request) {
	r := &responseRelay{w: w}
	r.trace.Got1xxResponse = r.writeInterim
	*out = *out.WithContext(httptrace.WithClientTrace(out.Context(), &r.trace))
	u := *out.URL // the upstream may change it
	out.URL, out.Body = &u, nil
	res, err := headerFilterTransport{h, upstream}.RoundTrip(out)
	r.mu.Lock()
	r.hasResponse = true
	r.mu.Unlock()
	if err != nil {
		h.handleError(w, out, err)
		return
	}
	defer res.Body.Close() //nolint:errcheck // read-only
	if res.StatusCode == http.StatusSwitchingProtocols {
		h.handleError(w, out, errors.New("status 101 for a request without Upgrade"))
		return
	}
	if origin, ok := res.Body.(io.Writer); ok && IsIcecastSource(out) {
		h.relayIcecastSource(w, out, res, origin)
		return
	}
	announced := r.writeHeader(res)
	_, isReaderFrom := w.ResponseWriter.(io.ReaderFrom)
	if err := r.copyBody(res, isReaderFrom && out.ProtoMajor == 1 && out.TLS == nil); err != nil {
		h.logFailure(out, err)
		panic(http.ErrAbortHandler)
	}
	r.writeTrailer(res.Trailer, announced)
}

// writeInterim writes a 1xx response.
func (r *responseRelay) writeInterim(code int, header textproto.MIMEHeader) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.hasResponse {
		addHeaders(r.w.Header(), http.Header(header))
		r.w.WriteHeader(code)
		clear(r.w.Header()) // net/http keeps them for the next response
	}
	return nil
}

// writeHeader writes the header of res, and returns the number of trailers that it announces.
func (r *responseRelay) writeHeader(res *http.Response) (announced int) {
	addHeaders(r.w.Header(), res.Header)
	if len(res.Trailer) > 0 {
		r.w.Header().Add("Trailer", strings.Join(slices.Collect(maps.Keys(res.Trailer)), ", "))
	}
	r.w.WriteHeader(res.StatusCode)
	return len(res.Trailer)
}

func (r *responseRelay) writeTrailer(trailer http.Header, announced int) {
	prefix := ""
	if len(trailer) != announced {
		prefix = http.TrailerPrefix
	}
	for name, values := range trailer {
		r.w.Header()[prefix+name] = append(r.w.Header()[prefix+name], values...)
	}
}

// addHeaders adds the headers of src to dst. They then share their values.
func addHeaders(dst, src http.Header) {
	for name, values := range src {
		if before := dst[name]; len(before) > 0 {
			values = slices.Concat(before, values)
		}
		dst[name] = values
	}
}

// copyBody writes the body of res, and flushes all but its last bytes. canSplice is true if the viewer is on a plain
// socket.
func (r *responseRelay) copyBody(res *http.Response, canSplice bool) error {
	buf := buffers.Get()
	defer buffers.Put(buf)
	n, err := r.readFirst(res, buf)
	for left := res.ContentLength; ; n, err = res.Body.Read(buf) {
		if r.w.isLastWrite = err == io.EOF; n > 0 {
			if _, err := r.w.Write(buf[:n]); err != nil {
				return err
			}
		}
		if left -= int64(n); err == nil && canSplice && left >= minSpliceSize {
			var spliced int64
			spliced, err = r.splice(res.Body)
			left -= spliced
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// readFirst reads the start of the body. It sends the header at once if the body's length is unknown, and otherwise
// when the read has taken flushInterval.
func (r *responseRelay) readFirst(res *http.Response, buf []byte) (int, error) {
	if res.ContentLength < 0 {
		r.w.FlushError() //nolint:errcheck // the next write reports it
		return res.Body.Read(buf)
	}
	if IsBuffered(res.Body) {
		return res.Body.Read(buf)
	}
	r.headerFlush.Add(1)
	timer := time.AfterFunc(flushInterval, func() {
		defer r.headerFlush.Done()
		r.w.FlushError() //nolint:errcheck // the next write reports it
	})
	defer func() {
		if !timer.Stop() {
			r.headerFlush.Wait()
		}
	}()
	return res.Body.Read(buf)
}

// splice moves body to the viewer through a pipe. It returns no error if the next bytes have to be copied instead.
func (r *responseRelay) splice(body io.Reader) (sent int64, err error) {
	if _, ok := body.(tcp.PipeSource); !ok {
		return 0, nil
	}
	pipe := tcp.GetPipe()
	defer pipe.Release()
	for pipe != nil && err == nil {
		var n int
		if n, err = pipe.Fill(body); err == errors.ErrUnsupported {
			return sent, nil
		}
		if sent += int64(n); n > 0 {
			if err := r.w.writePipe(pipe); err != nil {
				return sent, err
			}
		}
	}
	return sent, err
}
