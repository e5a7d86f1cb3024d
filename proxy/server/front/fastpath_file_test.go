package front

import (
	"context"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A hit with a file gets its bytes and keeps its connection. If the file is too short, the connection is closed.
func TestHitWithFile(t *testing.T) {
	const skipped = "header"
	body := strings.Repeat("0123456789", 100_000)
	name := proxytest.File(t, "chunk", []byte(skipped+body+"!"))
	e := &editingHitter{echoHandler{size: len(body)}, func(p *proxy.FastRequest, h *proxy.FastResponse) {
		offset := len(skipped)
		if p.Path == "/short" {
			offset += 2
		}
		if !p.CanSendFile {
			t.Error("CanSendFile is false without TLS")
		}
		h.Body = nil
		h.Wait = func(context.Context) {
			f, err := os.Open(name)
			if err != nil {
				panic(err)
			}
			f.Seek(int64(offset), io.SeekStart)
			h.File, h.Done = &io.LimitedReader{R: f, N: int64(len(body))}, func(int64) { f.Close() }
		}
	}}
	c := startFront(t, fakeHandler{}, withHandler(e)).sendHTTP(t, get)
	for c.readHTTP(); e.hits.Load() == 0; c.readHTTP() { // net/http may have read ahead and served it
		c.send(get)
	}
	c.send(get)
	if _, got := c.readHTTP(); got != body {
		t.Errorf("%d bytes, which begin with %.20q", len(got), got)
	}
	c.send("GET /short HTTP/1.1\r\nHost: edge\r\n\r\n")
	res, err := http.ReadResponse(c.br, nil)
	proxytest.Must(t, err)
	if got, err := io.ReadAll(res.Body); err != io.ErrUnexpectedEOF {
		t.Errorf("a short file: %d bytes and the error %v", len(got), err)
	}
}

// sendfile would bypass TLS.
func TestNoFilesWithTLS(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	for _, isHTTP2 := range []bool{false, true} {
		e := &editingHitter{edit: func(p *proxy.FastRequest, _ *proxy.FastResponse) {
			if p.CanSendFile {
				t.Errorf("CanSendFile is true with TLS; HTTP/2: %v", p.IsHTTP2)
			}
		}}
		client := startFront(t, fakeHandler{}, enableTLS, withHandler(e)).http2Client(t, clientTLS)
		client.Transport.(*http.Transport).ForceAttemptHTTP2 = isHTTP2
		proxytest.WaitFor(t, "a hit", func() bool {
			res, err := client.Get("https://edge/a")
			proxytest.Must(t, err)
			proxytest.ReadAll(t, res.Body)
			return e.hits.Load() > 0
		})
	}
}
