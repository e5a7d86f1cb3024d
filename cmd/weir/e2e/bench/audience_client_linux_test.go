//go:build e2e

package bench

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"weir/cmd/weir/internal/harness"
)

const audienceHost = "edge.example"

type headerField struct{ name, value string }

// An exchange is a GET request and its response.
type exchange struct {
	target   string
	request  []headerField
	status   int
	response http.Header
	body     io.Writer
	done     chan error // HTTP/2 only
}

// A browserClient holds one viewer's connections: one with HTTP/2, and otherwise one for each concurrent request.
// Its first request must run alone. A connection is closed with the context of the request that opened it.
type browserClient struct {
	from      net.Addr
	to        string
	transport audienceTransport
	idle      chan *http1Conn
	h2        *http2Conn
	reader    sync.WaitGroup // of h2
}

func (c *browserClient) get(ctx context.Context, x *exchange) error {
	if c.transport == overHTTP2 {
		return c.getHTTP2(ctx, x)
	}
	var h1 *http1Conn
	select {
	case h1 = <-c.idle:
	default:
		conn, err := c.dial(ctx, "http/1.1")
		if err != nil {
			return err
		}
		h1 = &http1Conn{conn, bufio.NewReader(conn)}
	}
	if err := h1.get(x); err != nil {
		return err
	}
	c.idle <- h1
	return nil
}

func (c *browserClient) getHTTP2(ctx context.Context, x *exchange) error {
	if c.h2 == nil {
		conn, err := c.dial(ctx, "h2")
		if err != nil {
			return err
		}
		c.h2 = newHTTP2Conn(conn)
		c.reader.Go(c.h2.read)
	}
	x.done = make(chan error, 1)
	if err := c.h2.send(x); err != nil {
		return err
	}
	return <-x.done
}

func (c *browserClient) dial(ctx context.Context, protocol string) (net.Conn, error) {
	conn, err := (&net.Dialer{LocalAddr: c.from}).DialContext(ctx, "tcp", c.to)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	if c.transport == overProxy {
		return conn, nil
	}
	config := harness.InsecureTLS()
	config.ServerName = audienceHost
	config.NextProtos = []string{protocol}
	config.CurvePreferences = []tls.CurveID{tls.X25519}
	secure := tls.Client(conn, config)
	return secure, secure.Handshake()
}

// An http1Conn sends header fields in the given order and spelling, which net/http's client does not.
type http1Conn struct {
	net.Conn
	in *bufio.Reader
}

var bodyBuffers = sync.Pool{New: func() any { return new([256 << 10]byte) }}

func (c *http1Conn) get(x *exchange) error {
	b := make([]byte, 0, 1024)
	b = fmt.Appendf(b, "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: keep-alive\r\n", x.target, audienceHost)
	for _, f := range x.request {
		b = append(b, f.name+": "+f.value+"\r\n"...)
	}
	if _, err := c.Write(append(b, "\r\n"...)); err != nil {
		return err
	}
	res, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return err
	}
	x.status, x.response = res.StatusCode, res.Header
	buf := bodyBuffers.Get().(*[256 << 10]byte)
	defer bodyBuffers.Put(buf)
	_, err = io.CopyBuffer(struct{ io.Writer }{x.body}, res.Body, buf[:]) // io.Discard's ReadFrom makes small reads
	return err
}

// An http2Conn has Chromium's settings and flow control. Go's own client sends a WINDOW_UPDATE for almost every read,
// which changes the server's cost. A failure to write a control frame shows in the next read.
type http2Conn struct {
	mu      sync.Mutex // also serializes writes, which are too small to block
	framer  *http2.Framer
	block   bytes.Buffer
	encoder *hpack.Encoder
	nextID  uint32
	streams map[uint32]*exchange
	err     error
	unacked uint32 // bytes of DATA since ackedAt
	ackedAt time.Time
}

const chromiumStreamWindow, chromiumConnWindow = 6 << 20, 15 << 20

func newHTTP2Conn(conn net.Conn) *http2Conn {
	c := &http2Conn{
		framer: http2.NewFramer(conn, conn), nextID: 1, streams: map[uint32]*exchange{}, ackedAt: time.Now(),
	}
	c.encoder = hpack.NewEncoder(&c.block)
	c.framer.ReadMetaHeaders = hpack.NewDecoder(64<<10, nil)
	c.framer.SetMaxReadFrameSize(16 << 10)
	io.WriteString(conn, http2.ClientPreface)
	c.framer.WriteSettings(
		http2.Setting{ID: http2.SettingHeaderTableSize, Val: 64 << 10},
		http2.Setting{ID: http2.SettingEnablePush},
		http2.Setting{ID: http2.SettingInitialWindowSize, Val: chromiumStreamWindow},
		http2.Setting{ID: http2.SettingMaxHeaderListSize, Val: 256 << 10})
	c.framer.WriteWindowUpdate(0, chromiumConnWindow-65535)
	return c
}

func (c *http2Conn) send(x *exchange) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return c.err
	}
	c.block.Reset()
	fields := []headerField{{":method", "GET"}, {":authority", audienceHost}, {":scheme", "https"}, {":path", x.target}}
	fields = append(fields, x.request...)
	for _, f := range append(fields, headerField{"priority", "u=1, i"}) {
		name := strings.ToLower(f.name)
		c.encoder.WriteField(hpack.HeaderField{Name: name, Value: f.value, Sensitive: name == ":path"})
	}
	id := c.nextID
	c.nextID += 2
	c.streams[id] = x
	return c.framer.WriteHeaders(http2.HeadersFrameParam{
		StreamID: id, BlockFragment: c.block.Bytes(), EndStream: true, EndHeaders: true,
		Priority: http2.PriorityParam{Exclusive: true, Weight: 219},
	})
}

func (c *http2Conn) read() {
	frame, err := c.framer.ReadFrame()
	for ; err == nil; frame, err = c.framer.ReadFrame() {
		c.handle(frame)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
	for _, x := range c.streams {
		x.done <- err
	}
}

func (c *http2Conn) handle(frame http2.Frame) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f, ok := frame.(*http2.SettingsFrame); ok && !f.IsAck() {
		c.framer.WriteSettingsAck()
	}
	x := c.streams[frame.Header().StreamID]
	if x == nil {
		return
	}
	var err error
	switch f := frame.(type) {
	case *http2.MetaHeadersFrame:
		x.status, err = strconv.Atoi(f.PseudoValue("status"))
		x.response = http.Header{}
		for _, h := range f.RegularFields() {
			x.response.Add(h.Name, h.Value)
		}
	case *http2.DataFrame:
		_, err = x.body.Write(f.Data())
		c.acknowledge(f.Length)
	case *http2.RSTStreamFrame:
		err = errors.New("stream reset")
	}
	if err != nil || frame.Header().Flags.Has(http2.FlagDataEndStream) {
		delete(c.streams, frame.Header().StreamID)
		x.done <- err
	}
}

// acknowledge restores the connection's window once half of it is used, or after 5 s. No body fills a stream's window.
func (c *http2Conn) acknowledge(n uint32) {
	c.unacked += n
	isDue := c.unacked > chromiumConnWindow/2 || time.Since(c.ackedAt) > 5*time.Second
	if isDue && c.unacked > 0 {
		c.framer.WriteWindowUpdate(0, c.unacked)
		c.unacked, c.ackedAt = 0, time.Now()
	}
}
