package front

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"

	"weir/proxy/protocol/forward"
)

// maxHeldBody is the size of the largest body that gets a Content-Length if the handler sets none, as in net/http.
const maxHeldBody = 2048

// inlineBuffers holds the *bufio.Writer of inline responses.
var inlineBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, maxRecordPayload) }}

// An inlineWriter is the ResponseWriter of an inline request, which is an HTTP/1.1 GET or HEAD without a body. It
// frames the response as net/http would, which TestInlineResponsesMatchNetHTTP verifies.
type inlineWriter struct {
	c      *fastPathConn
	isHead bool
	header http.Header
	out    *bufio.Writer // nil while nothing is buffered, so that a slow response holds no buffer

	// Set by WriteHeader, which writes the handler's fields.
	status    int
	length    int64 // from Content-Length, or -1
	coding    string
	trailers  []string // announced names
	needsType bool
	needsDate bool
	closes    bool // the connection ends with the response
	saysClose bool // so does the handler's header

	held      []byte // the start of the body, until commit
	committed bool   // the header is complete
	chunked   bool
	written   int64
	err       error // of the first failed flush, or set by release
}

func newInlineWriter(c *fastPathConn, isHead bool) *inlineWriter {
	if clear(c.header); c.header == nil {
		c.header = http.Header{}
	}
	return &inlineWriter{c: c, isHead: isHead, header: c.header, length: -1}
}

// Header implements [http.ResponseWriter].
func (w *inlineWriter) Header() http.Header { return w.header }

func (w *inlineWriter) buffer() *bufio.Writer {
	if w.out == nil {
		w.out = inlineBuffers.Get().(*bufio.Writer)
		w.out.Reset(w.c.wire)
	}
	return w.out
}

// flush sends what is buffered, and returns the first error of any write.
func (w *inlineWriter) flush() error {
	if w.out != nil {
		w.err = cmp.Or(w.err, w.out.Flush())
		w.out.Reset(nil)
		inlineBuffers.Put(w.out)
		w.out = nil
	}
	return w.err
}

// Header fields that inlineWriter leaves out (RFC 9110 §8.6, §15.4.5), or writes itself.
var (
	omitContent = []string{"Transfer-Encoding", "Content-Length", "Content-Type"}
	omitFraming = omitContent[:2]
	omitCoding  = omitContent[:1]
)

// WriteHeader implements [http.ResponseWriter].
func (w *inlineWriter) WriteHeader(code int) {
	if w.status != 0 || w.c.hijacked {
		return
	}
	if code < 100 || code > 999 {
		panic("invalid status code " + strconv.Itoa(code))
	}
	b := strconv.AppendInt(append(w.buffer().AvailableBuffer(), "HTTP/1.1 "...), int64(code), 10)
	b = append(append(append(b, ' '), cmp.Or(http.StatusText(code), "Unknown")...), "\r\n"...)
	if code < http.StatusOK && code != http.StatusSwitchingProtocols {
		b = forward.AppendFields(b, w.header, omitFraming...)
		w.out.Write(append(b, "\r\n"...)) //nolint:errcheck // flush reports it
		w.flush()                         //nolint:errcheck // the next write reports it
		return
	}
	w.status = code
	w.out.Write(forward.AppendFields(b, w.header, w.inspectHeader()...)) //nolint:errcheck // flush reports it
}

// inspectHeader records what commit needs, because the handler may change the header after WriteHeader. It returns the
// fields to leave out.
func (w *inlineWriter) inspectHeader() (omit []string) {
	first := func(name string) string {
		if values := w.header[name]; len(values) > 0 {
			return values[0]
		}
		return ""
	}
	w.coding, w.saysClose = first("Transfer-Encoding"), first("Connection") == "close"
	if n, err := strconv.ParseUint(first("Content-Length"), 10, 63); err == nil && w.coding != "chunked" {
		w.length = int64(n)
	}
	for _, line := range w.header["Trailer"] {
		for name := range strings.SplitSeq(line, ",") {
			w.trailers = append(w.trailers, http.CanonicalHeaderKey(strings.TrimSpace(name)))
		}
	}
	_, hasType := w.header["Content-Type"]
	_, hasDate := w.header["Date"]
	w.needsType, w.needsDate = !hasType && w.coding == "" && first("Content-Encoding") == "", !hasDate
	switch {
	case w.status == http.StatusNotModified:
		return omitContent
	case !allowsBody(w.status), w.length < 0:
		return omitFraming
	}
	return omitCoding
}

// commit ends the header, and writes the held bytes. next follows them, and isComplete means that nothing else does.
func (w *inlineWriter) commit(next []byte, isComplete bool) {
	if w.WriteHeader(http.StatusOK); w.committed {
		return
	}
	w.committed = true
	b := w.buffer().AvailableBuffer()
	if w.needsDate {
		b = append(time.Now().UTC().AppendFormat(append(b, "Date: "...), http.TimeFormat), "\r\n"...)
	}
	switch {
	case w.length >= 0 || !allowsBody(w.status):
	case isComplete && w.coding == "" && !w.hasTrailer() && (!w.isHead || w.written > 0):
		w.length = w.written
		b = append(strconv.AppendInt(append(b, "Content-Length: "...), w.length, 10), "\r\n"...)
	case w.isHead:
	case w.coding == "identity":
		w.closes = true
	default:
		w.chunked = true
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
	}
	if w.needsType && len(w.held)+len(next) > 0 {
		start := append(w.held, next[:min(len(next), 512)]...)
		b = append(b, "Content-Type: "+http.DetectContentType(start)+"\r\n"...)
	}
	if w.closes = w.closes || w.saysClose || w.c.isClosing(); w.closes && !w.saysClose {
		b = append(b, "Connection: close\r\n"...)
	}
	w.out.Write(append(b, "\r\n"...)) //nolint:errcheck // flush reports it
	w.writeBody(w.held)               //nolint:errcheck // as above
}

