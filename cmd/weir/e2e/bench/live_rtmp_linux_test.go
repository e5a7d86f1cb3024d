//go:build e2e

package bench

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"os"
	"strings"
	"time"

	"weir/cmd/weir/internal/harness"
)

// Types of RTMP messages and FLV tags.
const (
	tagChunkSize = 1
	tagControl   = 4
	tagVideo     = 9
	tagData      = 18
	tagCommand   = 20
)

// A tag is an FLV tag or an RTMP message.
type tag struct {
	kind byte
	ms   int
	body []byte
}

// isFrame reports whether t is an H.264 frame, and not a sequence header.
func (t tag) isFrame() bool { return t.kind == tagVideo && len(t.body) > 13 && t.body[1] == 1 }

// nextTag reads an FLV tag, after the size of the previous one.
func (r *fieldReader) nextTag() tag {
	h := r.take(15)
	t, size := tag{kind: h[4], ms: uint24(h[8:])}, uint24(h[5:])
	t.body = r.take(size)
	return t
}

const flvHeaderSize = 9

// readFLV returns the messages that publish a file.
func readFLV(name string) (tags []tag, err error) {
	file, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	r := newFieldReader(bytes.NewReader(file[flvHeaderSize:]))
	for t := r.nextTag(); r.err == nil; t = r.nextTag() {
		t.body = bytes.Clone(t.body)
		if t.kind == tagData {
			t.body = append(amf("@setDataFrame"), t.body...)
		}
		tags = append(tags, t)
	}
	if !errors.Is(r.err, io.EOF) {
		return nil, r.err
	}
	return tags, nil
}

// An rtmpClient is a minimal RTMP connection. It does not decode timestamps. Its first error is kept in err.
type rtmpClient struct {
	*fieldReader
	conn      net.Conn
	key       string // the stream key of its URL
	streamID  uint32
	out       []byte
	chunkSize int // of the server
	chunks    [64]struct {
		tag
		size int
	}
}

const rtmpChunkSize = 4096 // as in OBS

// dialRTMP connects, and creates a message stream.
func (c *liveClient) dialRTMP(url string) (*rtmpClient, error) {
	const handshakeSize = 1536
	addr, key, _ := strings.Cut(strings.TrimPrefix(url, "rtmp://"), "/live/")
	conn, err := c.dial(addr)
	if err != nil {
		return nil, err
	}
	r := &rtmpClient{fieldReader: newFieldReader(conn), conn: conn, key: key, chunkSize: 128}
	r.write(append([]byte{3}, make([]byte, handshakeSize)...))
	r.write(r.take(1 + handshakeSize)[1:])
	r.take(handshakeSize)
	r.send(tag{kind: tagChunkSize, body: binary.BigEndian.AppendUint32(nil, rtmpChunkSize)})
	r.call("_result", "connect", 1, map[string]string{"app": "live", "tcUrl": "rtmp://" + addr + "/live"})
	result := r.call("_result", "createStream", 2, nil)
	if r.err != nil {
		return nil, r.err
	}
	r.streamID = uint32(math.Float64frombits(binary.BigEndian.Uint64(result[len(result)-8:])))
	return r, nil
}

func (r *rtmpClient) write(b []byte) {
	if r.err == nil {
		_, r.err = r.conn.Write(b)
	}
}

// send writes a message in one call.
func (r *rtmpClient) send(t tag) {
	id, streamID, n := 3+t.kind&15, r.streamID, len(t.body)
	if t.kind <= tagControl {
		id, streamID = 2, 0
	}
	b := append(r.out[:0], id, byte(t.ms>>16), byte(t.ms>>8), byte(t.ms), byte(n>>16), byte(n>>8), byte(n), t.kind)
	b = binary.LittleEndian.AppendUint32(b, streamID)
	for i := 0; i < n; i += rtmpChunkSize {
		if i > 0 {
			b = append(b, 0xc0|id)
		}
		b = append(b, t.body[i:min(n, i+rtmpChunkSize)]...)
	}
	r.out = b
	r.write(b)
}

// next returns the next message, which is valid until the next call. The server's chunk stream IDs must be under 64,
// and its timestamps must fit 24 bits.
func (r *rtmpClient) next() tag {
	for r.err == nil {
		first := r.take(1)[0]
		format, s := first>>6, &r.chunks[first&63]
		header := r.take([4]int{11, 7, 3, 0}[format])
		if format < 2 {
			s.size, s.kind = uint24(header[3:]), header[6]
		}
		s.body = append(s.body, r.take(min(r.chunkSize, s.size-len(s.body)))...)
		if len(s.body) < s.size || r.err != nil {
			continue
		}
		t := s.tag
		s.body = s.body[:0]
		if t.kind == tagChunkSize {
			r.chunkSize = int(binary.BigEndian.Uint32(t.body))
		}
		return t
	}
	return tag{}
}

// call sends a command, and returns the first command of the server that contains want.
func (r *rtmpClient) call(want string, command ...any) []byte {
	r.send(tag{kind: tagCommand, body: amf(command...)})
	for r.err == nil {
		if t := r.next(); t.kind == tagCommand && bytes.Contains(t.body, []byte(want)) {
			return t.body
		}
	}
	return nil
}

// amf encodes values in AMF0.
func amf(values ...any) (b []byte) {
	for _, v := range values {
		switch v := v.(type) {
		case nil:
			b = append(b, 5)
		case int:
			b = binary.BigEndian.AppendUint64(append(b, 0), math.Float64bits(float64(v)))
		case string:
			b = append(binary.BigEndian.AppendUint16(append(b, 2), uint16(len(v))), v...)
		case map[string]string:
			b = append(b, 3)
			for key, value := range v {
				b = append(b, amf(key, value)[1:]...) // a key has no type marker
			}
			b = append(b, 0, 0, 9)
		}
	}
	return b
}

// publish sends the tags, each at its time.
func (c *liveClient) publish(url string, tags []tag) error {
	r, err := c.dialRTMP(url)
	if err != nil {
		return err
	}
	r.call("NetStream.Publish.Start", "publish", 3, nil, r.key, "live")
	start := time.Now()
	for _, t := range tags {
		if r.err != nil || !harness.SleepUntil(c.load.ctx, start.Add(time.Duration(t.ms)*time.Millisecond)) {
			break
		}
		if t.isFrame() {
			c.frames.Add(1)
			c.sentAt.Store(frameID(0).with(t.body), time.Now())
		}
		r.send(t)
	}
	return cmp.Or(r.err, errors.New("the clip has ended"))
}

// playRTMP answers no pings and sends no acknowledgments, and so suits runs of under a minute.
func (c *liveClient) playRTMP(url string) error {
	r, err := c.dialRTMP(url)
	if err != nil {
		return err
	}
	r.send(tag{kind: tagCommand, body: amf("play", 3, nil, r.key, -2000)})
	for r.err == nil {
		c.receive(r.next())
	}
	return r.err
}

func (c *liveClient) playFLV(url string) error {
	r, err := c.get(url)
	if err != nil {
		return err
	}
	r.take(flvHeaderSize)
	for r.err == nil {
		c.receive(r.nextTag())
	}
	return r.err
}

func (c *liveClient) receive(t tag) {
	if t.isFrame() {
		c.frames.Add(1)
		c.arrived(frameID(0).with(t.body))
	}
}
