package rtmp

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"
	"github.com/bluenviron/gortmplib/pkg/handshake"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/media"
)

// idleTimeout is how long a client may stay connected without a stream. Apps connect when their preview opens, and
// publish when the user presses a button.
const idleTimeout = 5 * time.Minute

// The values of proxy.Viewer.Method.
const (
	methodPlay    = "PLAY"
	methodPublish = "PUBLISH"
)

var (
	errSecondStream = errors.New("the connection already has a stream; open another connection")
)

// A dialog is the server's side of the commands on one connection (§7.2). It serves one request at a time.
//
// Some encoders send their media with any message stream ID. The IDs therefore count only once a client has used a
// second one.
type dialog struct {
	*conn
	client proxy.Viewer
	log    *zap.Logger // of the current publisher

	isConnected bool
	app, tcURL  string
	lacks       []media.Codec // the audio codecs of Enhanced RTMP that connect has not announced

	created       uint32 // the number of message streams, which is also the ID of the last
	isMultiplexed bool
	request       request // the current or the last one
}

// A request is a play or a publish command.
type request struct {
	method, key string
	streamID    uint32
}

// handshake verifies nothing but the version, since some encoders do not echo S1.
func (d *dialog) handshake() error {
	const plain = 3
	if version, err := d.in.r.Peek(1); err != nil {
		return err
	} else if version[0] != plain {
		return fmt.Errorf("%w: version %d", errProtocol, version[0])
	}
	_, _, err := handshake.DoServer(struct {
		io.Reader
		io.Writer
	}{d.in.r, d}, false)
	return err
}

// readRequest responds to commands until the client asks to play or to publish.
func (d *dialog) readRequest() error {
	for {
		r, err := d.readCommand()
		switch {
		case err != nil:
		case r.name == "connect":
			err = d.connect(r)
		case !d.isConnected:
			err = d.send(0, call("_error", r.transaction, nil,
				statusObject("error", "NetConnection.Call.Failed", "connect must be the first command")))
		case r.isRequest():
			d.begin(d.requestOf(r))
			return nil
		default:
			err = d.respond(r)
		}
		if err != nil {
			return err
		}
	}
}

func (d *dialog) connect(r command) error {
	const dynamicLimit = 2
	if !d.isConnected { // until now, the front's request timeout has applied
		d.SetDeadline(time.Now().Add(idleTimeout)) //nolint:errcheck // the write reports it
	}
	d.isConnected = true
	d.app, d.tcURL, d.client.UserAgent = r.field(0, "app"), r.field(0, "tcUrl"), r.field(0, "flashVer")
	d.lacks = slices.DeleteFunc(flv.EnhancedAudio(), r.announces)
	return d.send(0, control(typeWindowAckSize, ackWindow), control(typePeerBandwidth, ackWindow, dynamicLimit),
		control(typeSetChunkSize, serverChunkSize),
		call("_result", r.transaction, greeting...))
}

// greeting is the response to connect. It is the same in all releases, and pushes recognize Weir by it: other servers
// have another description or more fields.
var greeting = amf0.Data{
	object("fmsVer", "FMS/3,0,1,123", "capabilities", 31.0),
	object("level", "status", "code", "NetConnection.Connect.Success", "description", "Connected",
		"objectEncoding", 0.0),
}

// callbackCodes are the status codes with which Adobe's server calls a client back, such as onFCPublish for FCPublish.
// Some encoders wait for that.
var callbackCodes = map[string]string{
	"FCPublish":   "NetStream.Publish.Start",
	"FCUnpublish": "NetStream.Unpublish.Success",
	"FCSubscribe": "NetStream.Play.Start",
}

