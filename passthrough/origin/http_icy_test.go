package origin

import (
	"bufio"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"io"
	"net"
	"net/http"
	"testing"

	"weir/passthrough/health"
	"weir/proxy/proxytest"
)

// icyServer responds to each request with the given chunks and closes the connection.
func icyServer(t *testing.T, secure *tls.Config, pieces ...string) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if secure != nil {
		l = tls.NewListener(l, secure)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if _, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
				for _, piece := range pieces {
					io.WriteString(c, piece) //nolint:errcheck // the client reports any error
				}
			}
			c.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return l.Addr().String()
}

// A SHOUTcast server's "ICY 200 OK" status line is accepted like HTTP/1.0.
func TestICYResponse(t *testing.T) {
	t.Parallel()
	f := func(what, want string, pieces ...string) {
		t.Helper()
		b := balancerRun(t, "-origin", "http://"+icyServer(t, nil, pieces...))
		res, err := b.RoundTrip(newRequest(t, "GET", "/;stream.mp3", nil))
		if err != nil {
			t.Errorf("%s: %v", what, err)
			return
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if res.StatusCode != 200 || res.Header.Get("Icy-Name") != "Test" || string(body) != want || err != nil {
			t.Errorf("%s: %s %v %q, %v", what, res.Status, res.Header, body, err)
		}
	}
	const fields = "icy-notice1:<BR>This stream requires a " +
		"player<BR>\r\nicy-name:Test\r\ncontent-type:audio/mpeg\r\n\r\n"
	f("in one piece", "sound", "ICY 200 OK\r\n"+fields+"sound")
	f("in many", "sound", "I", "C", "Y", " 200 OK\r\n"+fields, "so", "und")
	f("as others", "ICY 200 OK\r\n", "HTTP/1.0 200 OK\r\n"+fields, "ICY 200 OK\r\n")
}

// An ICY status line is also accepted over TLS, where it must be rewritten after decryption.
func TestICYResponseOverTLS(t *testing.T) {
	t.Parallel()
	cert := proxytest.Certificate(t)
	sum := sha256.Sum256(cert.Certificate[0])
	addr := icyServer(t, &tls.Config{Certificates: []tls.Certificate{cert}}, "ICY 200 OK\r\nicy-name:Test\r\n\r\nsound")
	b := balancerRun(t, "-origin", "https://"+addr+"#fingerprint="+hex.EncodeToString(sum[:]))
	res, err := b.RoundTrip(newRequest(t, "GET", "/", nil))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); string(body) != "sound" || err != nil {
		t.Errorf("%q, %v", body, err)
	}
}

// An HTTP probe treats a server that responds with ICY as healthy.
func TestProbeAcceptsICY(t *testing.T) {
	t.Parallel()
	o := balancer(t, "-origin",
		"http://"+icyServer(t, nil, "ICY 200 OK\r\nicy-name:Test\r\n\r\nsound")+"#probe=http:/").table.all()[0]
	if err := o.checker.Do(t.Context(), health.Target{URL: o.ProbeURL(), Addr: o.addr}); err != nil {
		t.Error(err)
	}
}
