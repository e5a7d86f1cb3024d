package rtsp

import (
	"bufio"
	"io"
	"sync"

	"weir/proxy/format/wire"
)

// A Reader reads a client's messages. Most clients send one every few seconds or minutes, so an idle Reader keeps only
// a small buffer, which fits a typical request or RTCP report. It is not safe for concurrent use.
type Reader struct {
	from    io.Reader
	small   [256]byte     // receives the first bytes after an idle period
	pending int           // unread bytes in small
	pooled  *pooledReader // nil while idle
}

// A pooledReader is the buffer and parser that a Reader borrows while input is pending.
type pooledReader struct {
	from io.Reader
	head []byte // bytes to return before reading from from
	buf  *bufio.Reader
	in   *wire.Reader
}

var readerPool = sync.Pool{New: func() any {
	m := &pooledReader{}
	m.buf = bufio.NewReaderSize(m, 2048)
	m.in = wire.NewReader(m.buf)
	return m
}}

// NewReader returns a Reader that reads from from.
func NewReader(from io.Reader) *Reader { return &Reader{from: from} }

// Wait blocks until input is available. It is separate from Next so that the goroutine of an idle client has a shallow
// stack.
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
			return nil // the next Read returns any error again
		} else if err != nil {
			return err
		}
	}
}

// HasInput reports whether the Reader holds bytes that Next has not returned yet.
func (r *Reader) HasInput() bool { return r.pending > 0 || r.pooled != nil && !r.pooled.isEmpty() }

// Next reads a message like [wire.Reader.Next]. The result is valid until the next call.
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
func (r *pooledReader) Read(b []byte) (int, error) {
	if len(r.head) == 0 {
		return r.from.Read(b)
	}
	n := copy(b, r.head)
	r.head = r.head[n:]
	return n, nil
}

// isEmpty reports whether all buffered input has been consumed.
func (r *pooledReader) isEmpty() bool { return r.buf.Buffered() == 0 && len(r.head) == 0 }
