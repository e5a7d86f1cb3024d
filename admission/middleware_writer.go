package admission

import (
	"bytes"
	"hash/maphash"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/manifest"
)

// smallPlaylist is the size in bytes up to which every response is copied. A larger playlist is copied only when
// stream.DeclarationIndex samples it, which bounds the memory and the CPU time of all viewers together.
const smallPlaylist = 64 << 10

// proxiedStreams learns from the manifests that viewers get, which include those from disk and from the splitter.
type proxiedStreams struct {
	*manifest.Index
	declared *stream.DeclarationIndex
	seed     maphash.Seed
	recent   [1024]atomic.Uint64 // see isRepeated
}

func newProxiedStreams(x *manifest.Index) *proxiedStreams {
	declared := stream.NewDeclarationIndex()
	declared.Parser = &x.Parser
	return &proxiedStreams{Index: x, declared: declared, seed: maphash.MakeSeed()}
}

// isRepeated reports whether it has recently been called with the same arguments. Every compressed cache hit that
// misses the fast path would otherwise be decoded.
func (s *proxiedStreams) isRepeated(path string, body []byte) bool {
	sum := maphash.String(s.seed, path) ^ maphash.Bytes(s.seed, body)
	return s.recent[sum%uint64(len(s.recent))].Swap(sum) == sum
}

// declare describes the stream of a manifest that the index has.
func (s *proxiedStreams) declare(path string, text []byte) {
	f := s.Lookup(path)
	s.declared.Add(f.Folder, path, text)
	s.declared.Add(manifest.TrimExt(f.Top), path, text) // its title once the folder has a second stream
}

