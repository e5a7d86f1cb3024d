package web

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/httprule"
)

// A nextHandlerWriter is the http.ResponseWriter for the next mode's attempt to serve a file at a stream's URL. A
// success is passed to the client. A response that says there is no such file is buffered, so that the stream can be
// served instead.
type nextHandlerWriter struct {
	http.ResponseWriter
	header        http.Header // used until the response is committed
	state         atomic.Int32
	code          int
	body          []byte // of a buffered response
	isTruncated   bool   // the body exceeded maxBufferedError
	wasPresent    bool   // the file existed before, so a server error is passed on too
	isPost        bool
	isDenialFinal bool // 403 is the origin's verdict on the viewer, rather than a hidden 404
	request       *http.Request

	// hasStream reports whether the splitter should still try a request that the next mode has refused for lack of a
	// viewer slot. A page needs no slot, and the viewer may already hold one for the stream.
	hasStream func() bool
}

// The states of a nextHandlerWriter.
const (
	filePending int32 = iota
	fileFound
	fileAbsent
	fileTimedOut
)

// maxBufferedError limits the buffered body of an error response.
const maxBufferedError = 64 << 10

// tryFile lets the next mode serve a file at the request's URL, and reports whether it did. It skips a file that is
// known to be missing, and cancels a slow attempt if the stream is live. o holds a buffered error response, or is nil.
func (s *Router) tryFile(
	w http.ResponseWriter, r *http.Request, route proxy.Route,
) (o *nextHandlerWriter, served bool) {
	key, isPlaylist := fileKey(r), route.Suffix == PlaylistSuffix
	isLocal := s.cfg.Feeds.IsLocal(r.URL.Path) // a new file shows at once
	isAbsent := !isPlaylist && !isLocal && s.files.isAbsent(key)
	if isAbsent || r.Method == http.MethodOptions && !s.files.present.Contains(key) {
		return nil, false
	}
	attempt := fileRequest(r)
	ctx, cancel := context.WithCancel(attempt.Context())
	o = &nextHandlerWriter{ResponseWriter: w, header: w.Header().Clone(), wasPresent: s.files.present.Contains(key)}
	o.isPost = r.Method == http.MethodPost
	o.isDenialFinal = isPlaylist && !s.cfg.Feeds.IsSource(route.Stream) && !s.AcceptsPublishers(route.Stream)
	o.request = r
	o.hasStream = func() bool { return route.Stream == "" || route.IsPage() || s.IsKnown(route.Stream) }
	checked := make(chan struct{})
	timer := time.AfterFunc(s.FileTimeout, func() {
		defer close(checked)
		defer proxy.Recover(s.cfg.Log, proxy.ScopeHTTP, nil)
		if !o.wasPresent && o.state.Load() == filePending && s.isLive(ctx, r, route) &&
			o.state.CompareAndSwap(filePending, fileTimedOut) {
			cancel()
		}
	})
	defer func() {
		if cancel(); !timer.Stop() {
			<-checked
		}
	}()
	o.serve(s.next, attempt.WithContext(ctx))
	if o.state.Load() == fileFound {
		s.files.present.Add(key, struct{}{})
		return o, true
	}
	if r.Context().Err() != nil && o.code == 0 {
		panic(http.ErrAbortHandler) // the file may exist, so nothing else may be served in its place
	}
	if r.Context().Err() == nil && o.code != http.StatusTooManyRequests {
		s.files.recordError(key, o.code)
	}
	return o, false
}

// maxBufferedBody is how much of a request's body remains for a route after the next mode has read it.
const maxBufferedBody = 128 << 10

// fileRequest returns r as the next mode is to see it. Both can read the body.
func fileRequest(r *http.Request) *http.Request {
	file := *proxy.ViewerFrom(r.Context())
	if !file.Publish && r.Method != http.MethodPost {
		return r
	}
	file.Publish, file.Path = false, r.URL.Path
	attempt := r.WithContext(proxy.WithViewer(r.Context(), &file))
	if r.Method == http.MethodPost && r.ContentLength != 0 {
		start, _ := io.ReadAll(io.LimitReader(r.Body, maxBufferedBody)) // the next read fails too
		attempt.Body = io.NopCloser(io.MultiReader(bytes.NewReader(start), r.Body))
		r.Body = io.NopCloser(bytes.NewReader(start))
	}
	return attempt
}

