package admission

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"weir/proxy/playlist"
)

// An answer is what the ladder writes to where the gate has something to do with
// it. Like all of its kind it is used by one goroutine at a time. What it does
// not have itself, http.ResponseController finds below it.
type responseWriter struct {
	http.ResponseWriter
	middleware *middleware
	rc         *http.ResponseController // below
	req        *http.Request            // its context ends with it
	kind       playlist.Kind
	path       string

	parsePlaylist bool         // from this playlist, if the header allows it
	canPace       bool         // the same
	cookie        *http.Cookie // to be set; nil for none

	wroteHeader bool // the final header is there
	length      int64
	playlistBuf []byte // of the playlist, while learns

	pacer    *pacer    // nil for full speed
	deadline time.Time // of writes, set by the ladder; zero for none
}

// Unwrap is for http.ResponseController.
func (a *responseWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// WriteHeader implements http.ResponseWriter. 1xx pass.
func (a *responseWriter) WriteHeader(code int) {
	if code >= http.StatusOK {
		a.inspectHeader(code)
	}
	a.ResponseWriter.WriteHeader(code)
}

// begin looks at the header and completes it, once.
func (a *responseWriter) inspectHeader(code int) {
	if a.wroteHeader {
		return
	}
	a.wroteHeader = true
	h := a.Header()
	if a.cookie != nil && (code == http.StatusOK || code == http.StatusPartialContent || code == http.StatusNotModified) {
		setCookie(h, a.cookie)
	}
	a.parsePlaylist = a.parsePlaylist && a.isParsable(code, h)
	if a.canPace {
		a.pacer = pacerFor(a.kind, code, h, a.middleware.pace, a.middleware.burst)
	}
}

// readable reports whether a body can be learned from, and notes how long it is
// to be: -1 if that is not said. Some players ask for playlists, too, by a range
// that is all of them.
func (a *responseWriter) isParsable(code int, h http.Header) bool {
	a.length = -1
	if s := h.Get("Content-Length"); s != "" {
		a.length, _ = strconv.ParseInt(s, 10, 64)
	}
	n := strconv.FormatInt(a.length, 10)
	whole := code == http.StatusOK ||
		code == http.StatusPartialContent && h.Get("Content-Range") == "bytes 0-"+strconv.FormatInt(a.length-1, 10)+"/"+n
	coding := h.Get("Content-Encoding")
	return whole && a.length <= maxPlaylist && (coding == "" || strings.EqualFold(coding, "identity"))
}

// Write implements io.Writer.
func (a *responseWriter) Write(b []byte) (n int, err error) {
	a.inspectHeader(http.StatusOK)
	if a.pacer == nil || len(b) == 0 {
		n, err = a.ResponseWriter.Write(b)
		a.bufferPlaylist(b[:n], err)
		return n, err
	}
	for len(b) > n && err == nil {
		var k int64
		if k, err = a.waitForChunk(int64(len(b) - n)); err == nil {
			var m int
			m, err = a.ResponseWriter.Write(b[n:][:k])
			n += m
		}
	}
	return n, err
}

// copy keeps a playlist; one that is too long or breaks off is not learned from.
func (a *responseWriter) bufferPlaylist(b []byte, err error) {
	if !a.parsePlaylist {
		return
	}
	if err != nil || len(a.playlistBuf)+len(b) > maxPlaylist {
		a.parsePlaylist, a.playlistBuf = false, nil
		return
	}
	a.playlistBuf = append(a.playlistBuf, b...)
}

// A copier is where a body that is read goes, too.
type playlistTee responseWriter

// Write implements io.Writer.
func (c *playlistTee) Write(b []byte) (int, error) {
	(*responseWriter)(c).bufferPlaylist(b, nil)
	return len(b), nil
}

// end is called when the answer is complete.
func (a *responseWriter) finish() {
	a.inspectHeader(http.StatusOK) // as net/http does for a handler that said nothing
	if a.parsePlaylist && (a.length < 0 || a.length == int64(len(a.playlistBuf))) {
		a.middleware.streams.addPlaylist(a.path, a.playlistBuf)
	}
}

// ReadFrom implements io.ReaderFrom, so that files still go from disk to socket
// without a copy (net/http's own ReadFrom); paced ones in pieces.
func (a *responseWriter) ReadFrom(src io.Reader) (n int64, err error) {
	a.inspectHeader(http.StatusOK)
	switch {
	case a.parsePlaylist:
		n, err = io.Copy(a.ResponseWriter, io.TeeReader(src, (*playlistTee)(a)))
		a.bufferPlaylist(nil, err)
		return n, err
	case a.pacer == nil:
		return io.Copy(a.ResponseWriter, src)
	}
	return a.readPaced(src)
}

// readPieces takes a limit on src apart and puts its own in the place: net looks
// for a file below one limit, not below two.
func (a *responseWriter) readPaced(src io.Reader) (n int64, err error) {
	limit, ok := src.(*io.LimitedReader)
	if !ok {
		limit = &io.LimitedReader{R: src, N: 1<<63 - 1}
	}
	for limit.N > 0 {
		k, err := a.waitForChunk(limit.N)
		if err != nil {
			return n, err
		}
		m, err := io.Copy(a.ResponseWriter, &io.LimitedReader{R: limit.R, N: k})
		n += m
		limit.N -= m
		if err != nil || m < k {
			return n, err
		}
	}
	return n, nil
}

// Flush implements http.Flusher.
func (a *responseWriter) Flush() { _ = a.FlushError() } // what went wrong is said by the next write

// FlushError is for http.ResponseController.
func (a *responseWriter) FlushError() error {
	a.inspectHeader(http.StatusOK)
	return a.rc.Flush()
}

// SetWriteDeadline is for http.ResponseController: time that pacing takes is not
// the viewer's.
func (a *responseWriter) SetWriteDeadline(t time.Time) error {
	a.deadline = t
	return a.rc.SetWriteDeadline(t)
}
