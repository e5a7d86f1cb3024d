package rtmp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/flv"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// A scriptedConn reads from a string, and records what is written.
type scriptedConn struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer
}

func script(in string) *scriptedConn { return &scriptedConn{in: strings.NewReader(in)} }

func (c *scriptedConn) Read(b []byte) (int, error)  { return c.in.Read(b) }
func (c *scriptedConn) Write(b []byte) (int, error) { return c.out.Write(b) }

func (c *scriptedConn) SetDeadline(time.Time) error { return nil }

// readAll describes each message other than protocol control as type@time:body, and then the error unless it is EOF.
func readAll(c *conn) string {
	var all []string
	for {
		m, err := c.read()
		switch {
		case errors.Is(err, io.EOF):
			return strings.Join(all, " ")
		case err != nil:
			return strings.Join(append(all, err.Error()), " ")
		case m.Type > typePeerBandwidth:
			all = append(all, fmt.Sprintf("%d@%#x:%s", m.Type, m.Time, m.Body))
		}
	}
}

// full returns a message header of type 0, without the basic header.
func full(ms, size int, typ flv.TagType) string {
	return string([]byte{
		byte(ms >> 16), byte(ms >> 8), byte(ms), byte(size >> 16), byte(size >> 8), byte(size), byte(typ), 1, 0, 0, 0,
	})
}

func TestChunkQuirks(t *testing.T) {
	f := func(name, in, want string) {
		t.Helper()
		if got := readAll(newConn(script(in), initialChunkSize)); got != want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
	}
	four := "\x02" + full(0, 4, typeSetChunkSize) + "\x00\x00\x00\x04"
	long := strings.Repeat("x", 128)
	f("GStreamer stays at 128 bytes", "\x06"+full(1, 129, 9)+long+"\xc6y", "9@0x1:"+long+"y")
	f("headers of types 1 and 2, and type 3 adds the last delta again",
		"\x06"+full(16, 1, 9)+"a"+"\x46\x00\x00\x01\x00\x00\x02\x08bb"+"\x86\x00\x00\x02cc"+"\xc6dd",
		"9@0x10:a 8@0x11:bb 8@0x13:cc 8@0x15:dd")
	f("interleaved chunk streams with IDs of two and three bytes",
		four+"\x00\x05"+full(1, 5, 9)+"vide"+"\x01\x05\x01"+full(2, 5, 8)+"audi"+"\xc1\x05\x00o"+"\xc1\x05\x01o",
		"9@0x1:video 8@0x2:audio")
	f("cameras send control messages on any chunk stream",
		"\x07"+four[1:]+"\x06"+full(0, 5, 9)+"vide\xc6o", "9@0x0:video")
	f("abort", four+"\x06"+full(0, 5, 9)+"lost"+"\x02"+full(0, 4, typeAbort)+"\x00\x00\x00\x06"+"\xc6vide\xc6o",
		"9@0x0:video")
	extended := four + "\x06" + full(extendedTime, 8, 9) + "\x01\x00\x00\x00vide\xc6"
	f("an extended timestamp is repeated", extended+"\x01\x00\x00\x00o123", "9@0x1000000:video123")
	f("old librtmp does not repeat it", extended+"o123", "9@0x1000000:video123")
	f("time wraps at 32 bits", "\x06"+full(extendedTime, 1, 9)+"\xff\xff\xff\xffa"+"\x86\x00\x00\x02b",
		"9@0xffffffff:a 9@0x1:b")
	f("an empty message", "\x04"+full(5, 0, 8)+"\x06"+full(6, 1, 9)+"a", "8@0x5: 9@0x6:a")
	f("an AMF3 command is AMF0 after a byte", "\x03"+full(0, 2, typeCommandAMF3)+"\x00a", "20@0x0:a")
	f("an unknown type", "\x03"+full(0, 1, 99)+"a"+"\x02"+full(0, 1, typeUserControl)+"b", "99@0x0:a")

	f("an oversized message is refused at its header", "\x03"+full(0, commandBudget+1, typeCommand),
		"invalid RTMP: a message of 16385 bytes exceeds the limit")
	f("unfinished messages share one budget", "\x03"+full(0, 10000, 9)+long+"\x04"+full(0, 10000, 9),
		"invalid RTMP: a message of 10000 bytes exceeds the limit")
	f("a chunk size of 0", four[:len(four)-1]+"\x00", "invalid RTMP: a chunk size of 0")
	many := ""
	for i := range byte(maxChunkStreams + 1) {
		many += "\x00" + string(i) + full(0, 0, typeAck)
	}
	f("too many chunk streams", many, "invalid RTMP: over 64 chunk streams")
}

