package admission

import (
	"errors"
	"net/http"
	"time"

	"weir/proxy"
	"weir/proxy/playlist"
)

// fresh is how new a file may be that is still being written, or a segment of a live
// stream.
const liveFileAge = time.Minute

var errLive = errors.New("it may be live, and the viewer may have recordings only")

// A recorded answer is for viewers who may have recordings only. What may be live is
// refused when its header comes: a body without a length, and a numbered file that is new
// or of unknown age, as segments are.
type vodOnlyWriter struct {
	http.ResponseWriter
	req                  *http.Request
	wroteHeader, refused bool
}

// Unwrap is for http.ResponseController.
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

// end lets a refusal go out whole. Modes take the error that Write gives them for a viewer
// who has left, and panic to break the answer off.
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

// FlushError is for http.ResponseController.
func (a *vodOnlyWriter) FlushError() error {
	if !a.wroteHeader {
		a.WriteHeader(http.StatusOK)
	}
	if a.refused {
		return errLive
	}
	return http.NewResponseController(a.ResponseWriter).Flush()
}
