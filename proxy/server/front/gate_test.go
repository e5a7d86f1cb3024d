package front

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A refused connection is closed without further calls to the gate.
func TestAcceptRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) {
			c.Gate = &proxytest.FakeAdmitter{RefuseAccept: &proxy.Refusal{Reason: proxy.Full}}
		})
		f := func(dial func() (net.Conn, error), l *listener) {
			t.Helper()
			for range 3 {
				if got := d.client(t, dial).readUntilClosed(); got != "" {
					t.Errorf("got %q", got)
				}
			}
			if s := l.status(); s.Refused != 3 || s.Total != 0 || s.Open != 0 {
				t.Errorf("%+v, want 3 refused", s)
			}
		}
		f(d.dialRTSP, d.rtsp)
		f(d.dialHTTP, d.http)
		if c := d.cfg.Gate.(*proxytest.FakeAdmitter).Count(); c.Accepts != 6 || c.Leaves != 0 || c.Checks != 0 {
			t.Errorf("gate: %+v, want 6 accepts and nothing else", c)
		}
	})
}

// However a connection ends, its slot is released exactly once.
func TestConnectionIsReleasedOnce(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{
		rtsp: func(_ context.Context, c *proxy.RTSPConn) { c.Close(); c.Close() },
		http: func(w http.ResponseWriter, _ *http.Request) {
			c, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			c.Close()
			c.Close()
		},
	})
	want := 0
	f := func(c *client) {
		t.Helper()
		c.readUntilClosed()
		c.Close()
		want++
		proxytest.WaitFor(t, "all slots released", func() bool { return d.gate.Count().Leaves >= want })
		if c := d.gate.Count(); c.Accepts != want || c.Leaves != want {
			t.Fatalf("gate: %+v, want %d accepts and leaves", c, want)
		}
	}
	f(d.sendRTSP(t, describe))
	f(d.sendRTSP(t, "garbage\r\n\r\n"))
	f(d.sendHTTP(t, get)) // hijacked
	f(d.sendHTTP(t, "garbage\r\n\r\n"))
	f(d.sendHTTP(t, "CONNECT edge:1 HTTP/1.1\r\nHost: edge\r\nConnection: close\r\n\r\n"))
	for _, l := range []*listener{d.rtsp, d.http} {
		if n := l.open.Load(); n != 0 {
			t.Errorf("%d connections open", n)
		}
	}
}

func TestCheckRefused(t *testing.T) {
	t.Parallel()
	f := func(err error, rtsp, http int, retry string, staysOpen bool) {
		t.Helper()
		gate := &proxytest.FakeAdmitter{RefuseCheck: err}
		d := startFront(t, fakeHandler{}, func(c *Config) { c.Gate = gate })
		c := d.sendRTSP(t, options+describe)
		c.readRTSP()
		if res := c.readRTSP(); res.Code != rtsp || res.Header.Get("CSeq") != "2" ||
			res.Header.Get("Retry-After") != retry {
			t.Errorf("%v: RTSP %s, want %d", err, res.Raw, rtsp)
		}
		want := 2 // calls of Check
		if staysOpen {
			c.send(options + describe)
			if res := c.readRTSP(); res.Code != 200 {
				t.Errorf("%v: OPTIONS on the same connection: %s", err, res.Raw)
			}
			if res := c.readRTSP(); res.Code != rtsp {
				t.Errorf("%v: once more on the same connection: %s, want %d", err, res.Raw, rtsp)
			}
			want++
		} else if rest := c.readUntilClosed(); rest != "" {
			t.Errorf("%v: read %q after the response", err, rest)
		}
		res, _ := d.sendHTTP(t, strings.TrimSuffix(get, "\r\n")+"Origin: http://page\r\n\r\n").readHTTP()
		if cors := res.Header.Get("Access-Control-Allow-Origin"); cors != "*" {
			t.Errorf("%v: a page cannot read it: %q", err, cors)
		}
		if res.StatusCode != http || res.Header.Get("Retry-After") != retry {
			t.Errorf("%v: HTTP %d, Retry-After %q, want %d, %q", err, res.StatusCode,
				res.Header.Get("Retry-After"), http, retry)
		}
		if n := gate.Count().Checks; n != want {
			t.Errorf("%v: the gate was called %d times, want %d", err, n, want)
		}
	}
	f(&proxy.Refusal{Reason: proxy.Full, RetryAfter: 7 * time.Second}, 453, 503, "7", true)
	f(&proxy.Refusal{Reason: proxy.TooFast, RetryAfter: time.Second}, 503, 429, "1", true)
	f(&proxy.Refusal{Reason: proxy.Unauthorized}, 401, 401, "", true)
	f(&proxy.Refusal{Reason: proxy.AuthUnavailable, RetryAfter: time.Second}, 503, 503, "1", true)
	f(&proxy.Refusal{Reason: proxy.Forbidden}, 403, 403, "", false)
	f(&proxy.Refusal{Reason: proxy.Banned}, 403, 403, "", false)
	f(context.DeadlineExceeded, 504, 504, "5", false)
	f(errors.New("unexpected error"), 503, 503, "5", false)
}

