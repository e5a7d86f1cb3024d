package front

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/protocol/forward"
)

// disconnectDelay is the longest time for which an inline request runs before its connection is watched.
const disconnectDelay = 100 * time.Millisecond

// errConnNotReusable makes net/http close a connection after an inline response.
var errConnNotReusable = errors.New("the response ends the connection")

// serveInline passes a request that is not a hit to the handler, on the goroutine that has parsed it. net/http's
// server would parse it again, start a goroutine to watch the connection, and copy the response header: a fifth of the
// CPU of a small proxied response.
func (c *fastPathConn) serveInline(x *exchange, u *url.URL) error {
	req := &http.Request{
		Method: x.method(), URL: u, RequestURI: x.target, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Host: x.host, Header: (*headerLines)(&x.fields).Clone(), Body: http.NoBody, RemoteAddr: c.remoteAddr,
		TLS: c.tlsState,
	}
	if !c.stallDeadline.IsZero() {
		c.stallDeadline = time.Time{}
		c.SetWriteDeadline(time.Time{}) //nolint:errcheck // the next write reports it
	}
	w := newInlineWriter(c, x.head)
	c.watcher.begin()
	defer c.watcher.end() // also if the handler panics
	defer w.release()
	c.f.serveRequest(w, req.WithContext(c.requestCtx), x)
	err := w.finish()
	if !c.hijacked {
		c.SetWriteDeadline(time.Time{}) //nolint:errcheck // the next write reports it
	}
	c.lastResponse = time.Now()
	return err
}

// headerLines is the header of a fastPathRequest, which is parsed in full only on demand.
type headerLines string

var _, _ proxy.HeaderCloner = (*headerLines)(nil), http.Header(nil)

// Clone returns the header as net/http would.
func (l *headerLines) Clone() http.Header {
	h := make(http.Header, strings.Count(string(*l), "\n"))
	forward.ParseFields(h, string(*l)) // fastPathRequest.parse is stricter
	delete(h, "Host")
	return h
}

// A disconnectWatcher cancels an inline request when the client closes the connection. It has to read for that, which
// takes a goroutine. Most requests end before it starts. They stop its timer, which would otherwise wake an idle
// process once more for each.
type disconnectWatcher struct {
	c      *fastPathConn
	cancel context.CancelFunc // of c.requestCtx
	ahead  []byte             // the first byte of a pipelined request; valid after end

	mu      sync.Mutex
	timer   *time.Timer
	isArmed bool
	isBusy  bool          // between begin and end
	reading chan struct{} // closed when the read has returned; nil if none was started
}

func (w *disconnectWatcher) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch w.isBusy = true; {
	case w.timer == nil:
		w.timer = time.AfterFunc(disconnectDelay, w.watch)
	case !w.isArmed:
		w.timer.Reset(disconnectDelay)
	}
	w.isArmed = true
}

// watch reads from the connection if a request is in progress.
func (w *disconnectWatcher) watch() {
	done := w.startReading()
	if done == nil {
		return
	}
	defer close(done)
	b := make([]byte, 1)
	if n, err := w.c.stream.Read(b); n > 0 {
		w.ahead = append(w.ahead, b...)
	} else if !errors.Is(err, os.ErrDeadlineExceeded) {
		w.cancel()
	}
}

func (w *disconnectWatcher) startReading() (done chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isArmed = false; !w.isBusy {
		return nil
	}
	w.reading = make(chan struct{})
	w.c.SetReadDeadline(time.Time{}) //nolint:errcheck // the read reports it
	return w.reading
}

// end stops watching. It may leave an expired read deadline, which extendIdle moves.
func (w *disconnectWatcher) end() {
	w.mu.Lock()
	reading := w.reading
	w.isBusy, w.reading = false, nil
	w.isArmed = w.isArmed && !w.timer.Stop()
	w.mu.Unlock()
	if reading != nil {
		w.c.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // a closed connection ends the read too
		<-reading
	}
}
