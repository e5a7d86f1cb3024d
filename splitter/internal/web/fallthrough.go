package web

import (
	"bufio"
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"weir/proxy"
)

// A nextAnswer is an answer of the next rung that counts only if there is something: else it is held back.
type fileResponse struct {
	http.ResponseWriter
	header      http.Header // until it counts
	state       atomic.Int32
	code        int
	body        []byte // of what is held back
	isTruncated bool   // there was more of it
	wasPresent  bool   // the next rung has had it: its errors count, too

	// hasStream reports whether the splitter may serve a viewer that the next mode has refused for lack of a slot:
	// pages need none, and the viewer may hold one for the stream.
	hasStream func() bool
}

// States of a nextAnswer.
const (
	filePending int32 = iota
	fileFound
	fileAbsent
	fileTimedOut
)

// maxHeld is how much of an error page is held back.
const maxBufferedError = 64 << 10

// offer has the next rung answer, unless it is known to have nothing, or takes long and there is a feed. It
// reports whether that was the answer; if not, o has what it was.
func (s *Router) tryFile(w http.ResponseWriter, r *http.Request, route proxy.Route) (o *fileResponse, served bool) {
	key := r.Host + r.URL.EscapedPath()
	if s.files.isAbsent(key) {
		return nil, false
	}
	ctx, cancel := context.WithCancel(r.Context())
	o = &fileResponse{ResponseWriter: w, header: w.Header().Clone(), wasPresent: s.files.present.Contains(key)}
	o.hasStream = func() bool { return route.Stream == "" || route.IsPage() || s.IsKnown(route.Stream) }
	if o.header == nil {
		o.header = http.Header{}
	}
	checked := make(chan struct{})
	timer := time.AfterFunc(s.FileTimeout, func() {
		defer close(checked)
		defer proxy.Recover(s.cfg.Log, proxy.ScopeHTTP, nil)
		if !o.wasPresent && o.state.Load() == filePending && s.isLive(ctx, r.URL.Path, route) && o.state.CompareAndSwap(filePending, fileTimedOut) {
			cancel()
		}
	})
	defer func() {
		if cancel(); !timer.Stop() {
			<-checked
		}
	}()
	o.serve(s.cfg.Next, r.WithContext(ctx))
	if o.state.Load() == fileFound {
		s.files.present.Add(key, struct{}{})
		return o, true
	}
	if r.Context().Err() == nil && o.code != http.StatusTooManyRequests {
		s.files.recordError(key, o.code)
	}
	return o, false
}

// ask lets a panic pass, by which handlers break off, if it is about an answer that counts.
func (o *fileResponse) serve(next http.Handler, r *http.Request) {
	defer func() {
		if o.state.Load() == fileFound {
			return
		}
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint // as net/http compares it
			panic(p)
		}
	}()
	next.ServeHTTP(o, r)
	o.WriteHeader(http.StatusOK)
}

// Unwrap is for http.ResponseController.
func (o *fileResponse) Unwrap() http.ResponseWriter { return o.ResponseWriter }

// Header implements http.ResponseWriter.
func (o *fileResponse) Header() http.Header {
	if o.state.Load() == fileFound {
		return o.ResponseWriter.Header()
	}
	return o.header
}

// WriteHeader implements http.ResponseWriter.
func (o *fileResponse) WriteHeader(code int) {
	if code < http.StatusOK || o.code != 0 {
		return
	}
	o.code = code
	isMissing := code == http.StatusNotFound || code == http.StatusGone || code == http.StatusForbidden || code >= http.StatusInternalServerError && !o.wasPresent
	if isMissing || code == http.StatusTooManyRequests && !o.wasPresent && o.hasStream() {
		o.state.CompareAndSwap(filePending, fileAbsent)
	} else if o.state.CompareAndSwap(filePending, fileFound) {
		o.commit()
	}
}

func (o *fileResponse) commit() {
	h := o.ResponseWriter.Header()
	clear(h)
	maps.Copy(h, o.header)
	o.ResponseWriter.WriteHeader(o.code)
}

// Write implements io.Writer.
func (o *fileResponse) Write(b []byte) (int, error) {
	o.WriteHeader(http.StatusOK)
	if o.state.Load() == fileFound {
		return o.ResponseWriter.Write(b)
	}
	if o.isTruncated = o.isTruncated || len(o.body)+len(b) > maxBufferedError; !o.isTruncated {
		o.body = append(o.body, b...)
	}
	return len(b), nil
}

// ReadFrom implements io.ReaderFrom, so that files still go from disk to socket without a copy.
func (o *fileResponse) ReadFrom(src io.Reader) (int64, error) {
	o.WriteHeader(http.StatusOK)
	if o.state.Load() == fileFound {
		return io.Copy(o.ResponseWriter, src)
	}
	return io.Copy(struct{ io.Writer }{o}, src)
}

// Hijack is for http.ResponseController: an upgrade counts.
func (o *fileResponse) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !o.state.CompareAndSwap(filePending, fileFound) {
		return nil, nil, http.ErrNotSupported
	}
	o.code = http.StatusSwitchingProtocols
	return http.NewResponseController(o.ResponseWriter).Hijack()
}

// FlushError is for http.ResponseController.
func (o *fileResponse) FlushError() error {
	o.WriteHeader(http.StatusOK)
	if o.state.Load() != fileFound {
		return nil
	}
	return http.NewResponseController(o.ResponseWriter).Flush()
}

// replay gives what was held back after all. It is false where there is no whole answer.
func (o *fileResponse) replay() bool {
	if o == nil || o.state.Load() != fileAbsent || o.isTruncated {
		return false
	}
	o.commit()
	o.ResponseWriter.Write(o.body) //nolint:errcheck // the viewer has gone
	return true
}