// serve runs the next mode. It swallows http.ErrAbortHandler unless the response has been committed.
func (w *nextHandlerWriter) serve(next http.Handler, r *http.Request) {
	defer func() {
		if w.state.Load() == fileFound {
			return
		}
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint
			panic(p)
		}
	}()
	next.ServeHTTP(w, r)
	if r.Context().Err() == nil {
		w.WriteHeader(http.StatusOK)
	}
}

// Unwrap supports http.ResponseController.
func (w *nextHandlerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Header implements http.ResponseWriter.
func (w *nextHandlerWriter) Header() http.Header {
	if w.state.Load() == fileFound {
		return w.ResponseWriter.Header()
	}
	return w.header
}

// WriteHeader implements http.ResponseWriter.
func (w *nextHandlerWriter) WriteHeader(code int) {
	if code < http.StatusOK || w.code != 0 {
		return
	}
	w.code = code
	if w.mayBeStream(code) {
		w.state.CompareAndSwap(filePending, fileAbsent)
	} else if w.state.CompareAndSwap(filePending, fileFound) {
		w.commit()
	}
}

// isMissing reports whether a status may mean that there is no such file. A web server may hide that with 403.
func isMissing(code int) bool {
	return search.OfStatus(code) == search.Lacks || code == http.StatusForbidden
}

// mayBeStream reports whether a response leaves the URL to a stream.
func (w *nextHandlerWriter) mayBeStream(code int) bool {
	switch {
	case code == http.StatusForbidden:
		return !w.isDenialFinal
	case isMissing(code):
		return !httprule.IsExpiredLink(w.request, code)
	case code >= http.StatusInternalServerError:
		return !w.wasPresent
	case search.OfStatus(code) == search.Full:
		return !w.wasPresent && w.hasStream()
	}
	return code == http.StatusMethodNotAllowed && w.isPost
}

func (w *nextHandlerWriter) commit() {
	h := w.ResponseWriter.Header()
	clear(h)
	maps.Copy(h, w.header)
	w.ResponseWriter.WriteHeader(w.code)
}

// Write implements io.Writer.
func (w *nextHandlerWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if w.state.Load() == fileFound {
		return w.ResponseWriter.Write(b)
	}
	if w.isTruncated = w.isTruncated || len(w.body)+len(b) > maxBufferedError; !w.isTruncated {
		w.body = append(w.body, b...)
	}
	return len(b), nil
}

// ReadFrom implements io.ReaderFrom, so that files are still sent with sendfile.
func (w *nextHandlerWriter) ReadFrom(src io.Reader) (int64, error) {
	w.WriteHeader(http.StatusOK)
	if w.state.Load() == fileFound {
		return io.Copy(w.ResponseWriter, src)
	}
	return io.Copy(struct{ io.Writer }{w}, src)
}

// Hijack supports http.ResponseController. A protocol upgrade commits the response.
func (w *nextHandlerWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if w.state.CompareAndSwap(filePending, fileFound) {
		w.code = http.StatusSwitchingProtocols
	}
	if w.state.Load() != fileFound {
		return nil, nil, http.ErrNotSupported
	}
	return http.NewResponseController(w.ResponseWriter).Hijack()
}

// FlushError supports http.ResponseController.
func (w *nextHandlerWriter) FlushError() error {
	w.WriteHeader(http.StatusOK)
	if w.state.Load() != fileFound {
		return nil
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// replay sends the next mode's buffered error response to the client. It is called when the URL names neither a file
// nor a stream. It reports false if w is nil or has no complete response.
func (w *nextHandlerWriter) replay() bool {
	if w == nil || w.state.Load() != fileAbsent || w.isTruncated {
		return false
	}
	w.commit()
	w.ResponseWriter.Write(w.body) //nolint:errcheck // the client has left
	return true
}
