package front

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// The gate is checked once per request on either path, and the handler sees the result.
func TestFastPathChecksGateOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &echoHandler{}
		d := startFrontOnPipes(t, fakeHandler{}, withHandler(e), func(c *Config) { c.Gate = &countingGate{} })
		c := d.client(t, d.dialHTTP)
		request := func(request, want string, code int) {
			t.Helper()
			synctest.Wait()
			c.send(request)
			if res, body := c.readHTTP(); res.StatusCode != code || !strings.Contains(body, want) {
				t.Errorf("%q = %d %s, want %d and %s", request, res.StatusCode, body, code, want)
			}
		}
		request(get, "Subject:1", 200)
		request(get, "Subject:2", 200)
		request(httpRequest("GET /miss"), "Subject:3", 200)
		request(httpRequest("GET /a", "Range: bytes=0-"), "Subject:4", 200)
		request(httpRequest("GET /refused"), "Too Many", 429)
		request(httpRequest("GET /refused", "Range: bytes=0-"), "Too Many", 429)
		request(get, "Subject:7", 200)
		if n := e.hits.Load(); n != 3 {
			t.Errorf("%d fast-path responses, want 3", n)
		}
	})
}

// A countingGate sets each viewer's Subject to the number of the check.
type countingGate struct {
	proxytest.FakeAdmitter
	n atomic.Int64
}

func (g *countingGate) Check(_ context.Context, v *proxy.Viewer) error {
	v.Subject = strconv.FormatInt(g.n.Add(1), 10)
	if v.Path == "/refused" {
		return &proxy.Refusal{Reason: proxy.TooFast}
	}
	return nil
}

// Concurrent clients mix all kinds of requests on keep-alive sockets.
func TestFastPathConcurrentClients(t *testing.T) {
	t.Parallel()
	const enough = 100 // fast-path responses; their share depends on timing
	e := &echoHandler{size: 20 << 10}
	d := startFront(t, fakeHandler{}, withHandler(e))
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			tr := &http.Transport{}
			defer tr.CloseIdleConnections()
			for j := 0; j < 30 || j < 3000 && e.hits.Load() < enough; j++ {
				if err := checkMixedRequest(tr, "http://"+d.HTTPAddr().String(), i, j); err != nil {
					t.Errorf("viewer %d, request %d: %v", i, j, err)
					return
				}
			}
		})
	}
	wg.Wait()
	if n := e.hits.Load(); n < enough {
		t.Errorf("%d fast-path responses", n)
	}
}

func checkMixedRequest(tr *http.Transport, base string, i, j int) error {
	path, method, content := fmt.Sprintf("/v%d/%d", i, j), http.MethodGet, ""
	switch j % 6 {
	case 3:
		path += "/miss"
	case 4:
		method = http.MethodHead
	}
	if j == 20 {
		method, content = http.MethodPost, strings.Repeat("b", 10000)
	}
	req, err := http.NewRequest(method, base+path, strings.NewReader(content))
	if err != nil {
		return err
	}
	if content == "" {
		req.Body, req.ContentLength = nil, 0
	}
	req.Header["Accept-Encoding"] = nil
	res, err := tr.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	switch {
	case err != nil:
		return err
	case method == http.MethodGet && (len(b) != 20<<10 || !bytes.Contains(b, []byte(path+" "))):
		return fmt.Errorf("GET %s: %d bytes %.100q", path, len(b), b)
	case method == http.MethodPost && !bytes.Contains(b, []byte(content)):
		return fmt.Errorf("POST: %.100q", b)
	case res.StatusCode != 200:
		return errors.New(res.Status)
	}
	return nil
}

