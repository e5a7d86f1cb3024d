package rtmp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
)

// Listeners declares -rtmp and -rtmps.
var Listeners = []proxy.ListenerSpec{
	{Name: "rtmp", Protocol: "rtmp",
		Usage: "listen `address` for RTMP publishers and viewers, usually :1935. Empty disables it"},
	{Name: "rtmps", Protocol: "rtmp", TLS: true,
		Usage: "listen `address` for RTMPS (RTMP over TLS), usually :1936. Empty disables it"},
}

const (
	// streamID is the first message stream of a client's connection, and usually the only one.
	streamID = 1
	// serverChunkSize keeps most frames in one chunk. Old players take at most 65536.
	serverChunkSize = 60000
)

// Config configures a Server.
type Config struct {
	Feeds        *live.Registry
	Publishers   *publish.Hub
	Gate         proxy.Admitter
	Recorder     *outcome.Recorder // may be nil
	Log          *zap.Logger
	WriteTimeout time.Duration // how long a viewer may accept no data
}

// A Server serves RTMP publishers and viewers.
type Server struct{ cfg Config }

// NewServer returns a server.
func NewServer(cfg Config) *Server { return &Server{cfg} }

// ServeConn implements proxy.ProtocolServer.
func (s *Server) ServeConn(ctx context.Context, client *proxy.ClientConn) {
	d := &dialog{conn: newConn(client, serverChunkSize), client: client.Client}
	err := d.handshake()
	for err == nil {
		err = s.serveRequest(ctx, d)
	}
	if errors.Is(err, errProtocol) {
		s.cfg.Log.Debug("bad RTMP request", zap.Stringer("from", client.Client.Addr), zap.Error(err))
		s.cfg.Gate.Offend(client.Client.Addr.Addr(), proxy.BadRequest)
	}
}

// errDone ends a connection whose request has been served or refused.
var errDone = errors.New("the request has ended")

// serveRequest waits for a play or a publish command, and serves it. It returns nil if another one may follow.
func (s *Server) serveRequest(ctx context.Context, d *dialog) error {
	if err := d.readRequest(); err != nil {
		return err
	}
	if err := d.SetDeadline(time.Time{}); err != nil {
		return err
	}
	if d.request.method == methodPlay {
		return s.play(ctx, d)
	}
	err := s.publish(ctx, d)
	if r, ok := errors.AsType[*proxy.Refusal](err); ok {
		s.refuse(d, publishRefusal(r))
	}
	if !errors.Is(err, publish.ErrEnded) {
		return errDone
	}
	return d.unpublish()
}

// refuse sends a status, and gives the client the write timeout to disconnect. ffmpeg goes on writing after its
// request, and would report a broken pipe instead of the status if the connection were closed at once.
func (s *Server) refuse(d *dialog, status message) {
	d.SetDeadline(time.Now().Add(s.cfg.WriteTimeout)) //nolint:errcheck // the write reports it
	if _, err := d.Write(encodeFor(d.request.streamID, status)); err == nil {
		discard(d.Conn)
	}
}

func discard(c net.Conn) {
	// io.Copy would hold 8 KiB for as long as the client stays.
	io.CopyBuffer(struct{ io.Writer }{io.Discard}, c, make([]byte, 128)) //nolint:errcheck // it has left
}

// status returns an onStatus command.
func status(level, code, description string) message {
	return call("onStatus", 0, nil, statusObject(level, code, description))
}

func statusObject(level, code, description string) amf0.Object {
	return object("level", level, "code", code, "description", description)
}

// describeRefusal returns the text of a refusal, which ffmpeg shows to its user.
func describeRefusal(r *proxy.Refusal) string {
	_, phrase := r.HTTP()
	if r.Detail != "" {
		phrase += fmt.Sprintf(": %.500s", r.Detail)
	}
	return phrase
}
