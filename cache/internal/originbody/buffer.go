package originbody

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"
)

const (
	// MaxBuffering bounds the bytes that all calls of readAll hold at once.
	MaxBuffering = 64 << 20
	// SmallBuffer is the size up to which readAll ignores MaxBuffering, so that live playlists are always read.
	SmallBuffer = 64 << 10
	// maxExpected is the largest buffer that readAll allocates before its bytes have arrived and are counted.
	maxExpected = 1 << 20
)

var errBuffersFull = errors.New("too many large playlists or partial responses are being read at once")

// Buffers bounds the bodies that are being read into memory. The zero value is ready for use.
type Buffers struct{ Used atomic.Int64 }

// readAll reads all of r into heap memory, outside the RAM tier. It fails with errBuffersFull if concurrent calls
// together hold more than MaxBuffering bytes.
func (b *Buffers) readAll(r io.Reader, expected int64) ([]byte, error) {
	counted := &countingReader{r: r, total: &b.Used}
	defer func() { b.Used.Add(-counted.n) }()
	if expected <= 0 || expected > maxExpected {
		return io.ReadAll(counted)
	}
	data := bytes.NewBuffer(make([]byte, 0, expected+bytes.MinRead))
	_, err := data.ReadFrom(counted)
	return data.Bytes(), err
}

// Peek returns the first n bytes of *body, or fewer at its end. It leaves them to be read again, with any read error.
func (b *Buffers) Peek(body *io.Reader, n int) ([]byte, error) { return b.PeekSized(body, n, -1) }

// PeekSized is Peek for a body with the given Content-Length, which may be -1. It saves the copies of a growing buffer.
func (b *Buffers) PeekSized(body *io.Reader, n int, length int64) ([]byte, error) {
	data, err := b.readAll(io.LimitReader(*body, int64(n)), min(length, int64(n)))
	if err != nil && err != errBuffersFull {
		*body = errorReader{err}
	}
	*body = io.MultiReader(bytes.NewReader(data), *body)
	return data, err
}

// An errorReader returns err from every Read.
type errorReader struct{ err error }

func (f errorReader) Read([]byte) (int, error) { return 0, f.err }

// countingReader adds the bytes that it reads to a total shared by all calls of readAll.
type countingReader struct {
	r     io.Reader
	n     int64
	total *atomic.Int64
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += int64(n)
	if c.total.Add(int64(n)) > MaxBuffering && c.n > SmallBuffer {
		err = errBuffersFull
	}
	return n, err
}
