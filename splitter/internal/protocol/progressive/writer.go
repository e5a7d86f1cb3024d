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
type streamWriter interface {
	setInit(context.Context, *mp4.InitSegment) error // before the bytes of a head
	write(context.Context, []byte) error
	end(complete bool) // whole: all has been written that there was
}

// outletFor begins the answer. A page may ask for a WebSocket: browsers have few connections for plain answers, of
// which an endless one keeps one busy. The context is done when the viewer has gone.
func (s *server) newMP4Writer(w http.ResponseWriter, r *http.Request, f *live.Feed) (streamWriter, context.Context, error) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		ctx, leave := context.WithCancel(r.Context())
		return &httpWriter{w: w, rc: http.NewResponseController(w), lag: s.Lag, cancel: leave, usesNetHTTP: r.ProtoMajor != 1 || r.ProtoMinor == 0, chunks: chunkCaches.Of(f)}, ctx, nil
	}
	conn, err := websocket.Accept(w, r, nil) // of pages of other hosts none: cookies come with it
	if err != nil {
		return &websocketWriter{}, r.Context(), err
	}
	ctx := conn.CloseRead(r.Context())
	return &websocketWriter{conn, s.Lag}, ctx, nil
}

// A reply is an answer of HTTP that does not end. It takes the connection from net/http if it can, which would write each piece
// by three system calls.
type httpWriter struct {
	w           http.ResponseWriter
	rc          *http.ResponseController
	lag         time.Duration
	cancel      func() // tells that the viewer has gone
	usesNetHTTP bool   // net/http keeps the connection
	unchunked   bool   // the answer ends with the connection: old radios know no chunks
	chunks      *chunkCache

	conn     net.Conn      // taken from net/http; nil before
	closed   chan struct{} // closed when nothing is read from conn any more
	deadline time.Time     // the write deadline of conn

	nonblocking   *netio.NonblockingWriter // writes to conn without waiting; nil: it cannot
	isNonblocking bool                     // it does
}

func (o *httpWriter) setInit(_ context.Context, head *mp4.InitSegment) error {
	h := o.w.Header()
	h.Set("Content-Type", head.Type)
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("X-Accel-Buffering", "no") // nginx would hold it back
	return nil
}

// take has the header sent, and takes the connection.
func (o *httpWriter) hijack() {
	if o.usesNetHTTP {
		return
	}
	o.w.Header().Set("Connection", "close")
	o.w.WriteHeader(http.StatusOK)
	conn, from, err := o.rc.Hijack()
	if o.usesNetHTTP = err != nil; o.usesNetHTTP { // in process there is none
		return
	}
	o.conn, o.closed, o.nonblocking = conn, make(chan struct{}), netio.NewNonblockingWriter(conn)
	go o.watchClose(from)
}

// notice waits until the viewer has gone. It ends with the connection.
func (o *httpWriter) watchClose(from io.Reader) {
	defer close(o.closed)
	defer o.cancel()
	io.Copy(io.Discard, from) //nolint:errcheck // it is over in any case
}

func (o *httpWriter) write(_ context.Context, b []byte) error {
	if o.conn == nil {
		o.hijack()
	}
	if o.conn != nil && o.unchunked {
		return o.send(b)
	}
	if o.conn != nil {
		return o.send(o.chunks.encode(b))
	}
	o.rc.SetWriteDeadline(time.Now().Add(o.lag)) //nolint:errcheck // there is none in process
	if _, err := o.w.Write(b); err != nil {
		return err
	}
	return o.rc.Flush()
}

// chunks remember the newest piece of a feed as a chunk (RFC 9112 §7.1): it is made once, not for each viewer.
type chunkCache struct{ last atomic.Pointer[encodedChunk] }

var chunkCaches = live.Kind[*chunkCache]{New: func(*live.Feed) *chunkCache { return &chunkCache{} }}

// Close implements live.Output.
func (*chunkCache) Close(context.Context) {}

type encodedChunk struct{ data, encoded []byte }

// of returns a piece as a chunk. Pieces have bytes, which never change.
func (c *chunkCache) encode(data []byte) []byte {
	if last := c.last.Load(); last != nil && &last.data[0] == &data[0] && len(last.data) == len(data) {
		return last.encoded
	}
	text := append(strconv.AppendInt(make([]byte, 0, len(data)+12), int64(len(data)), 16), "\r\n"...)
	text = append(append(text, data...), "\r\n"...)
	c.last.Store(&encodedChunk{data, text})
	return text
}

// send gives the viewer three quarters of the lag at least: to move the deadline costs more than to read the clock.
func (o *httpWriter) send(b []byte) error {
	if o.isNonblocking {
		return o.nonblocking.Write(b)
	}
	if now := time.Now(); o.deadline.Sub(now) < o.lag*3/4 {
		o.deadline = now.Add(o.lag)
		o.conn.SetWriteDeadline(o.deadline) //nolint:errcheck // the write says it
	}
	_, err := o.conn.Write(b)
	return err
}

func (o *httpWriter) end(complete bool) {
	defer o.cancel()
	if o.conn == nil {
		o.rc.SetWriteDeadline(time.Time{}) //nolint:errcheck // likewise
		return
	}
	if complete && !o.unchunked {
		o.send([]byte("0\r\n\r\n")) //nolint:errcheck // the viewer may have gone
	}
	o.conn.Close()
	<-o.closed
}

// A socket is a WebSocket. The type of what comes stands in a message of text, and each piece is a message.
type websocketWriter struct {
	conn *websocket.Conn // nil: it was refused
	lag  time.Duration
}

func (o *websocketWriter) setInit(ctx context.Context, head *mp4.InitSegment) error {
	return o.message(ctx, websocket.MessageText, []byte(head.Type))
}

func (o *websocketWriter) write(ctx context.Context, b []byte) error {
	return o.message(ctx, websocket.MessageBinary, b)
}

func (o *websocketWriter) message(ctx context.Context, kind websocket.MessageType, b []byte) error {
	ctx, cancel := context.WithTimeout(ctx, o.lag)
	defer cancel()
	return o.conn.Write(ctx, kind, b)
}

func (o *websocketWriter) end(bool) {
	if o.conn != nil {
		o.conn.CloseNow() //nolint:errcheck // the viewer may have gone
	}
}

// endless begins an answer that does not end. It has no chunks, which televisions and old radios do not know.
func (s *server) newRawWriter(w http.ResponseWriter, r *http.Request, media string) (context.Context, *httpWriter) {
	h := w.Header()
	h.Set("Content-Type", media)
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("X-Accel-Buffering", "no")       // nginx would hold it back
	h.Set("Transfer-Encoding", "identity") // no chunks
	ctx, leave := context.WithCancel(r.Context())
	return ctx, &httpWriter{w: w, rc: http.NewResponseController(w), lag: s.Lag, cancel: leave, usesNetHTTP: r.ProtoMajor != 1, unchunked: true}
}
