package proxytest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

const describe = "DESCRIBE rtsp://edge.example/%s RTSP/1.0\r\nCSeq: 7\r\nAccept: application/sdp\r\nUser-Agent: proxytest\r\n\r\n"

// A watcher is a player at the other end of a connection that a mode serves.
type rtspViewer struct {
	*Player
	fixture *modeFixture
	served  *proxy.RTSPConn
	cancel  context.CancelFunc // ends ServeRTSP's context
	done    chan string        // how ServeRTSP panicked, "" if it did not
}

// watch connects a viewer whose first request is a DESCRIBE of path.
func (r *modeFixture) connect(path string) *rtspViewer {
	r.t.Helper()
	client, c := RTSPConn(r.t, fmt.Sprintf(describe, path))
	ctx, cancel := context.WithCancel(context.Background())
	r.t.Cleanup(cancel) // of use only if the test fails before
	w := &rtspViewer{Player: NewPlayer(r.t, client, "rtsp://edge.example/"+path), fixture: r, served: c, cancel: cancel, done: make(chan string, 1)}
	w.CSeq = 7
	go serveRTSP(ctx, r.mode, c, w.done)
	return w
}

func serveRTSP(ctx context.Context, h proxy.Handler, c *proxy.RTSPConn, done chan<- string) {
	defer func() { done <- describePanic(recover()) }()
	h.ServeRTSP(ctx, c)
}

// ended fails the test unless ServeRTSP returns, with the connection closed.
func (w *rtspViewer) expectEnd(after string) {
	t := w.T
	t.Helper()
	select {
	case p := <-w.done:
		if p != "" {
			t.Errorf("ServeRTSP panics: %s", p)
		}
	case <-time.After(timeoutOf(t)):
		t.Fatalf("ServeRTSP goes on %v after %s", timeoutOf(t), after)
	}
	if !w.served.Conn.(*replayConn).closed.Load() {
		t.Errorf("ServeRTSP has returned after %s, but the connection is open", after)
	}
	w.cancel()
	w.Conn.Close()
}

// answer is the answer to the last request.
func (w *rtspViewer) response() *wire.Response {
	w.T.Helper()
	res := w.ReadResponse()
	if got, want := res.Header.Get("CSeq"), fmt.Sprint(w.CSeq); got != want {
		w.T.Errorf("the answer %d has CSeq %q, want %q", res.Code, got, want)
	}
	return res
}

func (w *rtspViewer) request(method, url string, header ...string) *wire.Response {
	w.T.Helper()
	w.Send(method, url, header...)
	return w.response()
}

// refused fails the test unless the first request was answered with an error, or
// left to the next rung.
func (w *rtspViewer) expectRefusal() {
	t := w.T
	t.Helper()
	switch res := w.response(); {
	case res.Code == StatusNextHandler && len(w.fixture.next.RTSP()) > 0:
	case res.Code < 400:
		t.Errorf("DESCRIBE without an origin is answered %d %s, want 400 or more", res.Code, res.Phrase)
	}
}

// discard closes done at the first message, or at the end of the connection.
func (w *rtspViewer) discard(done chan<- struct{}) {
	defer close(done)
	_, _ = w.In.Next()
}

// expect400 fails the test if anything but one answer 400 to 599 comes before
// the end.
func (w *rtspViewer) expectError() {
	t := w.T
	t.Helper()
	for {
		m, err := w.In.Next()
		var timeout net.Error
		switch res, ok := m.(*wire.Response); {
		case errors.As(err, &timeout) && timeout.Timeout():
			t.Errorf("garbage is neither answered nor does it end the connection")
			return
		case err != nil:
			return
		case !ok || res.Code < 400:
			t.Errorf("garbage is answered with %T %+v", m, m)
			return
		}
	}
}

// setup reads the answer to DESCRIBE and sets up the first track. code is the
// last answer's.
func (w *rtspViewer) setup() (url string, code int) {
	t := w.T
	t.Helper()
	res := w.response()
	if res.Code != 200 {
		return "", res.Code
	}
	s, err := sdp.Parse(res.Body)
	if err != nil {
		t.Fatalf("DESCRIBE is answered with %q: %v", res.Body, err)
	}
	url = res.Header.Get("Content-Base")
	if url == "" {
		url = "rtsp://edge.example/cam"
	}
	track := s.Media[0].Control
	if !strings.Contains(track, "://") {
		track = strings.TrimSuffix(url, "/") + "/" + track
	}
	res = w.request("SETUP", track, "Transport", OverTCP)
	w.SaveSession(res)
	return url, res.Code
}

// plays fails the test unless media arrive.
func (w *rtspViewer) expectMedia(url string) {
	t := w.T
	t.Helper()
	if res := w.request("PLAY", url); res.Code != 200 {
		t.Fatalf("PLAY is answered %d %s", res.Code, res.Phrase)
	}
	for {
		m, err := w.In.Next()
		if err != nil {
			t.Fatalf("nothing is played: %v", err)
		}
		if f, ok := m.(*wire.Frame); ok && f.Channel == 0 {
			return
		}
	}
}
