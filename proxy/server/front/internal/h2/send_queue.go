package h2

import (
	"errors"
	"io"
	"sync"

	"weir/proxy/sys/poison"
)

const (
	// queueBufferSize holds one turn, with a header and the short records at the start of a TLS connection.
	queueBufferSize = maxTurn + 8<<10
	// maxQueued bounds a SendQueue. Only a huge header, or the answers to a flood of TLS key updates, come near it.
	maxQueued = 2 * maxResponseHeader
)

var (
	queueBuffers = sync.Pool{New: func() any { return new([queueBufferSize]byte) }}
	errQueueFull = errors.New("too many unsent TLS records")
)

// A Socket is the connection below TLS.
type Socket interface {
	// Write must fail when the client has stalled. Close interrupts it and any read, and may be called repeatedly.
	io.WriteCloser
	// TryWrite writes as much as is possible without waiting, and returns that length. It leaves errors to Write.
	TryWrite([]byte) int
	// IsDelivered reports whether the client has acknowledged all bytes, or true if that is unknown.
	IsDelivered() bool
}

// A SendQueue sits below TLS, and collects the records of a turn for one system call. A write to TLS therefore never
// blocks, which matters because it could not be interrupted without breaking the connection. The queue has a buffer
// only while it has records.
type SendQueue struct {
	socket Socket

	// These belong to the holder of the turn.
	sending []byte
	sent    int

	mu     sync.Mutex // TLS also writes on the reader's goroutine
	queued []byte
}

// NewSendQueue returns an empty queue for socket.
func NewSendQueue(socket Socket) *SendQueue { return &SendQueue{socket: socket} }

// Write implements [io.Writer].
func (q *SendQueue) Write(record []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queued)+len(record) > maxQueued {
		return 0, errQueueFull
	}
	if q.queued == nil {
		q.queued = queueBuffers.Get().(*[queueBufferSize]byte)[:0]
	}
	q.queued = append(q.queued, record...)
	return len(record), nil
}

func (q *SendQueue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.queued)
}

// trySend sends the queued records, and reports whether the socket has accepted all. If not, finishSend must follow.
func (q *SendQueue) trySend() bool {
	q.mu.Lock()
	q.sending, q.queued = q.queued, nil
	q.mu.Unlock()
	q.sent = 0
	if len(q.sending) > 0 {
		q.sent = q.socket.TryWrite(q.sending)
	}
	if q.sent < len(q.sending) {
		return false
	}
	q.recycle()
	return true
}

// finishSend waits until the socket has accepted what trySend has left.
func (q *SendQueue) finishSend() error {
	defer q.recycle()
	_, err := q.socket.Write(q.sending[q.sent:])
	return err
}

func (q *SendQueue) recycle() {
	if cap(q.sending) == queueBufferSize {
		poison.Fill(q.sending)
		queueBuffers.Put((*[queueBufferSize]byte)(q.sending[:queueBufferSize]))
	}
	q.sending = nil
}
