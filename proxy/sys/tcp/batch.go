package tcp

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"syscall"
	"time"
)

const (
	// IdleInterval is the time between two reads of a stream that has no viewers.
	IdleInterval = 200 * time.Millisecond
	// batchLowWater is the SO_RCVLOWAT, in bytes, that keeps packets from waking Go's network poller.
	batchLowWater = 96 << 10
	// batchBuffer is the size of the buffers for batched reads, in bytes.
	batchBuffer = 64 << 10
	// maxFrameWakeups is how often one frame of a quiet stream may wake its reader. GStreamer writes the SPS, the PPS
	// and the rest of a keyframe separately, and a round of polls for the rest costs more than those wake-ups.
	maxFrameWakeups = 3
)

// batchBuffers lets all connections share a few buffers, which stay in the CPU's cache.
var batchBuffers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, batchBuffer) }}

// errNoInput ends a poll.
var errNoInput = errors.New("no input")

// A BatchReader reads a live stream from a connection. While the process serves 16 or more of them, they leave input in
// their sockets until a timer polls them all. The end of a video frame then waits for about 8 ms, and earlier bytes
// wait for it, for up to 80 ms. A stream that is silent for long between its frames waits for each in Go's network
// poller instead. A BatchReader is not safe for concurrent use.
//
// Reads are batched only on Linux, and only from a *net.TCPConn, or a connection that returns one from a method TCP.
// They bypass that connection, and are reported to its method Received(n int) if it has one.
type BatchReader struct {
	Conn io.Reader
	// OnRead, if set, is called after each read that has returned bytes.
	OnRead func(n int)

	// These fields are set by Serve.
	batcher  *readBatcher
	socket   syscall.RawConn
	counter  interface{ Received(n int) } // may be nil
	readFunc func(fd uintptr) bool        // readSocket, bound once to avoid an allocation per read
	in       *bufio.Reader
	handler  MessageHandler
	wake     chan struct{} // resumes a handler that waits in a message
	done     chan error    // ends batching

	pace  framePacer
	state batchState

	isEmpty bool // the last read has emptied the socket
	isBusy  bool // a read of this poll has filled its buffer

	buf []byte // the argument of readSocket; n and err are its results
	n   int
	err error
}

// A batchState says what a read does if the socket is empty.
type batchState uint8

const (
	unbatched       batchState = iota // it blocks in Conn
	betweenMessages                   // it ends the poll
	inMessage                         // it waits for the next poll
)

// A MessageHandler consumes the input of a BatchReader. Its calls come from changing goroutines, one at a time.
type MessageHandler interface {
	// HandleMessage reads and handles one message. While it blocks, other streams may wait for up to 8 ms.
	HandleMessage() error
	// EndBatch ends each poll, also one without input. The buffered reader must not be used until the next message.
	EndBatch()
}

// Serve calls h until it fails, and returns its error. in must read from r. Serve may replace its buffer, by none while
// it is empty, or by one of 64 KiB.
func (r *BatchReader) Serve(in *bufio.Reader, h MessageHandler) error {
	return r.serve(&batches, in, h)
}

func (r *BatchReader) serve(b *readBatcher, in *bufio.Reader, h MessageHandler) (err error) {
	r.batcher, r.socket, r.in, r.handler = b, pollableSocket(r.Conn), in, h
	if r.socket != nil {
		r.counter, _ = r.Conn.(interface{ Received(n int) })
		r.readFunc, r.wake, r.done = r.readSocket, make(chan struct{}, 1), make(chan error, 1)
		b.readers.Add(1)
		defer b.readers.Add(-1)
	}
	for err == nil {
		if r.socket != nil && b.isCrowded() {
			err = r.serveBatched()
		} else {
			err = h.HandleMessage()
		}
	}
	return err
}

// serveBatched lets the batcher call the handler, until that fails or too few readers are left.
func (r *BatchReader) serveBatched() error {
	r.setLowWater(batchLowWater)
	defer r.setLowWater(1)
	r.state, r.isEmpty = inMessage, false
	for r.in.Buffered() > 0 {
		if err := r.handler.HandleMessage(); err != nil {
			r.state = unbatched
			return err
		}
	}
	*r.in, r.state = bufio.Reader{}, betweenMessages
	r.batcher.add(r, r.pace.due)
	err := <-r.done
	r.state = unbatched
	if p, ok := errors.AsType[handlerPanic](err); ok {
		panic(p)
	}
	return err
}

// A handlerPanic carries a panic, with its stack, from a goroutine of the batcher to the caller of Serve.
type handlerPanic string

func (p handlerPanic) Error() string { return string(p) }

// poll handles the input that has arrived, or wakes a handler that waits for it.
func (r *BatchReader) poll() {
	if r.state == inMessage {
		r.isEmpty = false
		r.wake <- struct{}{}
		return
	}
	if !r.handleBatch() {
		return
	}
	if r.pace.isQuiet() {
		go r.awaitFrames()
		return
	}
	r.batcher.add(r, r.pace.due)
}