func TestMemoryFollowsTheBytesThatArrive(t *testing.T) {
	c := newConn(script("\x06"+full(0, flv.MaxBody, 9)+strings.Repeat("x", 128)), initialChunkSize)
	c.expectMedia()
	if got := readAll(c); got != "" || cap(c.in.find(6).Body) > 256 {
		t.Errorf("read %q into a buffer of %d bytes", got, cap(c.in.find(6).Body))
	}
}

func TestSmallUnfinishedMessagesHoldNoLargeBuffers(t *testing.T) {
	large := string(appendChunks(nil, message{Type: typeCommand, Body: make([]byte, 8000)}, 0, initialChunkSize))
	in := ""
	for id := range byte(60) {
		in += large + "\x00" + string(id) + full(0, 129, typeCommand) + strings.Repeat("x", 128)
	}
	c, held := newConn(script(in), initialChunkSize), 0
	readAll(c)
	for _, s := range c.in.streams {
		held += cap(s.Body)
	}
	if len(c.in.streams) != 61 || held > 2*commandBudget {
		t.Errorf("%d chunk streams hold %d bytes", len(c.in.streams), held)
	}
}

func TestAcknowledgmentsAndPings(t *testing.T) {
	in := encode(1, initialChunkSize, []message{
		control(typeWindowAckSize, 5000), event(eventPing, 77), {Type: flv.Video, Body: make([]byte, 5000)},
	})
	peer := script(string(in))
	readAll(newConn(peer, initialChunkSize))
	const pastHalf = 3 * commandBuffer // the first read that ends after half the window
	want := encode(0, initialChunkSize, []message{event(eventPong, 77), control(typeAck, pastHalf)})
	if got := peer.out.Bytes(); !bytes.Equal(got, want) {
		t.Errorf("sent %x, want %x", got, want)
	}
}

// A sender that stops when its window is full may do so within a chunk, and may count the handshake.
func TestAcknowledgmentsDoNotWaitForAMessage(t *testing.T) {
	peer := script(clientHello + string(encode(1, flv.MaxBody, []message{
		control(typeSetChunkSize, flv.MaxBody), {Type: flv.Video, Body: make([]byte, ackWindow)},
	})))
	peer.in = iotest.HalfReader(io.LimitReader(peer.in, ackWindow/2))
	d := &dialog{conn: newConn(peer, initialChunkSize)}
	proxytest.Must(t, d.handshake())
	d.expectMedia()
	peer.out.Reset()
	readAll(d.conn)
	want := encode(0, initialChunkSize, []message{control(typeAck, ackWindow/2)})
	if got := peer.out.Bytes(); !bytes.Equal(got, want) {
		t.Errorf("sent %x, want %x", got, want)
	}
}

func TestWrittenChunksRepeatAnExtendedTimestamp(t *testing.T) {
	got := appendChunks(nil, message{Type: flv.Video, Time: extendedTime, Body: []byte("video")}, 1, 4)
	if want := "\x06" + full(extendedTime, 5, 9) + "\x00\xff\xff\xffvide\xc6\x00\xff\xff\xffo"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAggregateTimesFollowTheMessage(t *testing.T) {
	body := message{Type: flv.Audio, Time: 50, Body: []byte("b")}.Append(
		message{Type: flv.Video, Time: 10, Body: []byte("a")}.Append(nil))
	got := fmt.Sprint(splitAggregate(message{Type: typeAggregate, Time: 1000, Body: append(body, 9, 0, 0)}))
	if want := "[{9 1000 [97]} {8 1040 [98]}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzChunks(f *testing.F) {
	f.Add(encode(1, initialChunkSize, []message{
		control(typeAbort, 6), {Type: flv.Video, Time: 1 << 25, Body: make([]byte, 300)}, event(eventPing, 1),
	}))
	f.Fuzz(func(t *testing.T, b []byte) {
		c := newConn(script(string(b)), initialChunkSize)
		readAll(c)
		held := 0
		for _, s := range c.in.streams {
			if s.isOpen {
				held += s.size
			}
		}
		if held+c.in.budget != commandBudget || c.in.budget < 0 {
			t.Errorf("%d bytes are unfinished, and %d are left", held, c.in.budget)
		}
	})
}
