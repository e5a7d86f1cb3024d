package rtmp

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/bluenviron/gortmplib/pkg/handshake"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/publish"
)

// Listeners declares -rtmp and -rtmps.
var Listeners = []proxy.ListenerSpec{
	{Name: "rtmp", Protocol: "rtmp",
		Usage: "listen `address` for RTMP publishers and viewers, usually :1935. Empty disables it"},
	{Name: "rtmps", Protocol: "rtmp", TLS: true,
		Usage: "listen `address` for RTMPS (RTMP over TLS), usually :1936. Empty disables it"},
}

const (
	// streamID is the one message stream of a client's connection.
	streamID = 1
	// serverChunkSize keeps most frames in one chunk. Old players take at most 65536.
	serverChunkSize = 60000
)

// Config configures a Server.
type Config struct {
	Feeds        *live.Registry
	Publishers   *publish.Hub
	Gate         proxy.Admitter
	Log          *zap.Logger
	WriteTimeout time.Duration // how long a viewer may accept no data
}

// A Server serves RTMP publishers and viewers.
type Server struct{ cfg Config }

// NewServer returns a server.
func NewServer(cfg Config) *Server { return &Server{cfg} }

// ServeConn implements proxy.ProtocolServer.
func (s *Server) ServeConn(ctx context.Context, client *proxy.ClientConn) {
	c := newConn(client, serverChunkSize)
	v, err := readRequest(c, client.Client)
	if errors.Is(err, errProtocol) {
		s.cfg.Log.Debug("bad RTMP request", zap.Stringer("from", client.Client.Addr), zap.Error(err))
		s.cfg.Gate.Offend(client.Client.Addr.Addr(), proxy.BadRequest)
	}
	switch {
	case err != nil, client.SetDeadline(time.Time{}) != nil:
	case v.Method == methodPublish:
		s.publish(ctx, c, v)
	default:
		s.play(ctx, client, v)
	}
}

// The values of proxy.Viewer.Method.
const (
	methodPlay    = "PLAY"
	methodPublish = "PUBLISH"
)

// readRequest performs the handshake, and responds to commands until the client asks to play or to publish. It skips
// the commands that it does not know.
func readRequest(c *conn, client proxy.Viewer) (*proxy.Viewer, error) {
	if err := acceptHandshake(c); err != nil {
		return nil, err
	}
	var app, tcURL string
	for isConnected := false; ; {
		r, err := c.readCommand()
		switch {
		case err != nil:
		case r.name == "connect":
			app, tcURL, client.UserAgent = r.field(0, "app"), r.field(0, "tcUrl"), r.field(0, "flashVer")
			isConnected, err = true, acceptConnect(c, r)
		case !isConnected:
		case r.name == "createStream":
			err = c.send(0, call("_result", r.transaction, nil, float64(streamID)))
		case r.name == "play", r.name == "publish":
			return newViewer(client, strings.ToUpper(r.name), joinTarget(app, arg[string](r.args, 1), tcURL))
		}
		if err != nil {
			return nil, err
		}
	}
}

// acceptHandshake verifies nothing but the version, since some encoders do not echo S1.
func acceptHandshake(c *conn) error {
	const plain = 3
	if version, err := c.in.r.Peek(1); err != nil {
		return err
	} else if version[0] != plain {
		return fmt.Errorf("%w: version %d", errProtocol, version[0])
	}
	_, _, err := handshake.DoServer(struct {
		io.Reader
		io.Writer
	}{c.in.r, c}, false)
	return err
}

func acceptConnect(c *conn, r command) error {
	const dynamicLimit = 2
	return c.send(0, control(typeWindowAckSize, ackWindow), control(typePeerBandwidth, ackWindow, dynamicLimit),
		control(typeSetChunkSize, serverChunkSize),
		call("_result", r.transaction, object("fmsVer", "FMS/3,0,1,123", "capabilities", 31.0), object(
			"level", "status", "code", "NetConnection.Connect.Success", "description", "Connected",
			"objectEncoding", 0.0)))
}

// joinTarget returns the path and query that a client means. Clients split a URL into application and key at different
// places, and put its query after either or both, or only into tcUrl.
func joinTarget(app, key, tcURL string) string {
	app, appQuery, _ := strings.Cut(app, "?")
	key, keyQuery, _ := strings.Cut(key, "?")
	queries := slices.Compact(slices.DeleteFunc([]string{appQuery, keyQuery}, func(q string) bool { return q == "" }))
	if _, query, ok := strings.Cut(tcURL, "?"); ok && len(queries) == 0 {
		queries = []string{query}
	}
	return strings.TrimSuffix("/"+app+"/"+key+"?"+strings.Join(queries, "&"), "?")
}

// passwordParameters carry a user's name and password, as in MediaMTX.
var passwordParameters = proxy.QueryFilter{"user", "pass"}

func newViewer(client proxy.Viewer, method, target string) (*proxy.Viewer, error) {
	const maxUserAgent = 160
	client.UserAgent = strings.Clone(client.UserAgent[:min(len(client.UserAgent), maxUserAgent)])
	v, err := client.ForTarget(method, target)
	if err != nil || len(target) > maxURL {
		return nil, fmt.Errorf("%w: bad stream name", errProtocol)
	}
	if query, _ := url.ParseQuery(v.Query); query.Has("user") && query.Has("pass") {
		v.Query = passwordParameters.Strip(v.Query)
		v.Authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(query.Get("user")+":"+query.Get("pass")))
	}
	return v, nil
}

// refuse sends a status, and gives the client the write timeout to disconnect. ffmpeg goes on writing after its
// request, and would report a broken pipe instead of the status if the connection were closed at once.
func (s *Server) refuse(c net.Conn, status message) {
	c.SetDeadline(time.Now().Add(s.cfg.WriteTimeout)) //nolint:errcheck // the write reports it
	if _, err := c.Write(encodeShared(status)); err == nil {
		discard(c)
	}
}

// status returns an onStatus command.
func status(level, code, description string) message {
	return call("onStatus", 0, nil, object("level", level, "code", code, "description", description))
}

// describeRefusal returns the text of a refusal, which ffmpeg shows to its user.
func describeRefusal(r *proxy.Refusal) string {
	_, phrase := r.HTTP()
	if r.Detail != "" {
		phrase += fmt.Sprintf(": %.500s", r.Detail)
	}
	return phrase
}
