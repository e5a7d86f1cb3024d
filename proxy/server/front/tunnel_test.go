package front

import (
	"bufio"
	"context"
	"encoding/base64"
	"net"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/proxytest"
)

// echoCSeq responds to every request with 200 and its CSeq.
func echoCSeq(_ context.Context, c *proxy.RTSPConn) {
	defer c.Close()
	in := wire.NewReader(bufio.NewReader(c))
	for {
		m, err := in.Next()
		if err != nil {
			return
		}
		if req, ok := m.(*wire.Request); ok {
			res := &wire.Response{Code: 200, Phrase: "OK"}
			res.Header.Add("CSeq", req.Header.Get("CSeq"))
			c.Write(res.Append(nil)) //nolint:errcheck // the next read reports it
		}
	}
}

const (
	tunnelGet = "GET /cam HTTP/1.1\r\nHost: edge\r\nx-sessioncookie: abc\r\nAccept: " + rtsp.TunnelContentType +
		"\r\n\r\n"
	tunnelPost = "POST /cam HTTP/1.1\r\nHost: edge\r\nX-SessionCookie: abc\r\nContent-Type: " +
		rtsp.TunnelContentType + "\r\nContent-Length: 32767\r\n\r\n"
)

func toBase64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// RTSP can be tunneled through HTTP on all four ports, and can continue with a second POST. The viewer is identified as
// usual, and its disconnect is noticed.
func TestTunnel(t *testing.T) {
	t.Parallel()
	tlsConfig, clientTLS := tlsFixture(t)
	f := func(name string, dial func(d *testFront) func() (net.Conn, error)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ended := make(chan struct{})
			d := startFront(t, fakeHandler{rtsp: func(ctx context.Context, c *proxy.RTSPConn) {
				defer close(ended)
				if v := c.Viewer; v.Path != "/cam" || v.Protocol != "rtsp" ||
					v.Secure != strings.HasSuffix(name, "s") || v.Secure != (c.TCP() == nil) {
					t.Errorf("the viewer is %+v, with a socket: %v", v, c.TCP() != nil)
				}
				echoCSeq(ctx, c)
			}}, tlsConfig)
			get, post := d.client(t, dial(d)), d.client(t, dial(d))
			get.send(tunnelGet)
			head, err := get.br.ReadString('\n')
			for line := head; err == nil && line != "\r\n"; {
				line, err = get.br.ReadString('\n')
			}
			if err != nil || !strings.HasPrefix(head, "HTTP/1.0 200 ") {
				t.Fatalf("GET got %q, %v", head, err)
			}
			responses := wire.NewReader(get.br)
			next := func(want string) {
				t.Helper()
				m, err := responses.Next()
				if res, ok := m.(*wire.Response); err != nil || !ok || res.Code != 200 ||
					res.Header.Get("CSeq") != want {
					t.Fatalf("got %+v, %v, want CSeq %s", m, err, want)
				}
			}
			post.send(tunnelPost + toBase64(options))
			next("1")
			for _, x := range toBase64(describe) {
				post.send(string(x))
			}
			next("2")
			post.send(toBase64(strings.Replace(describe, "2", "3", 1)) +
				toBase64(strings.Replace(describe, "2", "4", 1)))
			next("3")
			next("4")
			post.Close()
			other := d.client(t, dial(d))
			other.send(tunnelPost + toBase64(strings.Replace(describe, "2", "5", 1)))
			next("5")
			other.Close()
			get.Close()
			select {
			case <-ended:
			case <-time.After(proxytest.Timeout):
				t.Error("the handler still runs after the client disconnected")
			}
			proxytest.WaitFor(t, "all connections have ended", func() bool { return d.connections() == 0 })
		})
	}
	f("http", func(d *testFront) func() (net.Conn, error) { return d.dialHTTP })
	f("rtsp", func(d *testFront) func() (net.Conn, error) { return d.dialRTSP })
	f("https", func(d *testFront) func() (net.Conn, error) { return tlsDialer(d.dialHTTPS, clientTLS) })
	f("rtsps", func(d *testFront) func() (net.Conn, error) { return tlsDialer(d.dialRTSPS, clientTLS) })
}

// Unmatched legs and invalid base64 close the connection. Other HTTP requests are not mistaken for tunnels.
func TestInvalidTunnels(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{rtsp: echoCSeq, http: serveOK})
	for _, dial := range []func() (net.Conn, error){d.dialHTTP, d.dialRTSP} {
		lone := d.client(t, dial)
		lone.send(strings.Replace(tunnelPost, "abc", "other", 1) + toBase64(describe))
		if got := lone.readUntilClosed(); got != "" {
			t.Errorf("a POST without a GET got %q", got)
		}
		get := d.client(t, dial)
		get.send(tunnelGet)
		if line, _ := get.br.ReadString('\n'); !strings.Contains(line, "200") {
			t.Fatalf("GET got %q", line)
		}
		duplicate, post := d.client(t, dial), d.client(t, dial)
		duplicate.send(tunnelGet)
		if got := duplicate.readUntilClosed(); !strings.HasPrefix(got, "HTTP/1.1 400 ") ||
			strings.Count(got, "\r\n\r\n") > 1 {
			t.Errorf("a second GET with the same cookie got %q", got)
		}
		post.send(tunnelPost + "DESCRIBE!!!!")
		if got := get.readUntilClosed(); strings.Contains(got, "RTSP/1.0 200") {
			t.Errorf("invalid base64 got %q", got)
		}
	}
	if res, _ := d.sendHTTP(t,
		"GET /cam HTTP/1.1\r\nHost: edge\r\nX-Sessioncookie: abc\r\n\r\n").readHTTP(); res.StatusCode != 200 {
		t.Errorf("a GET with a cookie and nothing else got %d", res.StatusCode)
	}
	for _, not := range []string{
		get, "GET /cam HTTP/1.1\r\nX-Sessioncookie: abc\r\n\r\n", "GET " + strings.Repeat("x", 5000), "POST x\r\n\r\n",
	} {
		if res := d.sendRTSP(t, not+"\r\n\r\n").readRTSP(); res.Code != 400 {
			t.Errorf("%.60q at the port for RTSP got %d", not, res.Code)
		}
	}
}