// respond responds to a command that is not a request. Unknown calls succeed, as with SRS and ffmpeg, since clients may
// give up at an error.
func (d *dialog) respond(r command) error {
	switch r.name {
	case "createStream":
		d.created++
		if d.created > 1 {
			d.separateStreams()
		}
		return d.send(0, call("_result", r.transaction, nil, float64(d.created)))
	case "getStreamLength":
		return d.reply(r, 0.0)
	}
	err := d.reply(r, nil)
	if code := callbackCodes[r.name]; code != "" && err == nil {
		return d.send(0, call("on"+r.name, 0, nil, statusObject("status", code, r.name)))
	}
	return err
}

func (c command) isRequest() bool { return c.name == "play" || c.name == "publish" }

// requestOf returns the request in the command that was read last.
func (d *dialog) requestOf(r command) request {
	next := request{strings.ToUpper(r.name), arg[string](r.args, 1), cmp.Or(d.in.streamID, d.created, streamID)}
	if d.request.streamID != 0 && next.streamID != d.request.streamID {
		d.separateStreams()
	}
	return next
}

func (d *dialog) separateStreams() { d.isMultiplexed, d.onlyStream = true, d.request.streamID }

func (d *dialog) begin(r request) {
	d.request = r
	if d.isMultiplexed {
		d.onlyStream = r.streamID
	}
}

// viewer returns the client as the viewer or the publisher of its request. The error is a *proxy.Refusal.
func (d *dialog) viewer() (*proxy.Viewer, error) {
	return newViewer(d.client, d.request.method, splitTarget(d.app, d.request.key, d.tcURL))
}

func (d *dialog) confirmPublish() error {
	id := d.request.streamID
	return d.send(id, event(eventStreamBegin, id), status("status", "NetStream.Publish.Start", "Publishing"))
}

// handleWhilePublishing responds to a command, and returns an error if that ends the stream.
func (d *dialog) handleWhilePublishing(r command) error {
	if !r.isRequest() {
		d.respond(r) //nolint:errcheck // what the encoder has sent can still be read
		if d.isUnpublish(r) {
			return publish.ErrEnded
		}
		return nil
	}
	next := d.requestOf(r)
	if d.isRepeated(next) {
		d.begin(next)
		return d.confirmPublish()
	}
	d.log.Info("publisher refused", zap.Error(errSecondStream))
	if next.streamID == d.request.streamID { // the media of the two could not be told apart
		return &proxy.Refusal{Reason: proxy.BadRequest, Detail: errSecondStream.Error(), Err: errSecondStream}
	}
	return d.refuseSecond(next)
}

func (d *dialog) isRepeated(r request) bool {
	return r.method == d.request.method && r.key == d.request.key
}

func (d *dialog) refuseSecond(r request) error {
	code := "NetStream.Play.Failed"
	if r.method == methodPublish {
		code = "NetStream.Publish.Rejected"
	}
	return d.send(r.streamID, status("error", code, errSecondStream.Error()))
}

// isUnpublish reports whether the command that was read last ends the current request.
func (d *dialog) isUnpublish(r command) bool {
	switch r.name {
	case "closeStream":
		return !d.isOtherStream(d.in.streamID)
	case "deleteStream":
		return !d.isOtherStream(uint32(arg[float64](r.args, 1)))
	case "FCUnpublish":
		return !d.isMultiplexed || arg[string](r.args, 1) == d.request.key
	}
	return false
}

// unpublish confirms the end of a stream. The encoder may then publish again.
func (d *dialog) unpublish() error {
	d.SetDeadline(time.Now().Add(idleTimeout)) //nolint:errcheck // the write reports it
	return d.send(d.request.streamID, status("status", "NetStream.Unpublish.Success", "Unpublished"))
}

// serveWhilePlaying responds to a viewer's pings and commands until it leaves.
func (d *dialog) serveWhilePlaying() {
	for {
		r, err := d.readCommand()
		switch {
		case err != nil:
		case !r.isRequest():
			err = d.respond(r)
		case !d.isRepeated(d.requestOf(r)):
			err = d.refuseSecond(d.requestOf(r))
		}
		if err != nil {
			discard(d.Conn) // a viewer that sends invalid RTMP can still watch
			return
		}
	}
}
