package admission

import (
	"errors"
	"net/http"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

// liveFileAge is the age below which a numbered media file may be a live segment, or still being written.
const liveFileAge = time.Minute

var errLive = errors.New("content may be live, and the credentials allow only recordings")

// A liveGuardWriter is an http.ResponseWriter that replaces the response with a refusal if the header suggests live
// content that the viewer may not have.
type liveGuardWriter struct {
	http.ResponseWriter
	req                  *http.Request
	wroteHeader, refused bool
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (w *liveGuardWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *liveGuardWriter) WriteHeader(code int) {
	if w.wroteHeader || code < http.StatusOK {
		w.ResponseWriter.WriteHeader(code)
		return
	}
	w.wroteHeader = true
	refusal := w.refusalOf(code)
	if refusal == nil {
		w.ResponseWriter.WriteHeader(code)
		return
	}
	w.refused = true
	clear(w.Header())
	proxy.Refused(refusal).WriteHTTP(w.ResponseWriter)
}

func (w *liveGuardWriter) refusalOf(code int) error {
	v, isEndless := proxy.ViewerFrom(w.req.Context()), w.Header().Get("Content-Length") == ""
	switch {
	case code != http.StatusOK && code != http.StatusPartialContent:
		return nil
	case v.Recorded && (isEndless || w.mayBeLiveSegment()):
		return refuse(proxy.Forbidden, errLive.Error())
	case v.EndlessCheck != nil && isEndless:
		return v.EndlessCheck.CheckStream(w.req.Context(), v)
	}
	return nil
}

// mayBeLiveSegment reports whether the response is a numbered file that is new or has no Last-Modified.
func (w *liveGuardWriter) mayBeLiveSegment() bool {
	written, err := http.ParseTime(w.Header().Get("Last-Modified"))
	return playlist.Of(w.req.URL.Path) == playlist.Numbered && (err != nil || time.Since(written) < liveFileAge)
}

// recoverAbort recovers from http.ErrAbortHandler after the writer has replaced a response with 403, so that the client
// receives the 403. Handlers panic with it because they take the failed Write for a disconnect. recoverAbort must be
// deferred directly.
func (w *liveGuardWriter) recoverAbort() {
	if !w.refused {
		return
	}
	if p := recover(); p != nil && p != http.ErrAbortHandler {
		panic(p)
	}
}

// Write implements io.Writer.
func (w *liveGuardWriter) Write(b []byte) (int, error) {
	if !w.wroteHeader {
		w.WriteHeader(http.StatusOK)
	}
	if w.refused {
		return 0, errLive
	}
	return w.ResponseWriter.Write(b)
}

// FlushError flushes the response. http.ResponseController calls it.
func (w *liveGuardWriter) FlushError() error {
	if !w.wroteHeader {
		w.WriteHeader(http.StatusOK)
	}
	if w.refused {
		return errLive
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}