// Write implements [http.ResponseWriter].
func (w *inlineWriter) Write(b []byte) (int, error) {
	switch w.WriteHeader(http.StatusOK); {
	case w.c.hijacked:
		return 0, http.ErrHijacked
	case w.err != nil || len(b) == 0:
		return 0, w.err
	case !allowsBody(w.status):
		return 0, http.ErrBodyNotAllowed
	}
	if w.written += int64(len(b)); w.length >= 0 && w.written > w.length {
		return 0, http.ErrContentLength
	}
	if !w.committed && (w.length < 0 || w.needsType) && w.written <= maxHeldBody {
		w.held = append(w.held, b...)
		return len(b), nil
	}
	w.commit(b, false)
	return w.writeBody(b)
}

func (w *inlineWriter) writeBody(b []byte) (int, error) {
	switch {
	case w.isHead:
		return len(b), nil
	case w.chunked:
		return httputil.NewChunkedWriter(w.buffer()).Write(b)
	}
	return w.buffer().Write(b)
}

// ReadFrom implements [io.ReaderFrom], for sendfile and splice.
func (w *inlineWriter) ReadFrom(r io.Reader) (int64, error) {
	w.WriteHeader(http.StatusOK)
	socket, ok := w.c.wire.(io.ReaderFrom)
	if !ok || w.length < 0 || w.isHead || !allowsBody(w.status) || w.needsType && !w.committed || w.c.hijacked {
		return io.Copy(struct{ io.Writer }{w}, r)
	}
	w.c.precedesFile = isFile(r) && w.written < w.length
	err := w.FlushError()
	w.c.precedesFile = false
	if err != nil {
		return 0, err
	}
	n, err := socket.ReadFrom(r)
	w.written += n
	return n, err
}

// Flush implements [http.Flusher].
func (w *inlineWriter) Flush() { _ = w.FlushError() }

// FlushError is for [http.ResponseController].
func (w *inlineWriter) FlushError() error {
	if w.c.hijacked {
		return http.ErrHijacked
	}
	w.commit(nil, false)
	return w.flush()
}

// SetWriteDeadline is for [http.ResponseController].
func (w *inlineWriter) SetWriteDeadline(t time.Time) error { return w.c.SetWriteDeadline(t) }

// Hijack implements [http.Hijacker].
func (w *inlineWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c := w.c
	if c.hijacked {
		return nil, nil, http.ErrHijacked
	}
	if w.status != 0 {
		w.Flush()
	}
	c.watcher.end()
	c.SetDeadline(time.Time{}) //nolint:errcheck // the next read or write reports it
	c.setHijacked()
	early := bytes.NewReader(append(bytes.Clone(c.pipelined), c.watcher.ahead...))
	r := bufio.NewReader(io.MultiReader(early, c.wire))
	r.Peek(min(early.Len(), r.Size())) //nolint:errcheck // callers look at Buffered
	return c.wire, bufio.NewReadWriter(r, bufio.NewWriter(c.wire)), nil
}

// finish completes the response. It returns an error if the connection cannot take another request.
func (w *inlineWriter) finish() error {
	if w.c.hijacked {
		return errConnNotReusable
	}
	if w.commit(nil, true); w.chunked {
		w.buffer().WriteString("0\r\n") //nolint:errcheck // flush reports it
		w.finalTrailer().Write(w.out)   //nolint:errcheck // as above
		w.out.WriteString("\r\n")       //nolint:errcheck // as above
	}
	isTruncated := w.length >= 0 && w.written != w.length && !w.isHead && allowsBody(w.status)
	if w.flush() != nil || w.closes || isTruncated {
		return errConnNotReusable
	}
	return nil
}

// release sends what a handler has written before it panicked. It makes later writes fail, because they would become
// part of the next response.
func (w *inlineWriter) release() {
	if w.committed {
		w.flush() //nolint:errcheck // after finish, nothing is left; otherwise the connection is about to be closed
	}
	w.err = net.ErrClosed
}

func (w *inlineWriter) hasTrailer() bool { return w.trailers != nil || len(w.finalTrailer()) > 0 }

// finalTrailer returns the announced trailer fields, and those with [http.TrailerPrefix].
func (w *inlineWriter) finalTrailer() http.Header {
	trailer := http.Header{}
	for name, values := range w.header {
		if name, ok := strings.CutPrefix(name, http.TrailerPrefix); ok {
			trailer[name] = values
		}
	}
	for _, name := range w.trailers {
		if values := w.header[name]; values != nil && httpguts.ValidTrailerHeader(name) {
			trailer[name] = append(trailer[name], values...)
		}
	}
	return trailer
}