// sampleHit reads the manifest in a fast-path response, if that has a whole one.
func (s *proxiedStreams) sampleHit(path string, h *proxy.FastResponse) {
	header := proxy.EncodedHeader(h.Header)
	res := &http.Response{StatusCode: header.Status(), Header: header.Decode()}
	for _, b := range h.Body {
		res.ContentLength += int64(len(b))
	}
	if !manifest.IsWhole(res) || res.ContentLength > manifest.MaxSize {
		return
	}
	if text, ok := manifest.Decode(bytes.Join(h.Body, nil), res.Header.Get("Content-Encoding")); ok {
		s.Add(path, text)
		s.declare(path, text)
	}
}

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
	isSample      bool // the body describes its stream to operators, and is parsed even if it is large
	canPace       bool
	cookie        *http.Cookie // cookie to set; may be nil
	twin          *http.Cookie // see twinOf

	wroteHeader bool
	length      int64
	playlistBuf []byte // body so far, while parsePlaylist is true

	pacer    *downloadPacer // nil if the response is not paced
	deadline time.Time      // write deadline set by the next handler; zero if none
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (w *responseWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter. Informational (1xx) responses pass through.
func (w *responseWriter) WriteHeader(code int) {
	if code >= http.StatusOK {
		w.inspectHeader(code)
	}
	w.ResponseWriter.WriteHeader(code)
}

// inspectHeader adds the token cookie to the response header, and decides whether to parse the body as a playlist and
// whether to pace it. Only the first call has an effect.
func (w *responseWriter) inspectHeader(code int) {
	if w.wroteHeader {
		return
	}
	w.wroteHeader = true
	h := w.Header()
	if w.cookie != nil &&
		(code == http.StatusOK || code == http.StatusPartialContent || code == http.StatusNotModified) {
		setCookie(h, w.cookie)
		if w.twin != nil {
			setCookie(h, w.twin)
		}
	}
	if w.parsePlaylist && w.isReadable(code, h) {
		isOwn := proxy.ViewerFrom(w.req.Context()).Route.Exists
		w.isSample = !isOwn && w.middleware.streams.declared.BeginSample(w.path)
		w.parsePlaylist = w.length <= int64(w.limit())
	} else {
		w.parsePlaylist = false
	}
	if w.canPace {
		w.pacer = pacerFor(w.kind, code, h, w.middleware.pace, w.middleware.burst)
	}
}

// isReadable reports whether the body is a whole file that can be decoded, and sets w.length (-1 if unknown).
func (w *responseWriter) isReadable(code int, h http.Header) bool {
	w.length = -1
	if s := h.Get("Content-Length"); s != "" {
		w.length, _ = strconv.ParseInt(s, 10, 64)
	}
	res := &http.Response{StatusCode: code, Header: h}
	return manifest.IsWhole(res) && manifest.CanDecode(h.Get("Content-Encoding"))
}

// limit returns the size of the largest playlist that the response may copy, both as it is sent and decoded.
func (w *responseWriter) limit() int {
	if w.isSample {
		return manifest.MaxSize
	}
	return smallPlaylist
}

// Write implements io.Writer.
func (w *responseWriter) Write(b []byte) (n int, err error) {
	w.inspectHeader(http.StatusOK)
	if w.pacer == nil || len(b) == 0 {
		n, err = w.ResponseWriter.Write(b)
		w.bufferPlaylist(b[:n], err)
		return n, err
	}
	for len(b) > n && err == nil {
		var k int64
		if k, err = w.waitForChunk(int64(len(b) - n)); err == nil {
			var m int
			m, err = w.ResponseWriter.Write(b[n:][:k])
			n += m
		}
	}
	return n, err
}

// bufferPlaylist appends b to the playlist copy. It gives up on a playlist that is too large or fails to send.
func (w *responseWriter) bufferPlaylist(b []byte, err error) {
	if !w.parsePlaylist {
		return
	}
	if err != nil || len(w.playlistBuf)+len(b) > w.limit() {
		w.parsePlaylist, w.playlistBuf = false, nil
		return
	}
	w.playlistBuf = append(w.playlistBuf, b...)
}

// A playlistTee is an io.Writer that appends to the playlist copy of a responseWriter.
type playlistTee responseWriter

// Write implements io.Writer.
func (t *playlistTee) Write(b []byte) (int, error) {
	(*responseWriter)(t).bufferPlaylist(b, nil)
	return len(b), nil
}

// finish runs when the response is complete. If the body was a playlist, finish records which URLs belong to its
// stream.
func (w *responseWriter) finish() {
	w.inspectHeader(http.StatusOK) // as net/http does for a handler that wrote nothing
	isComplete := w.length < 0 || w.length == int64(len(w.playlistBuf))
	if !w.parsePlaylist || !isComplete {
		return
	}
	streams, coding := w.middleware.streams, w.Header().Get("Content-Encoding")
	if manifest.DecodedSize(w.playlistBuf, coding) > int64(w.limit()) {
		return
	}
	if manifest.IsGzip(coding) && !w.isSample && streams.isRepeated(w.path, w.playlistBuf) {
		return
	}
	text, ok := manifest.DecodeUpTo(w.playlistBuf, coding, w.limit())
	if !ok {
		return
	}
	streams.Add(w.path, text)
	if w.isSample {
		streams.declare(w.path, text)
	}
}

func (w *responseWriter) endSample() {
	if w.isSample {
		w.middleware.streams.declared.EndSample()
	}
}

// ReadFrom implements io.ReaderFrom, so that net/http can still use sendfile. Paced files are sent in chunks.
func (w *responseWriter) ReadFrom(src io.Reader) (n int64, err error) {
	w.inspectHeader(http.StatusOK)
	switch {
	case w.parsePlaylist:
		n, err = io.Copy(w.ResponseWriter, io.TeeReader(src, (*playlistTee)(w)))
		w.bufferPlaylist(nil, err)
		return n, err
	case w.pacer == nil:
		return io.Copy(w.ResponseWriter, src)
	}
	if limit, ok := src.(*io.LimitedReader); ok {
		return w.readPaced(limit)
	}
	// The pacer charges for a chunk before it is read, and src, such as a pipe, may end within the chunk.
	return io.Copy(struct{ io.Writer }{w}, src)
}

// readPaced copies limit in paced chunks. It unwraps limit before applying its own, because package net uses sendfile
// only for a file inside a single LimitedReader.
func (w *responseWriter) readPaced(limit *io.LimitedReader) (n int64, err error) {
	for limit.N > 0 {
		k, err := w.waitForChunk(limit.N)
		if err != nil {
			return n, err
		}
		m, err := io.Copy(w.ResponseWriter, &io.LimitedReader{R: limit.R, N: k})
		n += m
		limit.N -= m
		if err != nil || m < k {
			return n, err
		}
	}
	return n, nil
}

// Flush implements http.Flusher.
func (w *responseWriter) Flush() { _ = w.FlushError() } // the next write reports the error

// FlushError flushes the response. http.ResponseController calls it.
func (w *responseWriter) FlushError() error {
	w.inspectHeader(http.StatusOK)
	return w.rc.Flush()
}

// SetWriteDeadline sets the write deadline and records it, so that pacing delays can extend it. http.ResponseController
// calls it.
func (w *responseWriter) SetWriteDeadline(t time.Time) error {
	w.deadline = t
	return w.rc.SetWriteDeadline(t)
}
