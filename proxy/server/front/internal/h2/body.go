package h2

import (
	"cmp"
	"io"
	"net/http"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// minChunkSize is the smallest buffer for a request body. Tiny frames share one.
const minChunkSize = 2 << 10

// A receiveWindow is the flow-control window for the uploads of a stream or a connection.
type receiveWindow struct {
	left  int // as the client knows it
	freed int // bytes that are not yet back in left
}

// take reports whether the client was allowed to send n bytes.
func (w *receiveWindow) take(n int) bool {
	w.left -= n
	return w.left >= 0
}

// free notes that n bytes have been consumed, and returns the increment of a WINDOW_UPDATE, or 0 if that can wait.
func (w *receiveWindow) free(n int) (increment uint32) {
	w.freed += n
	if w.freed < maxFrameSize && w.freed <= w.left {
		return 0
	}
	increment = uint32(w.freed)
	w.left += w.freed
	w.freed = 0
	return increment
}

// freeUpload returns n bytes to the connection's window.
func (c *conn) freeUpload(n int) {
	if increment := c.uploadWindow.free(n); increment > 0 {
		c.queueNumbers(http2.FrameWindowUpdate, 0, increment)
	}
}

// A body is the body of a request. Its unexported methods need c.mu held.
type body struct {
	s      *Stream
	length int64 // from Content-Length, or -1

	// These belong to the goroutine that calls Read.
	needsContinue bool
	declared      http.Header // the Trailer of the http.Request

	// These are guarded by c.mu.
	chunks     [][]byte // unread
	received   int64
	window     receiveWindow
	trailer    []hpack.HeaderField
	deadline   time.Time
	isComplete bool // the client has ended the stream
	isClosed   bool // by the handler
}

func newBody(s *Stream) *body {
	return &body{s: s, length: s.Request.length, window: receiveWindow{left: streamUploadWindow}}
}

// receive adds a frame that has been taken from the connection's window.
func (b *body) receive(f *http2.DataFrame) error {
	data, size := f.Data(), int(f.Length)
	if !b.window.take(size) {
		b.s.c.freeUpload(size)
		return streamError(f.StreamID, http2.ErrCodeFlowControl)
	}
	b.received += int64(len(data))
	if b.isClosed {
		data = nil
	}
	b.store(data)
	b.free(size - len(data))
	return b.advance(f.StreamEnded())
}

func (b *body) store(data []byte) {
	if len(b.chunks) > 0 {
		last := &b.chunks[len(b.chunks)-1]
		n := min(len(data), cap(*last)-len(*last))
		*last = append(*last, data[:n]...)
		data = data[n:]
	}
	if len(data) > 0 {
		b.chunks = append(b.chunks, append(make([]byte, 0, max(len(data), minChunkSize)), data...))
	}
}

func (b *body) receiveTrailer(f *http2.MetaHeadersFrame) error {
	if !f.StreamEnded() || f.Truncated || len(f.PseudoFields()) > 0 {
		return streamError(f.StreamID, http2.ErrCodeProtocol)
	}
	for _, field := range f.Fields {
		if !httpguts.ValidTrailerHeader(field.Name) || isConnectionField(field.Name) {
			return streamError(f.StreamID, http2.ErrCodeProtocol)
		}
	}
	b.trailer = f.Fields
	return b.advance(true)
}

// advance checks the length after a frame, and wakes the handler.
func (b *body) advance(isLast bool) error {
	isShort := isLast && b.received < b.length
	isLong := b.length >= 0 && b.received > b.length
	if isLong || (isShort && !b.s.hasSentHeader) { // curl ends an upload when it sees a refusal, and reads the rest
		return streamError(b.s.id, http2.ErrCodeProtocol)
	}
	b.isComplete = isLast
	b.s.changed.Broadcast()
	return nil
}

// free returns n bytes to both windows.
func (b *body) free(n int) {
	b.s.c.freeUpload(n)
	if b.isComplete || b.s.err != nil {
		return
	}
	if increment := b.window.free(n); increment > 0 {
		b.s.c.queueNumbers(http2.FrameWindowUpdate, b.s.id, increment)
	}
}

// discard drops what is unread.
func (b *body) discard() {
	unread := 0
	for _, chunk := range b.chunks {
		unread += len(chunk)
	}
	b.chunks = nil
	b.isClosed = b.isClosed || unread > 0 // the rest must not pass for the whole
	b.free(unread)
}

// Read implements [io.Reader].
func (b *body) Read(p []byte) (int, error) {
	s := b.s
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	b.sendContinue()
	for len(b.chunks) == 0 {
		if err := b.end(); err != nil {
			return 0, err
		}
		if err := s.wait(b.deadline); err != nil {
			return 0, err
		}
	}
	n := 0
	for n < len(p) && len(b.chunks) > 0 {
		copied := copy(p[n:], b.chunks[0])
		n += copied
		b.chunks[0] = b.chunks[0][copied:]
		if len(b.chunks[0]) == 0 {
			b.chunks[0] = nil
			b.chunks = b.chunks[1:]
		}
	}
	b.free(n)
	return n, nil
}

// sendContinue answers "Expect: 100-continue". The handler may be writing meanwhile, so it is a control frame.
func (b *body) sendContinue() {
	s := b.s
	if b.needsContinue && !s.hasSentHeader && s.err == nil {
		block := appendStatus(nil, http.StatusContinue)
		s.c.queueFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, s.id, block)
	}
	b.needsContinue = false
}

// end returns the error of a Read that finds no bytes, or nil if more may come. With io.EOF it fills in the trailer.
func (b *body) end() error {
	if b.isClosed {
		return cmp.Or(b.s.err, http.ErrBodyReadAfterClose)
	}
	if !b.isComplete {
		return b.s.err
	}
	if b.received < b.length {
		return io.ErrUnexpectedEOF
	}
	for _, field := range b.trailer {
		name := canonicalName(field.Name)
		if values, ok := b.declared[name]; ok {
			b.declared[name] = append(values, field.Value)
		}
	}
	b.trailer = nil
	return io.EOF
}

// Close implements [io.Closer].
func (b *body) Close() error {
	b.s.c.mu.Lock()
	defer b.s.c.mu.Unlock()
	b.isClosed = true
	b.discard()
	b.s.changed.Broadcast()
	return nil
}
