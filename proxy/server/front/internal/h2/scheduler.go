package h2

import (
	"encoding/binary"
	"slices"

	"golang.org/x/net/http2"
)

// maxTurn is the most bytes of a body that a stream sends in one turn. With their frames and TLS records, they fill 45
// Ethernet segments, the most that the kernel passes on as one packet.
const maxTurn = 45*1448 - 5*(frameHeaderSize+29)

// A scheduler is the part of a conn that decides which goroutine has the turn, the right to write. Control frames come
// first. Streams take turns in the order of their arrival, and one whose window is shut keeps its place. Every other
// turn may go to a response that has only just begun, so that a playlist does not wait for a round of downloads.
//
// While nothing has the turn, no control frame is queued and no waiting stream can write.
type scheduler struct {
	isWriting  bool // something has the turn
	control    []byte
	needsFlush bool // control frames or held records wait for a turn
	waiting    []*Stream
	hasJumped  bool // the last turn went to a stream out of order
}

// schedule passes on the turn if it is free.
func (c *conn) schedule() {
	if c.isWriting || c.phase == closed {
		return
	}
	c.isWriting = true
	if c.needsFlush {
		c.workers.running.Go(c.writeControl)
	} else if s := c.nextStream(); s != nil {
		c.waiting = remove(c.waiting, s)
		s.hasTurn = true
		s.changed.Broadcast()
	} else if c.phase == finishing && len(c.streams) == 0 {
		c.enter(lingering) // keeps the turn for good
	} else {
		c.isWriting = false
	}
}

// nextStream returns the waiting stream that gets the turn, or nil if none can write.
func (c *conn) nextStream() *Stream {
	first := slices.IndexFunc(c.waiting, (*Stream).canWrite)
	if first < 0 {
		return nil
	}
	young := -1
	if !c.hasJumped {
		young = slices.IndexFunc(c.waiting, func(s *Stream) bool { return s.sent < maxTurn && s.canWrite() })
	}
	c.hasJumped = young > first
	return c.waiting[max(first, young)]
}

// endTurn runs without mu.
func (c *conn) endTurn() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isWriting = false
	c.schedule()
}

// sendAndEndTurn sends the records that have been written, without waiting for the socket. It runs without mu.
func (c *conn) sendAndEndTurn() {
	if c.Queue.trySend() {
		c.endTurn()
		return
	}
	c.workers.running.Go(func() {
		if c.Queue.finishSend() != nil {
			c.close()
		}
		c.endTurn()
	})
}

// writeControl uses a turn for the control frames. It runs without mu.
func (c *conn) writeControl() {
	c.mu.Lock()
	frames := c.control
	c.control, c.needsFlush = nil, false
	c.mu.Unlock()
	if _, err := c.Conn.Write(frames); err != nil {
		c.close()
	}
	c.sendAndEndTurn()
}

// queueFrame queues a control frame.
func (c *conn) queueFrame(kind http2.FrameType, flags http2.Flags, id uint32, payload []byte) {
	if c.phase == lingering || c.phase == closed {
		return
	}
	header := http2.FrameHeader{Type: kind, Flags: flags, StreamID: id, Length: uint32(len(payload))}
	c.control = append(appendFrameHeader(c.control, header), payload...)
	c.needsFlush = true
	c.schedule()
}

// queueNumbers queues a control frame that consists of 32-bit numbers.
func (c *conn) queueNumbers(kind http2.FrameType, id uint32, numbers ...uint32) {
	payload := make([]byte, 0, 8)
	for _, n := range numbers {
		payload = binary.BigEndian.AppendUint32(payload, n)
	}
	c.queueFrame(kind, 0, id, payload)
}

func appendFrameHeader(b []byte, h http2.FrameHeader) []byte {
	b = append(b, byte(h.Length>>16), byte(h.Length>>8), byte(h.Length), byte(h.Type), byte(h.Flags))
	return binary.BigEndian.AppendUint32(b, h.StreamID)
}