// Players retry with credentials on the same connection after a 401, sometimes with the next request pipelined.
func TestCredentialsOnTheSameConnection(t *testing.T) {
	t.Parallel()
	got := make(chan string, 1)
	d := startFront(t, fakeHandler{rtsp: func(_ context.Context, c *proxy.RTSPConn) {
		b := make([]byte, 1000)
		n, _ := io.ReadAtLeast(c, b, 1)
		got <- string(b[:n])
	}}, func(c *Config) { c.Gate = passwordGate{proxy.Open} })
	c := d.sendRTSP(t, describe)
	if res := c.readRTSP(); res.Code != 401 || res.Header.Get("WWW-Authenticate") != `Basic realm="here"` {
		t.Fatalf("without credentials: %s", res.Raw)
	}
	want := message("DESCRIBE rtsp://edge/cam RTSP/1.0", "CSeq: 3", "Authorization: Basic eA==") + options
	c.send(describe + want)
	if res := c.readRTSP(); res.Code != 401 {
		t.Fatalf("once more without: %s", res.Raw)
	}
	if b := <-got; b != want {
		t.Errorf("the handler read %q, want %q", b, want)
	}
}

func TestRepeatedRefusalsCloseConnection(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{}, func(c *Config) { c.Gate = passwordGate{proxy.Open} })
	c := d.sendRTSP(t, strings.Repeat(describe, maxRefusals+5))
	for range maxRefusals {
		if res := c.readRTSP(); res.Code != 401 {
			t.Fatalf("%s", res.Raw)
		}
	}
	if rest := c.readUntilClosed(); rest != "" {
		t.Errorf("read %q after %d refusals", rest, maxRefusals)
	}
}

type passwordGate struct{ proxy.Admitter }

func (passwordGate) Check(_ context.Context, v *proxy.Viewer) error {
	if v.Authorization == "" {
		return &proxy.Refusal{Reason: proxy.Unauthorized, Challenges: []string{`Basic realm="here"`}}
	}
	return nil
}

// Handlers never see the credentials that admission control has consumed, on the fast path either.
func TestCredentialsAreStripped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := make(chan string, 10)
		d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) { c.Gate = credentialGate{proxy.Open} },
			func(c *Config) {
				c.Handler = hitterFunc{fakeHandler{t: t, http: func(_ http.ResponseWriter, r *http.Request) {
					got <- fmt.Sprint(r.RequestURI, r.Header["Authorization"], r.Header["Cookie"])
				}}, func(p *proxy.FastRequest) *proxy.FastResponse { got <- "hit? " + p.Query; return nil }}
			})
		f := func(target, headers, hit, want string) {
			t.Helper()
			c := d.sendHTTP(t, "GET /first HTTP/1.1\r\nHost: edge\r\n\r\n")
			c.readHTTP()
			<-got
			synctest.Wait() // an immediate request may go to net/http
			c.send("GET " + target + " HTTP/1.1\r\nHost: edge\r\n" + headers + "\r\n")
			c.readHTTP()
			requested, g := "", <-got
			if strings.HasPrefix(g, "hit?") {
				requested, g = g, <-got
			}
			if requested != hit || g != want {
				t.Errorf("GET %s, %q: Hit got %q and ServeHTTP %q, want %q and %q", target, headers,
					requested, g, hit, want)
			}
		}
		f("/a?token=x", "", "hit? ", "/a[] []")
		f("/a?b=1&token=x&c=2", "Authorization: Bearer y\r\n", "hit? b=1&c=2", "/a?b=1&c=2[] []")
		f("/a", "Cookie: weir-token=x\r\n", "hit? ", "/a[] []")
		f("/a", "Cookie: b=1; weir-token=x; c=2\r\n", "hit? ", "/a[] [b=1; c=2]")
		f("/a", "Cookie: weir-token=x\r\nCookie: c=2\r\n", "", "/a[] [c=2]") // two Cookie headers disable the fast path
	})
}

