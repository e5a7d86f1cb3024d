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
	"weir/proxy/proxytest"
	"weir/proxy/rtsp"
	"weir/proxy/wire"
)

// numbers answers each request by its own number, and OPTIONS never reaches it.
func numbers(_ context.Context, c *proxy.RTSPConn) {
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
			c.Write(res.Append(nil)) //nolint:errcheck // the next read says it
		}
	}
}

const (
	halfGet  = "GET /cam HTTP/1.1\r\nHost: edge\r\nx-sessioncookie: abc\r\nAccept: " + rtsp.TunnelContentType + "\r\n\r\n"
	halfPost = "POST /cam HTTP/1.1\r\nHost: edge\r\nX-SessionCookie: abc\r\nContent-Type: " + rtsp.TunnelContentType + "\r\nContent-Length: 32767\r\n\r\n"
)

func in64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// A viewer may speak RTSP over HTTP, at the port for HTTP and at that for RTSP, with TLS and without, and go on
// with another POST. He is checked as any other, and his end is seen.
func TestTunnel(t *testing.T) {
	t.Parallel()
	secure, trust := underTLS(t)
	f := func(name string, dial func(d *door) func() (net.Conn, error)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ended := make(chan struct{})
			d := open(t, ladder{rtsp: func(ctx context.Context, c *proxy.RTSPConn) {
				defer close(ended)
				if v := c.Viewer; v.Path != "/cam" || v.Protocol != "rtsp" || v.Secure != strings.HasSuffix(name, "s") || v.Secure != (c.TCP() == nil) {
					t.Errorf("the viewer is %+v, with a socket: %v", v, c.TCP() != nil)
				}
				numbers(ctx, c)
			}}, secure)
			get, post := d.client(t, dial(d)), d.client(t, dial(d))
			get.send(halfGet)
			head, err := get.br.ReadString('\n')
			for line := head; err == nil && line != "\r\n"; {
				line, err = get.br.ReadString('\n')
			}
			if err != nil || !strings.HasPrefix(head, "HTTP/1.0 200 ") {
				t.Fatalf("GET is answered %q, %v", head, err)
			}
			answers := wire.NewReader(get.br)
			next := func(want string) {
				t.Helper()
				m, err := answers.Next()
				if res, ok := m.(*wire.Response); err != nil || !ok || res.Code != 200 || res.Header.Get("CSeq") != want {
					t.Fatalf("comes %+v, %v, want number %s", m, err, want)
				}
			}
			post.send(halfPost + in64(options))
			next("1")
			for _, x := range in64(describe) {
				post.send(string(x))
			}
			next("2")
			post.send(in64(strings.Replace(describe, "2", "3", 1)) + in64(strings.Replace(describe, "2", "4", 1)))
			next("3")
			next("4")
			post.Close()
			other := d.client(t, dial(d))
			other.send(halfPost + in64(strings.Replace(describe, "2", "5", 1)))
			next("5")
			other.Close()
			get.Close()
			select {
			case <-ended:
			case <-time.After(proxytest.Timeout):
				t.Error("the viewer has gone, and is served")
			}
			proxytest.WaitFor(t, "all connections have ended", func() bool { return d.connections() == 0 })
		})
	}
	f("http", func(d *door) func() (net.Conn, error) { return d.dialHTTP })
	f("rtsp", func(d *door) func() (net.Conn, error) { return d.dialRTSP })
	f("https", func(d *door) func() (net.Conn, error) { return over(d.dialHTTPS, trust) })
	f("rtsps", func(d *door) func() (net.Conn, error) { return over(d.dialRTSPS, trust) })
}

// Halves that do not fit, and what is no base64, end; what is no half is what it was.
func TestHalfTunnels(t *testing.T) {
	t.Parallel()
	d := open(t, ladder{rtsp: numbers, http: ok})
	for _, dial := range []func() (net.Conn, error){d.dialHTTP, d.dialRTSP} {
		lone := d.client(t, dial)
		lone.send(strings.Replace(halfPost, "abc", "other", 1) + in64(describe))
		if got := lone.closed(); got != "" {
			t.Errorf("a POST without a GET is answered %q", got)
		}
		get := d.client(t, dial)
		get.send(halfGet)
		if line, _ := get.br.ReadString('\n'); !strings.Contains(line, "200") {
			t.Fatalf("GET is answered %q", line)
		}
		twin, post := d.client(t, dial), d.client(t, dial)
		twin.send(halfGet)
		if got := twin.closed(); !strings.HasPrefix(got, "HTTP/1.1 400 ") || strings.Count(got, "\r\n\r\n") > 1 {
			t.Errorf("a second GET of one name is answered %q", got)
		}
		post.send(halfPost + "DESCRIBE!!!!")
		if got := get.closed(); strings.Contains(got, "RTSP/1.0 200") {
			t.Errorf("what is no base64 is answered %q", got)
		}
	}
	if res, _ := d.viaHTTP(t, "GET /cam HTTP/1.1\r\nHost: edge\r\nX-Sessioncookie: abc\r\n\r\n").response(); res.StatusCode != 200 {
		t.Errorf("a GET with a cookie and nothing else is answered %d", res.StatusCode)
	}
	for _, not := range []string{get, "GET /cam HTTP/1.1\r\nX-Sessioncookie: abc\r\n\r\n", "GET " + strings.Repeat("x", 5000), "POST x\r\n\r\n"} {
		if res := d.viaRTSP(t, not+"\r\n\r\n").answer(); res.Code != 400 {
			t.Errorf("%.60q at the port for RTSP is answered %d", not, res.Code)
		}
	}
}
