// Package rtmp implements RTMP and RTMPS: a server for publishers and viewers, and a client for sources and pushes.
// Section numbers refer to Adobe's RTMP specification 1.0. Package flv converts the media. The source for
// HTTP-FLV is here too, since it differs only in how the tags arrive.
//
// The handshake and the AMF encoder are gortmplib's. Its chunk reader is not used, because that fails at chunk stream
// IDs from 64 on and accepts 10 MiB before any credentials; nor is its writer, which chunks each frame for each viewer.
//
// Limits: a connection has one stream at a time, and 64 chunk streams. Its unfinished messages may have 16 KiB together
// until a publisher is authorized or a source plays, and 17 MiB after that. RTMPE is not supported, and Adobe's
// authentication only as a client.
package rtmp

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/sys/tcp"
	"weir/splitter/internal/format/flv"
)

const (
	// ackWindow is the number of bytes that a peer may send without an acknowledgment, unless it sets a smaller one.
	ackWindow = 2_500_000
	// minAckWindow keeps a peer from demanding a write for each chunk.
	minAckWindow = 4096

	// The sizes of the read buffer, for commands and for media.
	commandBuffer = 1024
	mediaBuffer   = 64 << 10
)

// The events of user control messages (§7.1.7).
const (
	eventStreamBegin     = 0
	eventStreamEOF       = 1
	eventSetBufferLength = 3
	eventStreamRecorded  = 4
	eventPing            = 6
	eventPong            = 7
)

// A conn is an RTMP connection after the handshake. One goroutine may read while others send.
type conn struct {
	net.Conn
	socket    tcp.BatchReader // reads from Conn
	in        chunkReader     // reads from socket
	out       io.Writer       // for send
	chunkSize int             // of what is sent; the first message must announce it

	hasMedia   bool   // see expectMedia
	onlyStream uint32 // if it is not 0, read skips the media of all other message streams

	window          uint32
	received, acked uint32 // bytes; they wrap

	pings pinger
}

func newConn(nc net.Conn, chunkSize int) *conn {
	c := &conn{Conn: nc, out: nc, chunkSize: chunkSize, window: ackWindow}
	c.socket.Conn, c.socket.OnRead = nc, c.acknowledge
	c.in = newChunkReader(bufio.NewReaderSize(&c.socket, commandBuffer))
	return c
}

// acknowledge counts the bytes of a read (§5.4.3). It sends an acknowledgment at half the window, since a sender may
// stop at any byte when the window is full (§5.4.5).
func (c *conn) acknowledge(n int) {
	c.received += uint32(n)
	if c.received-c.acked >= c.window/2 {
		c.acked = c.received
		c.send(0, control(typeAck, c.acked)) //nolint:errcheck // what the peer has sent can still be read
	}
}

// expire makes the connection's reads and writes fail.
func (c *conn) expire() { c.SetDeadline(time.Unix(1, 0)) } //nolint:errcheck // it is closed

// interrupt calls expire once ctx is done, until stop is called.
func (c *conn) interrupt(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, c.expire)
}

// expectMedia raises the limits for a peer that sends a stream.
func (c *conn) expectMedia() {
	if c.hasMedia {
		return
	}
	c.hasMedia = true
	c.in.budget += mediaBudget - commandBudget
	commands := c.in.r
	c.in.r = bufio.NewReaderSize(commands, mediaBuffer)
	c.in.r.Peek(commands.Buffered()) //nolint:errcheck // it only moves these bytes
}

// read returns the next message, whose body is valid until the next call. It has then handled a control message, and
// has turned an AMF3 message into the AMF0 that follows its first byte.
func (c *conn) read() (message, error) {
	m, err := c.in.read()
	for err == nil && isMedia(m) && c.isOtherStream(c.in.streamID) {
		m, err = c.in.read()
	}
	if err != nil {
		return m, err
	}
	switch {
	case m.Type <= typePeerBandwidth && len(m.Body) >= 4:
		return m, c.handleControl(m)
	case len(m.Body) == 0 || m.Body[0] != 0:
	case m.Type == typeCommandAMF3:
		m.Type, m.Body = typeCommand, m.Body[1:]
	case m.Type == typeDataAMF3:
		m.Type, m.Body = flv.Data, m.Body[1:]
	}
	return m, nil
}

