package progressive

import (
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"weir/splitter/internal/live"
	"weir/splitter/internal/netio"
	"weir/splitter/mp4"
)

// An outlet is how a feed's MP4 goes to a viewer over HTTP or a WebSocket. Whoever takes nothing for the lag gets an error.
type outlet interface {
	declare(context.Context, *mp4.InitSegment) error // before the bytes of a head
	write(context.Context, []byte) error
	end(whole bool) // whole: all has been written that there was
}

// outletFor begins the answer. A page may ask for a WebSocket: browsers have few connections for plain answers, of
// which an endless one keeps one busy. The context is done when the viewer has gone.
func (s *server) outletFor(w http.ResponseWriter, r *http.Request, f *live.Feed) (outlet, context.Context, error) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		ctx, leave := context.WithCancel(r.Context())
		return &reply{w: w, rc: http.NewResponseController(w), lag: s.Lag, leave: leave, shared: r.ProtoMajor != 1 || r.ProtoMinor == 0, chunks: chunkCaches.Of(f)}, ctx, nil
	}
	conn, err := websocket.Accept(w, r, nil) // of pages of other hosts none: cookies come with it
	if err != nil {
		return &socket{}, r.Context(), err
	}
	ctx := conn.CloseRead(r.Context())
	return &socket{conn, s.Lag}, ctx, nil
}

// A reply is an answer of HTTP that does not end. It takes the connection from net/http if it can, which would write each piece
// by three system calls.
type reply struct {
	w      http.ResponseWriter
	rc     *http.ResponseController
	lag    time.Duration
	leave  func() // tells that the viewer has gone
	shared bool   // net/http keeps the connection
	bare   bool   // the answer ends with the connection: old radios know no chunks
	chunks *chunks

	conn net.Conn      // taken from net/http; nil before
	gone chan struct{} // closed when nothing is read from conn any more
	by   time.Time     // the write deadline of conn

	direct *netio.NonblockingWriter // writes to conn without waiting; nil: it cannot
	riding bool                     // it does
}

func (o *reply) declare(_ context.Context, head *mp4.InitSegment) error {
	h := o.w.Header()
	h.Set("Content-Type", head.Type)
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("X-Accel-Buffering", "no") // nginx would hold it back
	return nil
}

// take has the header sent, and takes the connection.
func (o *reply) take() {
	if o.shared {
		return
	}
	o.w.Header().Set("Connection", "close")
	o.w.WriteHeader(http.StatusOK)
	conn, from, err := o.rc.Hijack()
	if o.shared = err != nil; o.shared { // in process there is none
		return
	}
	o.conn, o.gone, o.direct = conn, make(chan struct{}), netio.NewNonblockingWriter(conn)
	go o.notice(from)
}

// notice waits until the viewer has gone. It ends with the connection.
func (o *reply) notice(from io.Reader) {
	defer close(o.gone)
	defer o.leave()
	io.Copy(io.Discard, from) //nolint:errcheck // it is over in any case
}

func (o *reply) write(_ context.Context, b []byte) error {
	if o.conn == nil {
		o.take()
	}
	if o.conn != nil && o.bare {
		return o.send(b)
	}
	if o.conn != nil {
		return o.send(o.chunks.of(b))
	}
	o.rc.SetWriteDeadline(time.Now().Add(o.lag)) //nolint:errcheck // there is none in process
	if _, err := o.w.Write(b); err != nil {
		return err
	}
	return o.rc.Flush()
}

// chunks remember the newest piece of a feed as a chunk (RFC 9112 §7.1): it is made once, not for each viewer.
type chunks struct{ last atomic.Pointer[chunk] }

var chunkCaches = live.Kind[*chunks]{New: func(*live.Feed) *chunks { return &chunks{} }}

// Close implements live.Output.
func (*chunks) Close(context.Context) {}

type chunk struct{ piece, text []byte }

// of returns a piece as a chunk. Pieces have bytes, which never change.
func (c *chunks) of(piece []byte) []byte {
	if last := c.last.Load(); last != nil && &last.piece[0] == &piece[0] && len(last.piece) == len(piece) {
		return last.text
	}
	text := append(strconv.AppendInt(make([]byte, 0, len(piece)+12), int64(len(piece)), 16), "\r\n"...)
	text = append(append(text, piece...), "\r\n"...)
	c.last.Store(&chunk{piece, text})
	return text
}

// send gives the viewer three quarters of the lag at least: to move the deadline costs more than to read the clock.
func (o *reply) send(b []byte) error {
	if o.riding {
		return o.direct.Write(b)
	}
	if now := time.Now(); o.by.Sub(now) < o.lag*3/4 {
		o.by = now.Add(o.lag)
		o.conn.SetWriteDeadline(o.by) //nolint:errcheck // the write says it
	}
	_, err := o.conn.Write(b)
	return err
}

func (o *reply) end(whole bool) {
	defer o.leave()
	if o.conn == nil {
		o.rc.SetWriteDeadline(time.Time{}) //nolint:errcheck // likewise
		return
	}
	if whole && !o.bare {
		o.send([]byte("0\r\n\r\n")) //nolint:errcheck // the viewer may have gone
	}
	o.conn.Close()
	<-o.gone
}

// A socket is a WebSocket. The type of what comes stands in a message of text, and each piece is a message.
type socket struct {
	conn *websocket.Conn // nil: it was refused
	lag  time.Duration
}

func (o *socket) declare(ctx context.Context, head *mp4.InitSegment) error {
	return o.message(ctx, websocket.MessageText, []byte(head.Type))
}

func (o *socket) write(ctx context.Context, b []byte) error {
	return o.message(ctx, websocket.MessageBinary, b)
}

func (o *socket) message(ctx context.Context, kind websocket.MessageType, b []byte) error {
	ctx, cancel := context.WithTimeout(ctx, o.lag)
	defer cancel()
	return o.conn.Write(ctx, kind, b)
}

func (o *socket) end(bool) {
	if o.conn != nil {
		o.conn.CloseNow() //nolint:errcheck // the viewer may have gone
	}
}

// endless begins an answer that does not end. It has no chunks, which televisions and old radios do not know.
func (s *server) endless(w http.ResponseWriter, r *http.Request, media string) (context.Context, *reply) {
	h := w.Header()
	h.Set("Content-Type", media)
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("X-Accel-Buffering", "no")       // nginx would hold it back
	h.Set("Transfer-Encoding", "identity") // no chunks
	ctx, leave := context.WithCancel(r.Context())
	return ctx, &reply{w: w, rc: http.NewResponseController(w), lag: s.Lag, leave: leave, shared: r.ProtoMajor != 1, bare: true}
}
