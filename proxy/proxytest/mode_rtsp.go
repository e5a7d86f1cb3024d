package proxytest

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"weir/proxy"
)

func testDescribeWithoutOrigin(t testing.TB, build buildFunc) {
	r := startMode(t, build, nil, nil)
	for _, path := range []string{"nobody-knows", "", "a/b?token=x", "two%20words", "cam/trackID=0"} {
		w := r.connect(path)
		w.expectRefusal()
		w.Conn.Close()
		w.expectEnd("the viewer has disconnected")
	}
	r.stop()
	r.waitTicketsClosed()
}

func testConnEndsWithContext(t testing.TB, build buildFunc) {
	r := startMode(t, build, nil, nil)
	w := r.connect("nobody-knows")
	w.expectRefusal()
	w.cancel()
	w.expectEnd("its context is done")
	r.stop()
	r.waitTicketsClosed()
}

func testConnEndsWhileDialHangs(t testing.TB, build buildFunc) {
	dialed := make(chan struct{}, 16)
	r := startMode(t, build, &Upstream{DialFunc: func(ctx context.Context, _ proxy.DialRequest) (*proxy.Link, error) {
		proxy.Notify(dialed)
		<-ctx.Done()
		return nil, ctx.Err()
	}}, nil)
	w := r.connect("nobody-knows")
	responded := make(chan struct{})
	go w.discard(responded)
	select {
	case <-dialed:
	case <-responded: // passed to the next mode, or refused without a dial
	case <-time.After(timeoutOf(t)):
		t.Errorf("neither a response nor a dial within %v", timeoutOf(t))
	}
	w.cancel()
	w.expectEnd("its context is done")
	<-responded
	r.stop()
	r.waitTicketsClosed()
}

func testConnEndsWithViewer(t testing.TB, build buildFunc) {
	r := startMode(t, build, nil, nil)
	w := r.connect("nobody-knows")
	w.Conn.Close() // without reading the response
	w.expectEnd("the viewer has disconnected")
	r.stop()
	r.waitTicketsClosed()
}

// testGarbageEndsConn sends data that is not RTSP after the first request, and keeps the connection open.
func testGarbageEndsConn(t testing.TB, build buildFunc) {
	for _, garbage := range []string{
		"GET / HTTP/1.1\r\nHost: edge.example\r\n\r\n",
		"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n\r\n\r\n",
		"SETUP rtsp://edge.example/x RTSP/1.0\r\nCSeq: 8\r\nContent-Length: -1\r\n\r\n",
		strings.Repeat("A", 64<<10),
	} {
		r := startMode(t, build, nil, nil)
		w := r.connect("nobody-knows")
		w.expectRefusal()
		w.Conn.SetWriteDeadline(time.Now().Add(timeoutOf(t))) //nolint:errcheck // see the next line
		_, _ = io.WriteString(w.Conn, garbage)                // the mode may have closed it already
		w.expectError()
		w.expectEnd(fmt.Sprintf("the viewer has sent %.20q", garbage))
		r.stop()
		r.waitTicketsClosed()
	}
}

func testPlayNeedsTicket(t testing.TB, build buildFunc) {
	endings := map[string]func(*rtspViewer, string){
		"the viewer has disconnected": func(w *rtspViewer, _ string) { w.Conn.Close() },
		"its context is done":         func(w *rtspViewer, _ string) { w.cancel() },
		"TEARDOWN": func(w *rtspViewer, url string) {
			w.request("TEARDOWN", url)
			w.Conn.Close()
		},
	}
	for what, end := range endings {
		o := newFakeOrigin(t)
		r := startMode(t, build, &Upstream{DialFunc: o.dial}, nil)
		w := r.connect("cam")
		if url, code := w.setup(); code == 200 {
			w.expectMedia(url)
			if len(r.gate.Tickets()) == 0 {
				t.Error("a viewer plays without having been admitted")
			}
			end(w, url)
		} else { // refused, or passed to the next mode
			w.Conn.Close()
		}
		w.expectEnd(what)
		r.waitTicketsClosed() // must not wait for the mode to stop
		r.stop()
		o.close()
	}
}

func testRefusedViewerCannotPlay(t testing.TB, build buildFunc) {
	o := newFakeOrigin(t)
	r := startMode(t, build, &Upstream{DialFunc: o.dial}, &FakeAdmitter{RefuseAdmit: &proxy.Refusal{Reason: proxy.Full}})
	w := r.connect("cam")
	if _, code := w.setup(); code == 200 {
		t.Error("SETUP of a refused viewer got 200")
	}
	w.Conn.Close()
	w.expectEnd("the viewer has disconnected")
	r.stop()
	o.close()
}