// A hitterFunc adds a Hit function to a handler.
type hitterFunc struct {
	proxy.Handler
	hit func(*proxy.FastRequest) *proxy.FastResponse
}

func (h hitterFunc) Hit(p *proxy.FastRequest) *proxy.FastResponse { return h.hit(p) }

type credentialGate struct{ proxy.Admitter }

func (credentialGate) Check(_ context.Context, v *proxy.Viewer) error {
	v.Taken = &proxy.ConsumedCredentials{Authorization: true, Cookie: "weir-token", Parameters: []string{"token"}}
	v.Query = v.Taken.Strip(v.Query)
	return nil
}

// The handler sees what Check has added to the viewer.
func TestHandlerSeesCheckResult(t *testing.T) {
	t.Parallel()
	got := make(chan string, 1)
	d := startFront(t, fakeHandler{
		rtsp: func(_ context.Context, c *proxy.RTSPConn) { got <- c.Viewer.Subject },
		http: func(_ http.ResponseWriter, r *http.Request) { got <- proxy.ViewerFrom(r.Context()).Subject },
	}, func(c *Config) { c.Gate = subjectGate{proxy.Open} })
	d.sendRTSP(t, describe)
	if s := <-got; s != "alice" {
		t.Errorf("RTSP: subject %q", s)
	}
	d.sendHTTP(t, get)
	if s := <-got; s != "alice" {
		t.Errorf("HTTP: subject %q", s)
	}
}

type subjectGate struct{ proxy.Admitter }

func (subjectGate) Check(_ context.Context, v *proxy.Viewer) error { v.Subject = "alice"; return nil }

// A slow Check, such as an authentication hook, does not delay shutdown.
func TestShutdownCancelsCheck(t *testing.T) {
	t.Parallel()
	gate := blockingGate{proxy.Open, make(chan struct{}, 2)}
	d := startFront(t, fakeHandler{}, func(c *Config) { c.Gate, c.DrainTimeout = gate, 0 })
	c := d.sendRTSP(t, describe)
	h := d.sendHTTP(t, get)
	<-gate.asked
	<-gate.asked
	d.stop()
	<-d.done
	c.readUntilClosed()
	h.readUntilClosed()
}

type blockingGate struct {
	proxy.Admitter
	asked chan struct{}
}

func (g blockingGate) Check(ctx context.Context, _ *proxy.Viewer) error {
	g.asked <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

// Malformed requests are reported to the gate even if net/http rejects them itself.
func TestNetHTTPErrorsAreReportedToGate(t *testing.T) {
	t.Parallel()
	f := func(send string, want int) {
		t.Helper()
		d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, "no", http.StatusBadRequest)
		}})
		c := d.sendHTTP(t, send)
		if res, _ := c.readHTTP(); res.StatusCode != 400 {
			t.Errorf("%q: %d", send, res.StatusCode)
		}
		c.Close()
		proxytest.WaitFor(t, "the slot released", func() bool { return d.gate.Count().Leaves == 1 })
		if n := d.gate.Count().Offences; n != want {
			t.Errorf("%q: %d offences, want %d", send, n, want)
		}
	}
	f("FOO bar\r\n\r\n", 1)
	f("GET /%zz HTTP/1.1\r\nHost: edge\r\n\r\n", 1)
	f("GET /a HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 1)
	f("PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n"+get, 1)
	f("GET /a/../b HTTP/1.1\r\nHost: edge\r\n\r\n", 1) // invalid path
	f(get, 0)                                          // a handler's 400 is not an offense
}

// The front responds to a CORS preflight without credentials, and to no other request.
func TestPreflight(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{}, func(c *Config) { c.Gate = passwordGate{proxy.Open} })
	const origin, method = "Origin: http://page\r\n", "Access-Control-Request-Method: GET\r\n"
	f := func(line, headers string, want int) {
		t.Helper()
		res, _ := d.sendHTTP(t, line+" HTTP/1.1\r\nHost: edge\r\n"+headers+"\r\n").readHTTP()
		if res.StatusCode != want {
			t.Errorf("%s %q: %d, want %d", line, headers, res.StatusCode, want)
		}
		if allowed := res.Header.Get("Access-Control-Allow-Headers"); want == 204 && allowed != "authorization" {
			t.Errorf("allowed %q", allowed)
		}
	}
	f("OPTIONS /a", origin+method+"Access-Control-Request-Headers: authorization\r\n", 204)
	f("OPTIONS /a", "Connection: Upgrade\r\nUpgrade: websocket\r\n", 401)
	f("OPTIONS /a", origin, 401)
	f("OPTIONS /a", "", 401)
	f("GET /a", origin+method, 401)
}
