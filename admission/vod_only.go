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

// A vodOnlyWriter is an http.ResponseWriter for viewers that may only play recordings. It replaces the response with
// 403 if the header suggests live content: no Content-Length, or a numbered file that is new or has no Last-Modified.
type vodOnlyWriter struct {
	http.ResponseWriter
	req                  *http.Request
	wroteHeader, refused bool
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (w *vodOnlyWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *vodOnlyWriter) WriteHeader(code int) {
	if w.wroteHeader || code < http.StatusOK {
		w.ResponseWriter.WriteHeader(code)
		return
	}
	w.wroteHeader = true
	if w.refused = w.mayBeLive(code); !w.refused {
		w.ResponseWriter.WriteHeader(code)
		return
	}
	clear(w.Header())
	refuse(proxy.Forbidden, errLive.Error()).WriteHTTP(w.ResponseWriter)
}

func (w *vodOnlyWriter) mayBeLive(code int) bool {
	h := w.Header()
	if code != http.StatusOK && code != http.StatusPartialContent {
		return false
	}
	if h.Get("Content-Length") == "" {
		return true
	}
	written, err := http.ParseTime(h.Get("Last-Modified"))
	return playlist.Of(w.req.URL.Path) == playlist.Numbered && (err != nil || time.Since(written) < liveFileAge)
}

// recoverAbort recovers from http.ErrAbortHandler after the writer has replaced a response with 403, so that the client
// receives the 403. Handlers panic with it because they take the failed Write for a disconnect. recoverAbort must be
// deferred directly.
func (w *vodOnlyWriter) recoverAbort() {
	if !w.refused {
		return
	}
	if p := recover(); p != nil && p != http.ErrAbortHandler {
		panic(p)
	}
}

// Write implements io.Writer.
func (w *vodOnlyWriter) Write(b []byte) (int, error) {
	if !w.wroteHeader {
		w.WriteHeader(http.StatusOK)
	}
	if w.refused {
		return 0, errLive
	}
	return w.ResponseWriter.Write(b)
}

// FlushError flushes the response. http.ResponseController calls it.
func (w *vodOnlyWriter) FlushError() error {
	if !w.wroteHeader {
		w.WriteHeader(http.StatusOK)
	}
	if w.refused {
		return errLive
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}
