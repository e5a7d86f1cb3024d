package admission

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"weir/proxy/playlist"
)

// A responseWriter sets the token cookie on a response, paces its body, or copies it for playlist parsing. It is not
// safe for concurrent use.
type responseWriter struct {
	http.ResponseWriter
	middleware *middleware
	rc         *http.ResponseController // controls the underlying writer
	req        *http.Request
	kind       playlist.Kind
	path       string

	parsePlaylist bool // the body is a playlist to index, if the header allows that
	canPace       bool
	cookie        *http.Cookie // cookie to set; may be nil

	wroteHeader bool
	length      int64
	playlistBuf []byte // body so far, while parsePlaylist is true

	pacer    *downloadPacer // nil if the response is not paced
	deadline time.Time      // write deadline set by the next handler; zero if none
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (a *responseWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// WriteHeader implements http.ResponseWriter. Informational (1xx) responses pass through.
func (a *responseWriter) WriteHeader(code int) {
	if code >= http.StatusOK {
		a.inspectHeader(code)
	}
	a.ResponseWriter.WriteHeader(code)
}

// inspectHeader adds the token cookie to the response header, and decides whether to parse the body as a playlist and
// whether to pace it. Only the first call has an effect.
func (a *responseWriter) inspectHeader(code int) {
	if a.wroteHeader {
		return
	}
	a.wroteHeader = true
	h := a.Header()
	if a.cookie != nil &&
		(code == http.StatusOK || code == http.StatusPartialContent || code == http.StatusNotModified) {
		setCookie(h, a.cookie)
	}
	a.parsePlaylist = a.parsePlaylist && a.isParsable(code, h)
	if a.canPace {
		a.pacer = pacerFor(a.kind, code, h, a.middleware.pace, a.middleware.burst)
	}
}

// isParsable reports whether the body is a complete, uncompressed playlist of acceptable size, and sets a.length (-1 if
// unknown). Some players request playlists with a range that covers the whole file.
func (a *responseWriter) isParsable(code int, h http.Header) bool {
	a.length = -1
	if s := h.Get("Content-Length"); s != "" {
		a.length, _ = strconv.ParseInt(s, 10, 64)
	}
	n := strconv.FormatInt(a.length, 10)
	whole := code == http.StatusOK ||
		code == http.StatusPartialContent &&
			h.Get("Content-Range") == "bytes 0-"+strconv.FormatInt(a.length-1, 10)+"/"+n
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

// bufferPlaylist appends b to the playlist copy. It gives up on a playlist that is too large or fails to send.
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

// A playlistTee is an io.Writer that appends to the playlist copy of a responseWriter.
type playlistTee responseWriter

// Write implements io.Writer.
func (c *playlistTee) Write(b []byte) (int, error) {
	(*responseWriter)(c).bufferPlaylist(b, nil)
	return len(b), nil
}

// finish runs when the response is complete. If the body was a playlist, finish records which URLs belong to its
// stream.
func (a *responseWriter) finish() {
	a.inspectHeader(http.StatusOK) // as net/http does for a handler that wrote nothing
	if a.parsePlaylist && (a.length < 0 || a.length == int64(len(a.playlistBuf))) {
		a.middleware.streams.addPlaylist(a.path, a.playlistBuf)
	}
}

// ReadFrom implements io.ReaderFrom, so that net/http can still use sendfile. Paced files are sent in chunks.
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

// readPaced copies src in paced chunks. It unwraps an io.LimitedReader before applying its own, because package net
// uses sendfile only for a file inside a single LimitedReader.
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
func (a *responseWriter) Flush() { _ = a.FlushError() } // the next write reports the error

// FlushError flushes the response. http.ResponseController calls it.
func (a *responseWriter) FlushError() error {
	a.inspectHeader(http.StatusOK)
	return a.rc.Flush()
}

// SetWriteDeadline sets the write deadline and records it, so that pacing delays can extend it. http.ResponseController
// calls it.
func (a *responseWriter) SetWriteDeadline(t time.Time) error {
	a.deadline = t
	return a.rc.SetWriteDeadline(t)
}
