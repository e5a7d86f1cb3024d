package h2

import (
	"bufio"
	"cmp"
	"os"
	"sync"
	"time"

	"golang.org/x/net/http2"
)

// maxResponseHeader bounds the encoded header of a response.
const maxResponseHeader = 512 << 10

// recordWriters join frames into whole TLS records.
var recordWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, maxFrameSize) }}

// A message is a part of a response. Sending consumes it.
type message struct {
	header []byte   // an HPACK block that precedes the body, or nil
	body   [][]byte // may be shared with other responses
	isLast bool     // it ends the stream
	// mayHold says that the end of the stream is about to follow, so that both can share a system call.
	mayHold bool

	// Unless the handler has set a deadline, each step bytes may wait for timeout.
	step    int
	timeout time.Duration

	offset   int // bytes of body[0] that have been sent
	size     int // bytes that have not
	deadline time.Time
}

// send sends m in as many turns as it needs, and returns the number of body bytes sent. It runs without c.mu.
func (s *Stream) send(m *message) (sent int, err error) {
	if len(m.header) > maxResponseHeader {
		s.End()
	}
	for _, b := range m.body {
		m.size += len(b)
	}
	if m.timeout <= 0 {
		m.step, m.timeout = minProgress, s.c.WriteTimeout
	}
	due := m.step
	for {
		n, err := s.sendTurn(m)
		sent += n
		if err != nil || m.size == 0 {
			return sent, err
		}
		if sent >= due {
			m.deadline = time.Time{}
			due = sent + m.step
		}
	}
}

// sendTurn sends as much of m as one turn and the windows allow. It runs without c.mu.
func (s *Stream) sendTurn(m *message) (int, error) {
	c := s.c
	n, held, err := s.beginTurn(m)
	if err != nil {
		return 0, err
	}
	if err := s.writeFrames(m, n); err != nil {
		c.close()
		return 0, err
	}
	s.isHolding = m.mayHold && m.size == 0 && held == 0
	if s.isHolding {
		c.endTurn()
	} else {
		c.sendAndEndTurn()
	}
	return n, nil
}

// beginTurn waits for the turn, and takes n bytes of m from the windows. held is the size of the SendQueue.
func (s *Stream) beginTurn(m *message) (n, held int, err error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := s.awaitTurn(m); err != nil {
		return 0, 0, err
	}
	held = c.Queue.size()
	n = min(m.size, s.room(), max(maxTurn-held-len(m.header), minHeldTurn))
	c.sendWindow -= int64(n)
	s.windowOffset -= int64(n)
	s.sent += int64(n)
	s.hasSentHeader = true
	c.budget.earn(n)
	if m.isLast && n == m.size {
		s.complete()
	}
	return n, held, nil
}

// minHeldTurn is how many bytes a turn may add to a full SendQueue.
const minHeldTurn = 4 << 10

// complete closes a stream before its last frame is written, because the client may then open another at once.
func (s *Stream) complete() {
	if s.isReceiving() {
		s.reset(http2.ErrCodeNo, errStreamClosed) // §8.1; the frame follows the current turn
	} else {
		s.close(errStreamClosed)
	}
}

// awaitTurn returns with the turn, or with the error that has closed the stream.
func (s *Stream) awaitTurn(m *message) error {
	c := s.c
	if hasPassed(s.writeDeadline) {
		s.reset(http2.ErrCodeInternal, os.ErrDeadlineExceeded)
	}
	if s.err != nil {
		return s.err
	}
	s.needsWindow = m.header == nil && m.size > 0
	if !c.isWriting && s.canWrite() {
		c.isWriting = true
		return nil
	}
	if m.deadline.IsZero() {
		m.deadline = time.Now().Add(m.timeout)
	}
	c.waiting = append(c.waiting, s)
	for !s.hasTurn && s.err == nil {
		if err := s.wait(cmp.Or(s.writeDeadline, m.deadline)); err != nil {
			s.reset(http2.ErrCodeInternal, err)
		}
	}
	if s.hasTurn && s.err != nil {
		c.isWriting = false
		c.schedule()
	}
	s.hasTurn = false
	return s.err
}

// window returns the stream's send window, which may be negative (§6.9.2).
func (s *Stream) window() int64 { return s.c.initialWindow + s.windowOffset }

// room returns how many bytes both windows allow.
func (s *Stream) room() int { return int(max(min(s.c.sendWindow, s.window()), 0)) }

func (s *Stream) canWrite() bool { return !s.needsWindow || s.room() > 0 }

// writeFrames encrypts the header of m and n bytes of its body. The caller has the turn, but not c.mu.
func (s *Stream) writeFrames(m *message, n int) error {
	w := frameWriter{recordWriters.Get().(*bufio.Writer), s.id}
	defer recordWriters.Put(w.Writer)
	w.Reset(s.c.Conn)
	defer w.Reset(nil)
	m.size -= n
	isLast := m.isLast && m.size == 0
	if m.header != nil {
		w.writeHeader(m.header, isLast && n == 0)
	}
	if n > 0 || (isLast && m.header == nil) {
		w.writeData(m, n, isLast)
	}
	m.header = nil
	return w.Flush()
}

// A frameWriter writes the frames of one stream. Its Flush reports any error. Unlike the Framer, it copies a body only
// once, and keeps no buffer for an idle connection.
type frameWriter struct {
	*bufio.Writer
	id uint32
}

func (w frameWriter) begin(kind http2.FrameType, flags http2.Flags, size int) {
	header := http2.FrameHeader{Type: kind, Flags: flags, StreamID: w.id, Length: uint32(size)}
	w.Write(appendFrameHeader(w.AvailableBuffer(), header))
}

func (w frameWriter) writeHeader(block []byte, isLast bool) {
	kind, flags := http2.FrameHeaders, http2.Flags(0)
	if isLast {
		flags = http2.FlagHeadersEndStream
	}
	for len(block) > maxFrameSize {
		w.begin(kind, flags, maxFrameSize)
		w.Write(block[:maxFrameSize])
		block = block[maxFrameSize:]
		kind, flags = http2.FrameContinuation, 0
	}
	w.begin(kind, flags|http2.FlagHeadersEndHeaders, len(block))
	w.Write(block)
}

// writeData writes the next n bytes of m. Each frame ends with its TLS record, so that the client can use it without
// waiting for the next.
func (w frameWriter) writeData(m *message, n int, isLast bool) {
	for {
		if w.Available() <= frameHeaderSize && w.Flush() != nil {
			return
		}
		size := min(n, w.Available()-frameHeaderSize)
		n -= size
		var flags http2.Flags
		if isLast && n == 0 {
			flags = http2.FlagDataEndStream
		}
		w.begin(http2.FrameData, flags, size)
		w.copy(m, size)
		if n == 0 {
			return
		}
	}
}

// copy writes the next n bytes of m.
func (w frameWriter) copy(m *message, n int) {
	for n > 0 {
		piece := m.body[0][m.offset:]
		if len(piece) > n {
			w.Write(piece[:n])
			m.offset += n
			return
		}
		w.Write(piece)
		n -= len(piece)
		m.body, m.offset = m.body[1:], 0
	}
}