func isMedia(m message) bool {
	return m.Type > typePeerBandwidth && m.Type != typeCommand && m.Type != typeCommandAMF3
}

func (c *conn) isOtherStream(id uint32) bool { return c.onlyStream != 0 && id != c.onlyStream }

// handleControl handles a control message, whichever chunk stream it came on.
func (c *conn) handleControl(m message) error {
	switch n := binary.BigEndian.Uint32(m.Body); {
	case m.Type == typeSetChunkSize && int32(n) <= 0:
		return fmt.Errorf("%w: a chunk size of %d", errProtocol, n)
	case m.Type == typeSetChunkSize:
		c.in.chunkSize = int(n)
	case m.Type == typeAbort:
		c.in.drop(c.in.find(int(n)))
	case m.Type == typeWindowAckSize:
		c.window = min(max(n, minAckWindow), ackWindow)
	case m.Type == typeUserControl && n>>16 == eventPing && len(m.Body) >= 6:
		c.send(0, event(eventPong, binary.BigEndian.Uint32(m.Body[2:]))) //nolint:errcheck // as for acknowledgments
	case m.Type == typeUserControl && n>>16 == eventPong:
		c.pings.answered.Store(time.Now())
	}
	return nil
}

// readCommand returns the next command, and skips all other messages.
func (c *conn) readCommand() (command, error) {
	for {
		if m, err := c.read(); err != nil || m.Type == typeCommand {
			return parseCommand(m.Body), err
		}
	}
}

// send writes messages in one call, so that those of another goroutine cannot come between their chunks.
func (c *conn) send(stream uint32, messages ...message) error {
	_, err := c.out.Write(encode(stream, c.chunkSize, messages))
	return err
}

// reply sends the result of a call, unless the transaction ID 0 says that none is expected (§7.2.1.2).
func (c *conn) reply(r command, result any) error {
	if r.transaction == 0 || r.isResponse() {
		return nil
	}
	return c.send(0, call("_result", r.transaction, nil, result))
}

func encode(stream uint32, chunkSize int, messages []message) (b []byte) {
	for _, m := range messages {
		b = appendChunks(b, m, stream, chunkSize)
	}
	return b
}

func control(typ flv.TagType, value uint32, more ...byte) message {
	return message{Type: typ, Body: append(binary.BigEndian.AppendUint32(nil, value), more...)}
}

func event(typ uint16, values ...uint32) message {
	body := binary.BigEndian.AppendUint16(nil, typ)
	for _, v := range values {
		body = binary.BigEndian.AppendUint32(body, v)
	}
	return message{Type: typeUserControl, Body: body}
}

// call returns a command message (§7.2).
func call(name string, transaction float64, args ...any) message {
	return message{Type: typeCommand, Body: flv.EncodeAMF(append([]any{name, transaction}, args...)...)}
}

// object returns an AMF object with the given keys and values, which alternate.
func object(pairs ...any) (o amf0.Object) {
	for i := 0; i < len(pairs); i += 2 {
		o = append(o, amf0.ObjectEntry{Key: pairs[i].(string), Value: pairs[i+1]})
	}
	return o
}

// A command is a received command. What is missing or has another type is zero.
type command struct {
	name        string
	transaction float64
	args        amf0.Data // starting with the command object, which is usually null
}

func parseCommand(body []byte) command {
	values := flv.DecodeAMF(body)
	return command{arg[string](values, 0), arg[float64](values, 1), values[min(2, len(values)):]}
}

func (c command) isResponse() bool {
	return c.name == "_result" || c.name == "_error" || c.name == "onStatus"
}

func arg[T any](values amf0.Data, i int) (v T) {
	if i < len(values) {
		v, _ = values[i].(T)
	}
	return v
}

// field returns the string under key in the i-th argument.
func (c command) field(i int, key string) string {
	s, _ := arg[amf0.Object](c.args, i).GetString(key)
	return s
}
