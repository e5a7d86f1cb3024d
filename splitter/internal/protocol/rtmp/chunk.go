package rtmp

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"weir/splitter/internal/format/flv"
)

// A message is an RTMP message. Audio, video and data messages are FLV tags.
type message = flv.Tag

// The message types that are not FLV tags (§5.4, §6.2, §7.1).
const (
	typeSetChunkSize  flv.TagType = 1
	typeAbort         flv.TagType = 2
	typeAck           flv.TagType = 3
	typeUserControl   flv.TagType = 4
	typeWindowAckSize flv.TagType = 5
	typePeerBandwidth flv.TagType = 6
	typeDataAMF3      flv.TagType = 15
	typeCommandAMF3   flv.TagType = 17
	typeCommand       flv.TagType = 20
	typeAggregate     flv.TagType = 22
)

const (
	// initialChunkSize applies until a peer sets another.
	initialChunkSize = 128
	// extendedTime in a header's timestamp field means that the value follows in four more bytes.
	extendedTime = 0xffffff
	// maxChunkStreams limits the chunk streams of a connection. Encoders use about five.
	maxChunkStreams = 64

	// Limits on the declared sizes of all unfinished messages of a connection, in bytes: for commands alone, and once
	// media is expected.
	commandBudget = 16 << 10
	mediaBudget   = flv.MaxBody + 1<<20
)

// errProtocol is wrapped by the errors for input that no correct peer sends.
var errProtocol = errors.New("invalid RTMP")

// A chunkReader reassembles messages from chunks (§5.3). It allocates only for bytes that have arrived.
type chunkReader struct {
	r         *bufio.Reader
	chunkSize int
	budget    int // what is left for further unfinished messages
	open      int // the number of unfinished messages
	streams   []chunkStream
	spare     []byte // the body of the last message, for reuse
	streamID  uint32 // the message stream of the last message
}

// A chunkStream holds the header fields that later chunks may omit, and the unfinished message.
type chunkStream struct {
	message
	id         int
	streamID   uint32
	size       int
	delta      uint32 // the timestamp field of the last header
	isExtended bool   // delta needed four bytes
	isOpen     bool   // Body is unfinished
}

func newChunkReader(r *bufio.Reader) chunkReader {
	return chunkReader{r: r, chunkSize: initialChunkSize, budget: commandBudget}
}

// read returns the next complete message, whose body is valid until the next call.
func (c *chunkReader) read() (message, error) {
	for {
		s, err := c.readHeader()
		if err == nil {
			err = c.readBody(s, min(c.chunkSize, s.size-len(s.Body)))
		}
		if err != nil {
			return message{}, err
		}
		if len(s.Body) == s.size {
			m := s.message
			c.spare, c.streamID = m.Body, s.streamID
			c.drop(s)
			return m, nil
		}
	}
}

// drop forgets the unfinished message of s, which may be nil.
func (c *chunkReader) drop(s *chunkStream) {
	if s != nil && s.isOpen {
		c.budget, c.open = c.budget+s.size, c.open-1
		s.Body, s.isOpen = nil, false
	}
}

// next consumes n bytes, which must fit the buffer. They are valid until the next read.
func (c *chunkReader) next(n int) ([]byte, error) {
	b, err := c.r.Peek(n)
	if err != nil {
		return nil, err
	}
	_, err = c.r.Discard(n)
	return b, err
}

// readBasicHeader returns the chunk's type and its stream (§5.3.1.1).
func (c *chunkReader) readBasicHeader() (format int, s *chunkStream, err error) {
	b, err := c.next(1)
	if err != nil {
		return 0, nil, err
	}
	format, id := int(b[0]>>6), int(b[0]&63)
	if id < 2 {
		if b, err = c.next(id + 1); err != nil {
			return 0, nil, err
		}
		id = 64 + int(b[0]) + id*int(b[len(b)-1])<<8
	}
	if s = c.find(id); s != nil {
		return format, s, nil
	}
	if len(c.streams) == maxChunkStreams {
		return 0, nil, fmt.Errorf("%w: over %d chunk streams", errProtocol, maxChunkStreams)
	}
	c.streams = append(c.streams, chunkStream{id: id})
	return format, c.find(id), nil
}

