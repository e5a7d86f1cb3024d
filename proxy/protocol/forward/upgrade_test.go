package forward_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// fixedModTime is the modification time of test files.
var fixedModTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// An httpOnlyHandler adapts an http.Handler to proxy.Handler.
type httpOnlyHandler struct{ http.Handler }

func (httpOnlyHandler) ServeRTSP(context.Context, *proxy.RTSPConn) {}

// upgradeHandler responds with 101, and passes the connection to f.
func upgradeHandler(t *testing.T, f func(net.Conn, *bufio.Reader)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "websocket" || r.Header.Get("Connection") != "Upgrade" {
			t.Errorf("the origin got the headers %v", r.Header)
			return
		}
		c, buf, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		fmt.Fprint(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: "+
			"websocket\r\nSec-Websocket-Accept: yes\r\n\r\nearly")
		f(c, buf.Reader)
	}
}

// upgrade requests a WebSocket upgrade from e, and sends more in the same packet.
func upgrade(t *testing.T, e *testProxy, more string) (*net.TCPConn, *bufio.Reader) {
	t.Helper()
	c := e.raw(t)
	fmt.Fprint(c, "GET /ws HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"+more)
	br := bufio.NewReader(c)
	res, err := http.ReadResponse(br, nil)
	if err != nil {
		t.Fatal(err)
	}
	if res.StatusCode != 101 || res.Header.Get("Upgrade") != "websocket" ||
		res.Header.Get("Sec-Websocket-Accept") != "yes" {
		t.Fatalf("response = %s %v", res.Status, res.Header)
	}
	expect(t, br, "early")
	return c, br
}

func expect(t *testing.T, r io.Reader, want string) {
	t.Helper()
	b := make([]byte, len(want))
	if _, err := io.ReadFull(r, b); err != nil || string(b) != want {
		t.Fatalf("read %q, %v, want %q", b, err, want)
	}
}

func TestUpgrade(t *testing.T) {
	t.Parallel()
	e := newTestProxy(t, upgradeHandler(t, func(c net.Conn, br *bufio.Reader) {
		expect(t, br, "too soonping")
		_, _ = io.WriteString(c, "pong")
		if rest, err := io.ReadAll(br); err != nil || string(rest) != "bye" {
			t.Errorf("the origin read %q, %v", rest, err)
		}
		_, _ = io.WriteString(c, "after you have said your last")
	}))
	c, br := upgrade(t, e, "too soon")
	_, _ = io.WriteString(c, "ping")
	expect(t, br, "pong")
	_, _ = io.WriteString(c, "bye")
	if err := c.CloseWrite(); err != nil { // half-close; the other direction stays open
		t.Fatal(err)
	}
	if got := proxytest.ReadAll(t, br); got != "after you have said your last" {
		t.Errorf("after the half-close: %q", got)
	}
	if want := len("early") + len("pong") + len("after you have said your last"); <-e.sent != want {
		t.Errorf("bytes counted, want %d", want)
	}
}

func TestUpgradeEndsWithTheOrigin(t *testing.T) {
	t.Parallel()
	e := newTestProxy(t, upgradeHandler(t, func(net.Conn, *bufio.Reader) {}))
	c, br := upgrade(t, e, "")
	if got := proxytest.ReadAll(t, br); got != "" {
		t.Errorf("read %q", got)
	}
	c.Close()
	<-e.sent
}

func TestUpgradeEndsWithTheContext(t *testing.T) {
	t.Parallel()
	canceled := make(chan struct{})
	f := newHandler(t, upstream(t, upgradeHandler(t, func(_ net.Conn, br *bufio.Reader) {
		_, _ = io.Copy(io.Discard, br)
		close(canceled)
	})), 0)
	ctx, cancel := context.WithCancel(t.Context())
	stoppable := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.ServeHTTP(w, r.WithContext(ctx))
	})
	e := serve(t, stoppable, false)
	_, br := upgrade(t, e, "")
	cancel()
	if _, err := io.ReadAll(br); err != nil && !strings.Contains(err.Error(), "reset") {
		t.Error(err)
	}
	<-canceled
}

// An unrequested 101 from the origin becomes a 5xx.
func TestUnrequestedUpgradeFails(t *testing.T) {
	t.Parallel()
	e := newTestProxy(t, func(w http.ResponseWriter, r *http.Request) {
		c, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		fmt.Fprint(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: other\r\n\r\n")
	})
	if res := e.do(t, "GET", "/ws", nil); res.StatusCode < 500 {
		t.Errorf("status = %s", res.Status)
	}
}
