package rtmp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/bluenviron/gortmplib/pkg/amf0"
	"github.com/bluenviron/gortmplib/pkg/handshake"

	"weir/proxy"
	"weir/proxy/sys/tcp"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
)

const (
	// clientChunkSize is the chunk size of OBS, which every platform accepts.
	clientChunkSize = 4096
	// maxURL bounds the URL of a source or a push, so that its parts fit AMF strings.
	maxURL = 8 << 10
	// maxConnections limits the connections of one attempt. Adobe's authentication takes three.
	maxConnections = 8
)

// A client is a connection to an RTMP server, with one message stream.
type client struct {
	*conn
	endpoint
	stream   uint32
	greeting command // the server's response to connect
}

// A borrowedConn is the connection of a proxy.Link, which only the link's owner may close.
type borrowedConn struct{ net.Conn }

// TCP returns the socket for batched reads, or nil.
func (c borrowedConn) TCP() *net.TCPConn { return tcp.SocketOf(c.Conn) }

// Close only tells the server that nothing more will come.
func (c borrowedConn) Close() error {
	if err := tcp.CloseWrite(c.Conn); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// connect connects to the application of e over nc, and creates a stream. For a redirect or an authentication, it makes
// further connections to the IP address of nc. It closes each connection but the one that it returns.
func connect(ctx context.Context, nc net.Conn, e endpoint) (*client, error) {
	for n := 1; ; n++ {
		c := &client{endpoint: e}
		err := c.open(ctx, nc)
		if err == nil {
			return c, nil
		}
		nc.Close()
		rejected, ok := errors.AsType[*statusError](err)
		if !ok || n == maxConnections {
			return nil, err
		}
		if err := e.follow(rejected); err != nil {
			return nil, fmt.Errorf("RTMP connect: %w", err)
		}
		ip, _, _ := net.SplitHostPort(nc.RemoteAddr().String())
		_, port := e.hostPort()
		if nc, err = (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(ip, port)); err != nil {
			return nil, err
		}
	}
}

func (c *client) open(ctx context.Context, nc net.Conn) error {
	if len(c.tcURL())+len(c.auth)+len(c.streamName()) > maxURL {
		return fmt.Errorf("the URL has over %d bytes", maxURL)
	}
	nc, err := (&proxy.Link{Conn: nc, TLS: c.tls, Origin: c.host}).Secure(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", live.ErrHandshake, err)
	}
	c.conn = newConn(nc, clientChunkSize)
	defer c.interrupt(ctx)()
	if _, _, err := handshake.DoClient(c.conn, false, false); err != nil {
		return fmt.Errorf("%w: %w", live.ErrHandshake, cause(ctx, err))
	}
	if c.onHandshake != nil {
		c.onHandshake()
	}
	if err := c.createStream(withQuery(c.app, c.auth), withQuery(c.tcURL(), c.auth)); err != nil {
		return fmt.Errorf("RTMP connect: %w", cause(ctx, err))
	}
	return nil
}

func (c *client) createStream(app, tcURL string) error {
	var codecs amf0.StrictArray
	for _, name := range flv.FourCCs {
		codecs = append(codecs, name)
	}
	const allAudio, allVideo = 4071.0, 252.0     // nginx-rtmp sends a player only the codecs that it names
	const canReconnect, canMultitrack = 1.0, 2.0 // Enhanced RTMP's capsEx
	properties := object(
		"app", app, "type", "nonprivate", "flashVer", c.flashVer(), "tcUrl", tcURL,
		"audioCodecs", allAudio, "videoCodecs", allVideo, "fourCcList", codecs,
		"capsEx", canReconnect+canMultitrack)
	if c.page != "" {
		properties = append(properties, object("pageUrl", c.page)...)
	}
	if c.swf != "" {
		properties = append(properties, object("swfUrl", c.swf)...)
	}
	err := c.send(0, control(typeSetChunkSize, clientChunkSize), call("connect", 1, properties))
	if err == nil {
		c.greeting, err = c.await(func(r command) bool { return r.name == "_result" })
	}
	if err == nil {
		err = c.send(0, call("createStream", 2, nil))
	}
	if err != nil {
		return err
	}
	// Some servers give every result the transaction number 0, so this one is known by its stream ID.
	r, err := c.await(func(r command) bool { return r.name == "_result" && arg[float64](r.args, 1) > 0 })
	c.stream = uint32(arg[float64](r.args, 1))
	return err
}

// await reads commands until one matches, or reports an error.
func (c *client) await(matches func(command) bool) (command, error) {
	for {
		r, err := c.readCommand()
		if err == nil {
			err = c.handle(r)
		}
		if err != nil || matches(r) {
			return r, err
		}
	}
}

// handle responds to a call of the server, such as a bandwidth check, and then checks it as a status.
func (c *client) handle(r command) error {
	c.reply(r, nil) //nolint:errcheck // what the server has sent can still be read
	return c.checkStatus(r)
}

// codeReconnect is the status with which an Enhanced RTMP server asks a client to connect again.
const codeReconnect = "NetConnection.Connect.ReconnectRequest"

// A statusError is a command with which a server has refused or ended a stream.
type statusError struct {
	status command
	err    *live.SourceError
}

func (e *statusError) Error() string { return e.err.Error() }
func (e *statusError) Unwrap() error { return e.err }

// redirect returns the tcUrl to which the server sends the client, if any.
func (e *statusError) redirect() (tcURL string, ok bool) {
	ex, _ := arg[amf0.Object](e.status.args, 1).Get("ex")
	details, _ := ex.(amf0.Object)
	return details.GetString("redirect")
}

// checkStatus returns a *statusError if a command says that the server has refused or ended the stream.
func (c *client) checkStatus(r command) error {
	code, reason := r.field(1, "code"), proxy.OriginBad
	switch {
	case strings.HasSuffix(code, "NotFound"):
		reason = proxy.NotFound
	case code == "NetStream.Play.Stop", code == "NetStream.Play.UnpublishNotify", code == codeReconnect:
		return &statusError{r, &live.SourceError{
			Reason: proxy.OriginDown, IsStreamOnly: true, Err: fmt.Errorf("the server sent %s: %w", code, io.EOF),
		}}
	case strings.HasSuffix(code, ".Rejected"), strings.HasSuffix(code, ".Unauthorized"),
		r.field(1, "description") == "authentication failed": // MediaMTX sends it with NetStream.Play.Failed
		reason = proxy.OriginRefused
	case r.field(1, "level") != "error", code == "NetConnection.Call.Failed": // the latter for an optional command
		return nil
	}
	err := fmt.Errorf("the server sent %.60q: %.200q", c.conceal(code), c.conceal(r.field(1, "description")))
	return &statusError{r, &live.SourceError{Reason: reason, IsStreamOnly: true, Err: err}}
}

// conceal removes the parts of the stream key and the credentials from a server's text.
func (c *client) conceal(text string) string {
	const minSecret = 4
	_, response, _ := strings.Cut(c.auth, "&response=")
	_, appQuery, _ := strings.Cut(c.app, "?")
	isSeparator := func(r rune) bool { return strings.ContainsRune("/?&=", r) }
	for part := range strings.FieldsFuncSeq(c.streamName()+"&"+appQuery+"&"+response, isSeparator) {
		if len(part) >= minSecret {
			text = strings.ReplaceAll(text, part, "***")
		}
	}
	return text
}

// play requests the stream. It does not wait for a status, since some servers send media first.
func (c *client) play() error {
	const liveOrRecorded, bufferMillis = -2000.0, 3000
	c.expectMedia()
	return c.send(c.stream, call("play", 0, nil, c.streamName(), liveOrRecorded),
		event(eventSetBufferLength, c.stream, bufferMillis))
}

// publish announces the stream, and waits until the server accepts it.
func (c *client) publish(ctx context.Context) error {
	defer c.interrupt(ctx)()
	name := c.streamName()
	err := c.send(0, call("releaseStream", 0, nil, name), call("FCPublish", 0, nil, name))
	if err == nil {
		err = c.send(c.stream, call("publish", 0, nil, name, "live"))
	}
	if err == nil {
		_, err = c.await(func(r command) bool {
			return r.name == "onStatus" && r.field(1, "code") == "NetStream.Publish.Start"
		})
	}
	if err != nil {
		return fmt.Errorf("RTMP publish: %w", cause(ctx, err))
	}
	return nil
}