// find returns a chunk stream, which is valid until the next read, or nil.
func (c *chunkReader) find(id int) *chunkStream {
	for i := range c.streams {
		if c.streams[i].id == id {
			return &c.streams[i]
		}
	}
	return nil
}

// readHeader reads the headers of a chunk, and returns its stream, which then has an unfinished message.
func (c *chunkReader) readHeader() (*chunkStream, error) {
	format, s, err := c.readBasicHeader()
	if err != nil {
		return nil, err
	}
	if format == 3 {
		err = c.skipRepeatedTime(s)
	} else {
		c.drop(s)
		err = c.readMessageHeader(s, format)
	}
	if err != nil || s.isOpen {
		return s, err
	}
	if s.size > c.budget {
		return nil, fmt.Errorf("%w: a message of %d bytes exceeds the limit", errProtocol, s.size)
	}
	if c.open == 0 { // or many small messages could each hold a large buffer
		s.Body, c.spare = c.spare[:0], nil
	}
	c.budget, c.open = c.budget-s.size, c.open+1
	s.Time, s.isOpen = s.Time+s.delta, true
	return s, nil
}

// readMessageHeader reads a header of type 0, 1 or 2 (§5.3.1.2).
func (c *chunkReader) readMessageHeader(s *chunkStream, format int) error {
	b, err := c.next([]int{11, 7, 3}[format])
	if err != nil {
		return err
	}
	s.delta = uint24(b)
	if format == 0 {
		s.Time, s.streamID = 0, binary.LittleEndian.Uint32(b[7:])
	}
	if format < 2 {
		s.size, s.Type = int(uint24(b[3:])), flv.TagType(b[6])
	}
	if s.isExtended = s.delta == extendedTime; s.isExtended {
		if b, err = c.next(4); err == nil {
			s.delta = binary.BigEndian.Uint32(b)
		}
	}
	return err
}

// skipRepeatedTime consumes the extended timestamp of a chunk of type 3 if it is there. Old versions of librtmp omit
// it, and some senders repeat the message's time instead of the delta.
func (c *chunkReader) skipRepeatedTime(s *chunkStream) error {
	if !s.isExtended {
		return nil
	}
	b, err := c.r.Peek(4)
	if err != nil {
		return err
	}
	if t := binary.BigEndian.Uint32(b); t == s.delta || t == s.Time {
		_, err = c.next(4)
	}
	return err
}

func (c *chunkReader) readBody(s *chunkStream, n int) error {
	for n > 0 {
		b, err := c.next(min(n, max(1, c.r.Buffered())))
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		s.Body, n = append(s.Body, b...), n-len(b)
	}
	return nil
}

func uint24(b []byte) uint32 { return uint32(b[0])<<16 | uint32(b[1])<<8 | uint32(b[2]) }

// appendChunks appends a message of the given message stream. Its first chunk has a full header, so the bytes do not
// depend on earlier messages, and all viewers can share them.
func appendChunks(b []byte, m message, stream uint32, chunkSize int) []byte {
	var id byte // of the chunk stream
	switch {
	case m.Type <= typePeerBandwidth:
		id, stream = 2, 0 // control messages belong to the connection
	case m.Type == flv.Audio:
		id = 4
	case m.Type == flv.Video:
		id = 6
	case stream == 0:
		id = 3
	default:
		id = 5
	}
	b = binary.BigEndian.AppendUint32(b, uint32(id)<<24|min(m.Time, extendedTime))
	b = binary.BigEndian.AppendUint32(b, uint32(len(m.Body))<<8|uint32(m.Type))
	b = binary.LittleEndian.AppendUint32(b, stream)
	for body := m.Body; ; b = append(b, 3<<6|id) {
		if m.Time >= extendedTime {
			b = binary.BigEndian.AppendUint32(b, m.Time)
		}
		n := min(len(body), chunkSize)
		if b, body = append(b, body[:n]...), body[n:]; len(body) == 0 {
			return b
		}
	}
}
