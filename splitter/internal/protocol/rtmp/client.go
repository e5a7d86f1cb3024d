package rtmp

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/bluenviron/gortmplib/pkg/amf0"
	"github.com/bluenviron/gortmplib/pkg/handshake"

	"weir/proxy"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
)

// clientChunkSize is the chunk size of OBS, which every platform accepts.
const clientChunkSize = 4096

// A client is a connection to an RTMP server, with one message stream.
type client struct {
	*conn
	key    string // the stream name, which is often a secret
	stream uint32
}

// splitURL returns the application and the stream key of a URL. The application is the first segment of the path, in
// which %2F stands for a slash. The key is the rest with the query, to which a user and password are added in the form
// that Weir and MediaMTX take.
func splitURL(u *url.URL) (app, key string) {
	app, key, _ = strings.Cut(strings.TrimPrefix(u.EscapedPath(), "/"), "/")
	app, _ = url.PathUnescape(app) // it has been parsed
	query := u.RawQuery
	if password, ok := u.User.Password(); ok {
		query += "&" + url.Values{"user": {u.User.Username()}, "pass": {password}}.Encode()
	}
	if query != "" {
		key += "?" + strings.TrimPrefix(query, "&")
	}
	return app, key
}

// maxURL bounds the URL of a source or a push, so that its parts fit AMF strings.
const maxURL = 8 << 10

// connect performs the handshakes on a link, connects to the application of its URL, and creates a stream.
func connect(ctx context.Context, l *proxy.Link) (*client, error) {
	if len(l.URL.String()) > maxURL {
		return nil, fmt.Errorf("the URL has over %d bytes", maxURL)
	}
	nc, err := l.Secure(ctx)
	if err != nil {
		return nil, err
	}
	app, key := splitURL(l.URL)
	c := &client{conn: newConn(nc, clientChunkSize), key: key}
	defer c.interrupt(ctx)()
	if _, _, err := handshake.DoClient(nc, false, false); err != nil {
		return nil, fmt.Errorf("RTMP handshake: %w", cause(ctx, err))
	}
	if err := c.createStream(app, l.URL.Scheme+"://"+l.URL.Host+"/"+app); err != nil {
		return nil, fmt.Errorf("RTMP connect: %w", cause(ctx, err))
	}
	return c, nil
}

func (c *client) createStream(app, tcURL string) error {
	var codecs amf0.StrictArray
	for _, name := range flv.FourCCs {
		codecs = append(codecs, name)
	}
	const allAudio, allVideo = 4071.0, 252.0 // nginx-rtmp sends a player only the codecs that it names
	err := c.send(0, control(typeSetChunkSize, clientChunkSize), call("connect", 1, object(
		"app", app, "type", "nonprivate", "flashVer", "FMLE/3.0 (compatible; Weir)", "tcUrl", tcURL,
		"audioCodecs", allAudio, "videoCodecs", allVideo, "fourCcList", codecs)))
	if err == nil {
		_, err = c.await(func(r command) bool { return r.name == "_result" })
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
			err = c.checkStatus(r)
		}
		if err != nil || matches(r) {
			return r, err
		}
	}
}

// checkStatus returns an error if a command says that the server has refused or ended the stream.
func (c *client) checkStatus(r command) error {
	code, reason := r.field(1, "code"), proxy.OriginBad
	switch {
	case strings.HasSuffix(code, "NotFound"):
		reason = proxy.NotFound
	case code == "NetStream.Play.Stop", code == "NetStream.Play.UnpublishNotify":
		return &live.SourceError{
			Reason: proxy.OriginDown, IsStreamOnly: true, Err: fmt.Errorf("the server sent %s: %w", code, io.EOF),
		}
	case strings.HasSuffix(code, ".Rejected"), strings.HasSuffix(code, ".Unauthorized"):
		reason = proxy.OriginRefused
	case r.field(1, "level") != "error", code == "NetConnection.Call.Failed": // the latter for an optional command
		return nil
	}
	err := fmt.Errorf("the server sent %.60q: %.200q", c.conceal(code), c.conceal(r.field(1, "description")))
	return &live.SourceError{Reason: reason, IsStreamOnly: true, Err: err}
}

// conceal removes the parts of the stream key from a server's text.
func (c *client) conceal(text string) string {
	const minSecret = 4
	for part := range strings.FieldsFuncSeq(c.key, func(r rune) bool { return strings.ContainsRune("/?&=", r) }) {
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
	return c.send(c.stream, call("play", 0, nil, c.key, liveOrRecorded),
		event(eventSetBufferLength, c.stream, bufferMillis))
}

// publish announces the stream, and waits until the server accepts it.
func (c *client) publish(ctx context.Context) error {
	defer c.interrupt(ctx)()
	err := c.send(0, call("releaseStream", 0, nil, c.key), call("FCPublish", 0, nil, c.key))
	if err == nil {
		err = c.send(c.stream, call("publish", 0, nil, c.key, "live"))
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
