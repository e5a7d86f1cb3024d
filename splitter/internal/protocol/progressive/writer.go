package progressive

import (
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/web"
)

// A streamWriter sends a continuous stream over HTTP or a WebSocket. A write fails if the viewer accepts no data within
// the write timeout.
type streamWriter interface {
	setInit(context.Context, *mp4.InitSegment) error // called before the bytes of an init segment
	write(context.Context, []byte) error
	end(complete bool) // complete: the stream has ended in good order
}

// newMP4Writer starts the response. The returned context is done when the viewer has left.
func (s *server) newMP4Writer(w http.ResponseWriter, r *http.Request, f *live.Feed) (streamWriter, context.Context) {
	if ws, ok := w.(*websocketResponse); ok {
		ws.feed = f
		return ws, r.Context()
	}
	ctx, leave := context.WithCancel(r.Context())
	return &httpWriter{w: w, rc: http.NewResponseController(w), lag: s.WriteTimeout, cancel: leave,
		usesNetHTTP: r.ProtoMajor != 1 || r.ProtoMinor == 0, chunks: chunkCaches.Of(f)}, ctx
}

// maxHeld bounds the chunks that are joined into one write. It is about one turn of an HTTP/2 stream.
const maxHeld = 60 << 10

// An httpWriter is a continuous HTTP response. It hijacks the connection if it can, because net/http needs three system
// calls per chunk.
type httpWriter struct {
	w           http.ResponseWriter
	rc          *http.ResponseController
	lag         time.Duration
	cancel      func()        // cancels the response's context
	usesNetHTTP bool          // the connection cannot be hijacked
	unchunked   bool          // no chunked encoding; the body ends with the connection
	stopper     proxy.Stopper // resets the connection, which alone shows that an unchunked body is cut off; may be nil
	chunks      *chunkedEncodingCache

	// Without a hijacked connection, a viewer that is behind gets several chunks in one write. With HTTP/2, each write
	// waits for a turn of all other streams, so downloads would leave a live stream one frame per round.
	isBehind bool   // another chunk is ready; flush must follow the last one
	held     []byte // chunks that have not been sent yet

	conn   net.Conn         // the hijacked connection; nil before
	closed chan struct{}    // closed when watchClose has returned
	stream netio.StreamConn // writes to conn
}

func (o *httpWriter) setInit(_ context.Context, head *mp4.InitSegment) error {
	web.SetContinuousHeaders(o.w.Header(), head.Type)
	return nil
}

// hijack sends the header and takes over the connection.
func (o *httpWriter) hijack() {
	if o.usesNetHTTP {
		return
	}
	o.w.Header().Set("Connection", "close")
	o.w.WriteHeader(http.StatusOK)
	conn, from, err := o.rc.Hijack()
	if o.usesNetHTTP = err != nil; o.usesNetHTTP { // an in-process request has no connection
		return
	}
	o.conn, o.closed, o.stream = conn, make(chan struct{}), netio.NewStreamConn(conn, o.lag)
	go o.watchClose(from)
}

// watchClose reads until the client closes the connection.
func (o *httpWriter) watchClose(from io.Reader) {
	defer close(o.closed)
	defer o.cancel()
	io.Copy(io.Discard, from) //nolint:errcheck // any error means that the client has left
}

func (o *httpWriter) write(_ context.Context, b []byte) error {
	if o.conn == nil {
		o.hijack()
	}
	if o.conn != nil && o.unchunked {
		return o.stream.Send(b)
	}
	if o.conn != nil {
		return o.stream.Send(o.chunks.encode(b))
	}
	if len(o.held)+len(b) > maxHeld {
		if err := o.flush(); err != nil {
			return err
		}
	}
	if len(o.held) > 0 || (o.isBehind && len(b) < maxHeld) {
		o.held = append(o.held, b...)
		return nil
	}
	return o.send(b)
}

// flush sends the chunks that write has held back.
func (o *httpWriter) flush() error {
	if len(o.held) == 0 {
		return nil
	}
	b := o.held
	o.held = nil
	return o.send(b)
}

// send writes b through the ResponseWriter.
func (o *httpWriter) send(b []byte) error {
	o.rc.SetWriteDeadline(time.Now().Add(o.lag)) //nolint:errcheck // unsupported for in-process requests
	defer o.rc.SetWriteDeadline(time.Time{})     //nolint:errcheck // HTTP/2 would reset the stream during an outage
	if _, err := o.w.Write(b); err != nil {
		return err
	}
	return o.rc.Flush()
}

// A chunkedEncodingCache holds the newest chunk of a feed in chunked encoding (RFC 9112 §7.1), so that it is encoded
// once for all viewers.
type chunkedEncodingCache struct{ last atomic.Pointer[encodedChunk] }

var chunkCaches = live.OutputKind[*chunkedEncodingCache]{New: func(*live.Feed) *chunkedEncodingCache {
	return &chunkedEncodingCache{}
}}

// Close implements live.Output.
func (*chunkedEncodingCache) Close(context.Context) {}

type encodedChunk struct{ data, encoded []byte }

// encode returns data as an HTTP chunk. data must not be empty, and must never change.
func (c *chunkedEncodingCache) encode(data []byte) []byte {
	if last := c.last.Load(); last != nil && &last.data[0] == &data[0] && len(last.data) == len(data) {
		return last.encoded
	}
	text := append(strconv.AppendInt(make([]byte, 0, len(data)+12), int64(len(data)), 16), "\r\n"...)
	text = append(append(text, data...), "\r\n"...)
	c.last.Store(&encodedChunk{data, text})
	return text
}

func (o *httpWriter) end(complete bool) {
	defer o.cancel()
	if o.conn == nil {
		o.rc.SetWriteDeadline(time.Time{}) //nolint:errcheck // as above
		return
	}
	switch {
	case complete && !o.unchunked:
		o.stream.Send([]byte("0\r\n\r\n")) //nolint:errcheck // the client may have left
	case !complete && o.stopper != nil:
		o.stopper.End()
	}
	o.conn.Close()
	<-o.closed
}

// newRawWriter starts a continuous response without chunked encoding, which TVs and old radios do not support.
func (s *server) newRawWriter(w http.ResponseWriter, r *http.Request, media string) (context.Context, *httpWriter) {
	web.SetContinuousHeaders(w.Header(), media)
	w.Header().Set("Transfer-Encoding", "identity") // disables chunked encoding
	ctx, leave := context.WithCancel(r.Context())
	return ctx, &httpWriter{
		w: w, rc: http.NewResponseController(w), lag: s.WriteTimeout, cancel: leave, usesNetHTTP: r.ProtoMajor != 1,
		unchunked: true, stopper: proxy.StopperFrom(ctx),
	}
}
