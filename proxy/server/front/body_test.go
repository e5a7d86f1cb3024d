package front

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A client that announces a body and sends it slowly or never cannot hold the connection, whichever code responds.
func TestUnreadBodyTimesOut(t *testing.T) {
	forbidden := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }
	f := func(line string, gate *proxytest.FakeAdmitter, headers string, send string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			d := startFrontOnPipes(t, fakeHandler{http: forbidden}, func(c *Config) { c.Gate = gate })
			c := d.sendHTTP(t, httpRequest(line, headers))
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() { writeSlowly(c, send) })
			if took := timeUntilClosed(c); took > 2*stallTimeout {
				t.Errorf("%s, %s: closed after %v", line, headers, took)
			}
			synctest.Wait() // the client may see the close before it is counted
			if n := d.http.open.Load(); n != 0 {
				t.Errorf("%s, %s: %d connections open", line, headers, n)
			}
		})
	}
	many := fmt.Sprintf("%1000s", "")
	const length, chunked = "Content-Length: 1000", "Transfer-Encoding: chunked"
	for _, send := range []string{"", many} {
		f("POST /a", &proxytest.FakeAdmitter{}, length, send)
		f("GET /a", &proxytest.FakeAdmitter{}, length, send) // not a fast-path request
		f("POST /a/../b", &proxytest.FakeAdmitter{}, length, send)
		f("POST /a", &proxytest.FakeAdmitter{RefuseCheck: &proxy.Refusal{Reason: proxy.Unauthorized}}, length, send)
		f("CONNECT edge:1", &proxytest.FakeAdmitter{}, length, send)
		f("OPTIONS *", &proxytest.FakeAdmitter{}, length, send)
	}
	f("POST /a", &proxytest.FakeAdmitter{}, chunked, "")
	f("POST /a", &proxytest.FakeAdmitter{}, chunked, "fff\r\n"+many)
}

// The deadline for the request body does not end a long response or its connection.
func TestBodyBeforeLongAnswer(t *testing.T) {
	f := func(what string, serve func(http.ResponseWriter, *http.Request)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			d := startFrontOnPipes(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
				w.Header()["Date"] = nil
				serve(w, r)
				advanceClock(10 * testIdleTimeout)
				if err := r.Context().Err(); err != nil {
					t.Errorf("%s: %v", what, err)
				}
				io.WriteString(w, "late") //nolint:errcheck
			}})
			c := d.sendHTTP(t, httpRequest("POST /a", "Content-Length: 5")+"hello")
			for range 2 {
				if res, body := c.readHTTP(); res.StatusCode != 200 || body != "late" {
					t.Errorf("%s: %d %q", what, res.StatusCode, body)
				}
				advanceClock(testIdleTimeout - time.Second)
				c.send(httpRequest("POST /a", "Content-Length: 5") + "hello")
			}
			c.readHTTP()
		})
	}
	f("unread", func(w http.ResponseWriter, _ *http.Request) {
		http.NewResponseController(
			w).Flush()
	}) //nolint:errcheck
	f("read", func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
	}) //nolint:errcheck
}

// OPTIONS * bypasses admission control and gets the response that net/http would send.
func TestHTTPOptions(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{})
	res, body := d.sendHTTP(t, httpRequest("OPTIONS *")).readHTTP()
	if res.StatusCode != 200 || res.ContentLength != 0 || body != "" || d.gate.Count().Checks != 0 {
		t.Errorf("OPTIONS *: %+v %q", res, body)
	}
}

// net/http closes the connection after a large unread body. It must do so even if the handler has replaced
// Request.Body, or the body would be parsed as the next request.
func TestUnreadBodyIsNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost {
				t.Errorf("the body was served as %s %s", r.Method, r.URL)
			}
			_ = http.NewResponseController(w).EnableFullDuplex()
			r.Body = http.NoBody
		}})
		d.exchange(t, httpRequest("POST /a", "Content-Length: 1000000"), get)
	})
}
