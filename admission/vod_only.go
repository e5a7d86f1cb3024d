package admission

import (
	"errors"
	"net/http"
	"time"

	"weir/proxy"
	"weir/proxy/playlist"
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
func (a *vodOnlyWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (a *vodOnlyWriter) WriteHeader(code int) {
	if a.wroteHeader || code < http.StatusOK {
		a.ResponseWriter.WriteHeader(code)
		return
	}
	a.wroteHeader = true
	if a.refused = a.mayBeLive(code); !a.refused {
		a.ResponseWriter.WriteHeader(code)
		return
	}
	clear(a.Header())
	refuse(proxy.Forbidden, errLive.Error()).WriteHTTP(a.ResponseWriter)
}

func (a *vodOnlyWriter) mayBeLive(code int) bool {
	h := a.Header()
	if code != http.StatusOK && code != http.StatusPartialContent {
		return false
	}
	if h.Get("Content-Length") == "" {
		return true
	}
	written, err := http.ParseTime(h.Get("Last-Modified"))
	return playlist.Of(a.req.URL.Path) == playlist.Numbered && (err != nil || time.Since(written) < liveFileAge)
}

// recoverAbort recovers from http.ErrAbortHandler after the writer has replaced a response with 403, so that the client
// receives the 403. Handlers panic with it because they take the failed Write for a disconnect. recoverAbort must be
// deferred directly.
func (a *vodOnlyWriter) recoverAbort() {
	if !a.refused {
		return
	}
	if p := recover(); p != nil && p != http.ErrAbortHandler {
		panic(p)
	}
}

// Write implements io.Writer.
func (a *vodOnlyWriter) Write(b []byte) (int, error) {
	if !a.wroteHeader {
		a.WriteHeader(http.StatusOK)
	}
	if a.refused {
		return 0, errLive
	}
	return a.ResponseWriter.Write(b)
}

// FlushError flushes the response. http.ResponseController calls it.
func (a *vodOnlyWriter) FlushError() error {
	if !a.wroteHeader {
		a.WriteHeader(http.StatusOK)
	}
	if a.refused {
		return errLive
	}
	return http.NewResponseController(a.ResponseWriter).Flush()
}