// awaitFrames handles each frame of a quiet stream as it arrives. It returns the reader to the batcher when a frame
// trickles in, or when the stream is no longer quiet.
func (r *BatchReader) awaitFrames() {
	r.setLowWater(1)
	for wakeups := 0; r.pace.wasQuiet && wakeups < maxFrameWakeups; {
		r.awaitInput()
		if !r.handleBatch() {
			return
		}
		if r.pace.isQuiet() {
			wakeups = 0
			continue
		}
		wakeups++
		r.acknowledge()
	}
	r.setLowWater(batchLowWater)
	r.batcher.add(r, r.pace.due)
}

// handleBatch handles the input that has arrived, with a shared buffer. It reports whether batching goes on.
func (r *BatchReader) handleBatch() bool {
	r.pace.polls++ // a poll that has found the start of a message was not too early, however many more its end takes
	pooled := batchBuffers.Get().(*bufio.Reader)
	*r.in = *pooled
	r.isEmpty, r.isBusy = false, false
	r.in.Reset(r)
	if err := r.handleInput(); err != nil || !r.batcher.isCrowded() {
		r.done <- err // the reader keeps the buffer
		return false
	}
	*r.in = bufio.Reader{}
	batchBuffers.Put(pooled)
	return true
}

// handleInput handles messages until the socket is empty after one.
func (r *BatchReader) handleInput() (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = handlerPanic(fmt.Sprintf("%v\n%s", v, debug.Stack()))
		}
	}()
	defer r.handler.EndBatch()
	err = r.beginMessage()
	for err == nil {
		if err = r.handler.HandleMessage(); err == nil {
			err = r.beginMessage()
		}
	}
	if errors.Is(err, errNoInput) {
		return nil
	}
	return err
}

// beginMessage returns errNoInput if no byte of another message has arrived.
func (r *BatchReader) beginMessage() error {
	r.state = betweenMessages
	_, err := r.in.Peek(1)
	if err == nil {
		r.state = inMessage
	}
	return err
}

// Read implements io.Reader.
func (r *BatchReader) Read(b []byte) (n int, err error) {
	if r.state == unbatched {
		n, err = r.Conn.Read(b)
	} else {
		n, err = r.readBatched(b)
	}
	if n > 0 && r.OnRead != nil {
		r.OnRead(n)
	}
	return n, err
}

// readBatched polls for the rest of a message in the next round, and not when the next frame is due: under Nagle's
// algorithm, the sender has withheld it until this read. If the sender has stalled, each wait is a 32nd of the stall.
func (r *BatchReader) readBatched(b []byte) (int, error) {
	for wait := time.Duration(0); ; wait = min(wait+max(wait, batchInterval)/32, IdleInterval) {
		if n, err := r.tryRead(b); n > 0 || err != nil {
			return n, err
		}
		if r.state == betweenMessages {
			return 0, errNoInput
		}
		go r.batcher.poll() // takes over the round
		r.batcher.add(r, time.Now().Add(wait))
		<-r.wake
	}
}

// tryRead returns no bytes and no error if the socket is empty.
func (r *BatchReader) tryRead(b []byte) (int, error) {
	if r.isEmpty {
		return 0, nil
	}
	r.buf, r.n = b, 0
	err := r.socket.Read(r.readFunc)
	r.buf, r.isEmpty = nil, r.n < len(b)
	r.isBusy = r.isBusy || !r.isEmpty
	switch {
	case err != nil: // the connection is closed, or past its deadline
		return 0, err
	case r.err == syscall.EAGAIN, r.err == syscall.EINTR:
		return 0, nil
	case r.err != nil:
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: os.NewSyscallError("read", r.err)}
	case r.n == 0:
		return 0, io.EOF
	}
	if r.counter != nil {
		r.counter.Received(r.n)
	}
	return r.n, nil
}

// NoteMedia records that audio or video has been read. Other input, such as RTCP, does not end the silence between two
// frames.
func (r *BatchReader) NoteMedia() { r.pace.endSilence() }

// EndFrame records that the end of a video frame with the given DTS or PTS has been read. It follows NoteMedia.
func (r *BatchReader) EndFrame(timestamp time.Duration) {
	if r.state != unbatched {
		r.pace.endFrame(time.Now(), timestamp)
	}
}

// Idle postpones the next poll for IdleInterval, and reports whether it does. It spares a stream whose rate would fill
// the buffers meanwhile. It may be called only from EndBatch.
func (r *BatchReader) Idle(now time.Time) bool {
	if r.isBusy || !r.batcher.isCrowded() {
		return false
	}
	r.pace.due = now.Add(IdleInterval)
	r.pace.endedAt = time.Time{} // the next read will not show how long the silence has been
	return true
}