func TestFastPathBytesAreCounted(t *testing.T) {
	t.Parallel()
	e := &echoHandler{size: 100 << 10}
	d := startFront(t, fakeHandler{}, withHandler(e))
	c := d.sendHTTP(t, get)
	requested := 1
	for c.readHTTP(); e.hits.Load() == 0; c.readHTTP() {
		c.send(get) // net/http may have read ahead and served it
		requested++
	}
	proxytest.WaitFor(t, "the first fast-path response counted", func() bool { return e.done.Load() == 100<<10 })
	in, out := d.http.in.Load(), d.http.out.Load()
	c.send(get + httpRequest("HEAD /a") + get)
	c.readHTTP()
	res, err := http.ReadResponse(c.br, &http.Request{Method: http.MethodHead})
	if err != nil || res.ContentLength != 100<<10 {
		t.Fatalf("HEAD: %+v, %v", res, err)
	}
	c.readHTTP()
	proxytest.WaitFor(t, "all fast-path responses counted", func() bool { return e.done.Load() == 300<<10 })
	head := uint64(len("HTTP/1.1 200 OK\r\nContent-Length: 102400\r\nContent-Type: text/plain\r\n\r\n"))
	if n := d.http.in.Load() - in; n != uint64(2*len(get)+len(httpRequest("HEAD /a"))) {
		t.Errorf("%d bytes received", n)
	}
	if n := d.http.out.Load() - out; n != 200<<10+3*head {
		t.Errorf("%d bytes went out, want 200 KiB and 3 times %d", n, head)
	}
	if g := d.gate.Count(); g.Accepts != 1 || g.Checks != requested+3 || e.hits.Load() != 4 {
		t.Errorf("gate %+v, %d fast-path responses", g, e.hits.Load())
	}
}

// The idle timeout runs from the last response on either path.
func TestFastPathIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{}, withHandler(&echoHandler{}))
		f := func(what string, want time.Duration, then ...string) {
			t.Helper()
			c := d.sendHTTP(t, get)
			c.readHTTP()
			for range 3 {
				advanceClock(testIdleTimeout - time.Second)
				c.send(get)
				c.readHTTP()
			}
			for _, s := range then {
				advanceClock(testIdleTimeout - time.Second)
				c.send(s)
			}
			if got := timeUntilClosed(c); got != want {
				t.Errorf("%s: closed after %v, want %v", what, got, want)
			}
		}
		f("nothing more", testIdleTimeout)
		f("a bit of a request", time.Second, "GE")
		f("more of it", testFirstByteTimeout, "GET /")
	})
}

// measureStall requests a response of the given size on the fast path and lets read consume it. It returns the time
// until the connection was closed, and the number of body bytes sent.
func measureStall(t *testing.T, size int, read func(c *client)) (closed time.Duration, sent int64) {
	synctest.Test(t, func(t *testing.T) {
		e := &echoHandler{size: size}
		d := startFrontOnPipes(t, fakeHandler{}, withHandler(e))
		c := d.sendHTTP(t, get)
		c.readHTTP()
		synctest.Wait()
		start := time.Now()
		c.send(get)
		read(c)
		for synctest.Wait(); d.http.open.Load() > 0; synctest.Wait() {
			advanceClock(time.Second)
		}
		closed, sent = time.Since(start), e.done.Load()
	})
	return closed, sent
}

// A stalled client is disconnected, as is one that reads only a few bytes per timeout. A slow one is not.
func TestFastPathStallTimeout(t *testing.T) {
	if d, sent := measureStall(t, 1000, func(*client) {}); d != stallTimeout || sent != 0 {
		t.Errorf("reading nothing: closed after %v, %d bytes sent; want %v", d, sent, stallTimeout)
	}
	trickle := func(c *client) {
		for range 100 {
			advanceClock(5 * time.Second)
			c.Read(make([]byte, 2)) //nolint:errcheck // until the connection is closed
		}
	}
	if d, sent := measureStall(t, 1000, trickle); d < 100*5*time.Second || sent > 20 {
		t.Errorf("reading 2 bytes now and then: %d bytes sent, %v", sent, d)
	}
	const reads, size = 100, 4 << 20
	total := 0
	slowly := func(c *client) {
		for range reads {
			advanceClock(stallTimeout/2 - time.Second)
			n, _ := io.ReadFull(c, make([]byte, minProgress))
			total += n
		}
	}
	d, sent := measureStall(t, size, slowly)
	want := int64(total - len(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\nContent-Type: text/plain\r\n\r\n",
		size)))
	if gone := d - reads*(stallTimeout/2-time.Second); sent != want || gone > 2*stallTimeout ||
		total != reads*minProgress {
		t.Errorf("reading slowly, then no more: %d bytes sent, want %d; closed after another %v", sent, want, gone)
	}
}

// The fast path's write deadline does not affect a later handler.
func TestFastPathClearsWriteDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{}, withHandler(&echoHandler{}))
		c := d.sendHTTP(t, get)
		c.readHTTP()
		synctest.Wait()
		c.send(get)
		c.readHTTP()
		c.send(httpRequest("GET /miss"))
		advanceClock(2 * stallTimeout) // the handler's write is blocked meanwhile
		c.readHTTP()
	})
}
