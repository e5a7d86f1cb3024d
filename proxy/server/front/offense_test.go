package front

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Each malformed request is reported once. An ordinary refusal is not an offense.
func TestMalformedRequestsAreReportedToGate(t *testing.T) {
	t.Parallel()
	configure, _ := tlsFixture(t)
	d := startFront(t, fakeHandler{
		rtsp: func(context.Context, *proxy.RTSPConn) {},
		http: func(w http.ResponseWriter, r *http.Request) {
			w.Header()["Date"] = nil
			w.Header().Set("Connection", "close")
			http.Error(w, "400 Bad Request", http.StatusBadRequest)
		},
	}, configure)
	want := 0
	f := func(offenses int, c *client, send string) {
		t.Helper()
		io.WriteString(c, send) //nolint:errcheck // the front may close first
		c.readUntilClosed()
		want += offenses
		proxytest.WaitFor(t, "all slots released", func() bool { return d.rtsp.open.Load()+d.http.open.Load() == 0 })
		if n := d.gate.Count().Offences; n != want {
			t.Errorf("%.60q: %d offences, want %d", send, n-want+offenses, offenses)
			want = n
		}
	}
	rtsp := func(offenses int, send string) { t.Helper(); f(offenses, d.client(t, d.dialRTSP), send) }
	web := func(offenses int, send string) { t.Helper(); f(offenses, d.client(t, d.dialHTTP), send) }
	rtsp(1, "garbage\r\n\r\n")
	rtsp(1, "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n") // a TLS ClientHello
	rtsp(1, "PROXY TCP4 192.0.2.9 10.0.0.1 4711 80\r\n"+describe)
	rtsp(1, message("DESCRIBE rtsp://edge/a/../b RTSP/1.0", "CSeq: 1"))
	rtsp(0, describe)
	web(1, "GET / HTTP/1.1\r\n\r\n") // no Host
	web(1, "GET / HTTP/9.9\r\nHost: edge\r\n\r\n")
	web(1, "GET / HTTP/1.1\r\nHost: edge\r\nA: "+strings.Repeat("b", 100<<10)+"\r\n\r\n")
	web(0, get)
	web(0, "GET /a HTTP/1.0\r\n\r\n")
	web(1, "GET /a%5Cb HTTP/1.0\r\n\r\n")
	web(0, "GET /%95%5C.mp3 HTTP/1.0\r\n\r\n") // Shift JIS: the second byte is a backslash
	web(0, "GET /caf%E9.mp3 HTTP/1.0\r\n\r\n")
	rtsp(0, message("DESCRIBE rtsp://edge/%95%5C RTSP/1.0", "CSeq: 1"))
	web(1, "GET /%ff/../../etc/passwd HTTP/1.0\r\n\r\n") // invalid UTF-8 does not excuse a traversal
	web(1, "GET /%ff%5C..%5C..%5Cboot.ini HTTP/1.0\r\n\r\n")
	rtsp(1, message("DESCRIBE rtsp://edge/%ff/../../etc/passwd RTSP/1.0", "CSeq: 1"))
	for _, l := range []*listener{d.rtsps, d.https} { // a failed handshake is no offense
		f(0, d.client(t, socketDialer(l)), get)
		// the client rejects the certificate
		f(0, d.client(t, tlsDialer(socketDialer(l), &tls.Config{ServerName: "edge"})), get)
	}
}

// Behind a trusted proxy, an offense is charged to the client.
func TestOffenseNamesForwardedClient(t *testing.T) {
	t.Parallel()
	gate := &offenseGate{Admitter: proxy.Open, by: make(chan netip.Addr, 1)}
	d := startFront(t, fakeHandler{}, func(c *Config) {
		c.Gate, c.TrustedProxies, c.ProxyProtocol = gate, prefixes(t, "127.0.0.1"), prefixes(t, "127.0.0.1")
	})
	f := func(send, want string) {
		t.Helper()
		d.sendHTTP(t, send)
		if a := <-gate.by; a.String() != want {
			t.Errorf("%q: %s, want %s", send, a, want)
		}
	}
	f(httpRequest("GET /a/../b", "X-Forwarded-For: 192.0.2.9"), "192.0.2.9")
	f("PROXY TCP4 192.0.2.9 10.0.0.1 4711 80\r\ngarbage\r\n\r\n", "192.0.2.9")
	f("garbage\r\n\r\n", "127.0.0.1")
}

type offenseGate struct {
	proxy.Admitter
	by chan netip.Addr
}

func (o *offenseGate) Offend(a netip.Addr, _ proxy.Reason) { o.by <- a }

// The log never contains credentials, wherever they appear in a valid or malformed request.
func TestNoCredentialsInLog(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zapcore.DebugLevel)
	configure, _ := tlsFixture(t)
	d := startFront(t, fakeHandler{
		rtsp: func(context.Context, *proxy.RTSPConn) {},
		http: func(http.ResponseWriter, *http.Request) { panic("BUG: oops") },
	}, configure, func(c *Config) { c.Log, c.ProxyProtocol = zap.New(core), prefixes(t, "127.0.0.1") })
	var wg sync.WaitGroup
	for _, send := range []string{
		"DESCRIBE rtsp://edge/a?token=secret RTSP/1.0\r\n\r\n",
		"DESCRIBE /a?token=secret nonsense\r\nCSeq: 1\r\n\r\n",
		"/a?token=secret\r\n\r\n",
		message("DESCRIBE rtsp://edge/a/../b?token=secret RTSP/1.0", "CSeq: 1"),
		message("DESCRIBE rtsp://edge/a RTSP/1.0", "Authorization Bearer secret"),
		message("DESCRIBE rtsp://edge/a RTSP/1.0", "CSeq: 1", " folded secret"),
		message("DESCRIBE rtsp://edge/a RTSP/1.0", "CSeq: 1", "Content-Length: secret"),
		message("DESCRIBE rtsp://a:secret@edge/a?token=secret RTSP/1.0", "CSeq: 1", "Authorization: Bearer secret"),
		httpRequest("GET /a?token=secret", "Authorization: Bearer secret", "Cookie: weir-token=secret",
			"Connection: close"),
		httpRequest("GET /a/../b?token=secret", "Connection: close"),
		"GET /a?token=secret\r\n\r\n",
	} {
		for _, l := range []*listener{d.rtsp, d.http, d.rtsps, d.https} {
			wg.Go(func() {
				c := d.client(t, socketDialer(l))
				io.WriteString(c, send) //nolint:errcheck // the front may close first
				c.readUntilClosed()
			})
		}
	}
	wg.Wait()
	for _, e := range logs.All() {
		if line := fmt.Sprint(e.Message, e.ContextMap()); strings.Contains(line, "secret") {
			t.Errorf("logged: %s", line)
		}
	}
	if logs.FilterMessage("bad first request").Len() == 0 {
		t.Error("nothing was logged at all")
	}
}
