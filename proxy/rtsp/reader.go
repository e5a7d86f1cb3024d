package rtsp

import (
	"bufio"
	"io"
	"sync"

	"weir/proxy/wire"
)

// A Reader reads what a viewer says. Most say something every few seconds or minutes: while it waits for that
// it has room for a usual request or report only, which then costs one read. It is for one goroutine.
type Reader struct {
	from    io.Reader
	small   [256]byte     // what has come while it waited
	pending int           // how much that is; 0 once it is read
	pooled  *pooledReader // nil while nothing has come
}

// messages are what a Reader is lent.
type pooledReader struct {
	from io.Reader
	head []byte // comes before from
	buf  *bufio.Reader
	in   *wire.Reader
}

var readerPool = sync.Pool{New: func() any {
	m := &pooledReader{}
	m.buf = bufio.NewReaderSize(m, 2048)
	m.in = wire.NewReader(m.buf)
	return m
}}

// NewReader returns a Reader of from.
func NewReader(from io.Reader) *Reader { return &Reader{from: from} }

// Wait returns when something has come. It is apart from Next because most of a viewer's life is spent in it:
// the less stands on the stack meanwhile, the smaller that is.
func (r *Reader) Wait() error {
	if r.pooled != nil {
		if !r.pooled.isEmpty() {
			return nil
		}
		r.release()
	}
	for {
		n, err := r.from.Read(r.small[:])
		if r.pending = n; n > 0 {
			return nil // what has come counts; an error comes again
		} else if err != nil {
			return err
		}
	}
}

// Next reads a message, as wire.Reader does. What it returns is valid until the next call.
func (r *Reader) Next() (any, error) {
	if r.pending == 0 {
		if err := r.Wait(); err != nil {
			return nil, err
		}
	}
	if r.pooled == nil {
		r.pooled = readerPool.Get().(*pooledReader)
		r.pooled.from, r.pooled.head = r.from, r.small[:r.pending]
	}
	r.pending = 0
	m, err := r.pooled.in.Next()
	if err != nil {
		r.release()
	}
	return m, err
}

func (r *Reader) release() {
	r.pooled.from, r.pooled.head = nil, nil
	r.pooled.buf.Reset(r.pooled)
	readerPool.Put(r.pooled)
	r.pooled = nil
}

// Read implements io.Reader.
func (m *pooledReader) Read(b []byte) (int, error) {
	if len(m.head) == 0 {
		return m.from.Read(b)
	}
	n := copy(b, m.head)
	m.head = m.head[n:]
	return n, nil
}

// empty reports whether nothing has come behind the last message.
func (m *pooledReader) isEmpty() bool { return m.buf.Buffered() == 0 && len(m.head) == 0 }
