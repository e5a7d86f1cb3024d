package front

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A missHandler is a FastHandler without hits. It serves /first itself, and all other paths with a function.
type missHandler struct {
	fakeHandler
	serve  http.HandlerFunc
	inline *atomic.Int64 // the number of requests that were served inline
}

func (missHandler) Hit(*proxy.FastRequest) *proxy.FastResponse { return nil }

func (h missHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if _, ok := w.(*responseGuard).ResponseWriter.(*inlineWriter); ok && h.inline != nil {
		h.inline.Add(1)
	}
	if r.URL.Path != "/first" {
		h.serve(w, r)
	}
}

// A plainHandler hides the Hit method, so that net/http serves all requests.
type plainHandler struct{ missHandler }

func (plainHandler) Hit() {}

var firstRequest = httpRequest("GET /first")

// respondWith returns a handler that runs steps: "Name: value" adds a header field, a number is a status, "flush" and
// "abort" do that, and anything else is written, by ReadFrom if it starts with "<".
func respondWith(steps ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		for _, step := range steps {
			status := map[string]int{"103": 103, "200": 200, "204": 204, "304": 304, "404": 404}[step]
			switch name, value, isField := strings.Cut(step, ": "); {
			case isField:
				w.Header()[name] = append(w.Header()[name], value)
			case status != 0:
				w.WriteHeader(status)
			case step == "flush":
				w.(http.Flusher).Flush()
			case step == "abort":
				panic(http.ErrAbortHandler)
			case strings.HasPrefix(step, "<"):
				w.(io.ReaderFrom).ReadFrom(io.LimitReader(strings.NewReader(step), 1<<20)) //nolint:errcheck
			default:
				w.Write([]byte(step)) //nolint:errcheck // the client's view is compared
			}
		}
	}
}

// The client gets the same bytes from both writers, and the connection stays open in the same cases.
func TestInlineResponsesMatchNetHTTP(t *testing.T) {
	held, long := strings.Repeat("x", maxHeldBody), strings.Repeat("y", 3*maxRecordPayload)
	const typed = "Content-Type: video/mp4"
	for _, steps := range [][]string{
		{}, {"404"}, {"a"}, {"a", "b"}, {held}, {long}, {"<html>"}, {"flush", "a"}, {"a", "flush", "b"},
		{"200", "404", "Late: x", "a"}, {"Content-Encoding: gzip", "a"}, {"A: 1", "A: 2", "B: x\r\ny", "Bad name: x"},
		{"Content-Length: 2", "ab"}, {"Content-Length: 2", typed, "a", "flush", "b"}, {"Content-Length: 0"},
		{"Content-Length: 2", "a"}, {"Content-Length: 1", typed, "a", "b"}, {"Content-Length: 49152", typed, long},
		{"Content-Length: 49153", typed, "<" + long}, {"Content-Length: 49154", typed, "<" + long},
		{"Content-Length: 2", typed, "204", "ab"}, {"Content-Length: 2", typed, "304", "ab"},
		{"Link: </a>", "Content-Length: 1", "103", "a"},
		{"Connection: close", "a"}, {"Transfer-Encoding: identity", "a"}, {"Transfer-Encoding: chunked", "a"},
		{"Transfer-Encoding: chunked", "Content-Length: 1", "a"},
		{"Trailer: Sum", "a", "Sum: 1"}, {"a", "flush", http.TrailerPrefix + "Sum: 1"},
		{http.TrailerPrefix + "Sum: 1", "a"}, {"Trailer: Sum", "Sum: 1", "a"}, {"Trailer: Content-Type", typed, "a"},
		{"abort"}, {"a", "abort"}, {"a", "flush", "abort"}, {"Content-Length: 2", "a", "flush", "abort"},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := missHandler{serve: respondWith(steps...), inline: new(atomic.Int64)}
			inline := startFrontOnPipes(t, fakeHandler{}, withHandler(h))
			plain := startFrontOnPipes(t, fakeHandler{}, withHandler(plainHandler{h}))
			for _, method := range []string{"GET", "HEAD"} {
				requests := []string{firstRequest, httpRequest(method + " /a"), firstRequest}
				h.inline.Store(0)
				if got, want := inline.exchange(t, requests...), plain.exchange(t, requests...); got != want {
					t.Errorf("%s %.40q:\n got %.300q\nwant %.300q", method, steps, got, want)
				}
				if h.inline.Load() == 0 {
					t.Errorf("%s %.40q was not served inline", method, steps)
				}
			}
		})
	}
}

// dialInline returns a connection whose next request is served inline.
func dialInline(t *testing.T, serve http.HandlerFunc) (*testFront, io.WriteCloser, *bufio.Reader) {
	d := startFrontOnPipes(t, fakeHandler{}, withHandler(missHandler{serve: serve}))
	c, err := d.dialHTTP()
	proxytest.Must(t, err)
	t.Cleanup(func() { c.Close() })
	r := bufio.NewReader(c)
	io.WriteString(c, firstRequest) //nolint:errcheck // the read reports it
	readBody(t, r)
	synctest.Wait()
	return d, c, r
}

func readBody(t *testing.T, r *bufio.Reader) (body string, closes bool) {
	t.Helper()
	res, err := http.ReadResponse(r, nil)
	proxytest.Must(t, err)
	b, err := io.ReadAll(res.Body)
	proxytest.Must(t, err)
	return string(b), res.Close
}

func TestDisconnectCancelsInlineRequest(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			ended := make(chan error)
			_, c, _ := dialInline(t, func(_ http.ResponseWriter, r *http.Request) {
				<-r.Context().Done()
				ended <- r.Context().Err()
			})
			start := time.Now()
			io.WriteString(c, get) //nolint:errcheck // the handler is awaited
			advanceClock(after)
			c.Close()
			if err, took := <-ended, time.Since(start); !errors.Is(err, context.Canceled) || took < after ||
				took > after+disconnectDelay {
				t.Errorf("closed after %v: %v after %v", after, err, took)
			}
		})
	}
}

// A request that outlasts the idle timeout leaves the connection usable, and idle for just that timeout.
func TestIdleTimeoutAfterSlowInlineRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, c, r := dialInline(t, func(w http.ResponseWriter, r *http.Request) {
			advanceClock(time.Hour)
			io.WriteString(w, r.URL.Path) //nolint:errcheck // the client checks it
		})
		for _, path := range []string{"/a", "/b"} {
			io.WriteString(c, httpRequest("GET "+path)) //nolint:errcheck // the read reports it
			if body, _ := readBody(t, r); body != path {
				t.Errorf("got %q for %s", body, path)
			}
		}
		start := time.Now()
		if _, err := r.ReadByte(); err != io.EOF || time.Since(start) != d.cfg.IdleTimeout {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}

func TestDrainWaitsForInlineRequest(t *testing.T) {
	f := func(takes time.Duration, wantBody bool) {
		synctest.Test(t, func(t *testing.T) {
			d, c, r := dialInline(t, func(w http.ResponseWriter, r *http.Request) {
				if proxy.Sleep(r.Context(), takes) {
					io.WriteString(w, "done") //nolint:errcheck // the client checks it
				}
			})
			io.WriteString(c, get) //nolint:errcheck // the read reports it
			synctest.Wait()
			d.SetDrainTimeout(time.Minute)
			go d.stop()
			got, _ := io.ReadAll(r)
			hasBody := strings.HasSuffix(string(got), "Connection: close\r\n\r\ndone")
			if hasBody != wantBody || !wantBody && len(got) > 0 {
				t.Errorf("a request of %v got %q", takes, got)
			}
		})
	}
	f(30*time.Second, true)
	f(time.Hour, false)
}

// A ResponseWriter that outlives its handler cannot write into the next response.
func TestInlineWriterEndsWithHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var first http.ResponseWriter
		_, c, r := dialInline(t, func(w http.ResponseWriter, r *http.Request) {
			if first == nil {
				first = w
			}
			respondWith("flush", r.URL.Path)(first, r)
			respondWith("flush")(w, r)
		})
		for _, want := range []string{"/cam", ""} {
			io.WriteString(c, get) //nolint:errcheck // the read reports it
			if body, _ := readBody(t, r); body != want {
				t.Errorf("got %q, want %q", body, want)
			}
		}
	})
}

// forEachScheme calls test in a synctest bubble for HTTP and for HTTPS, after it has sent an inline request to serve.
func forEachScheme(t *testing.T, serve http.HandlerFunc, test func(*testing.T, *testFront, *client)) {
	for _, isSecure := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := missHandler{serve: serve, inline: new(atomic.Int64)}
			d := startSecureFront(t, h)
			if !isSecure {
				d = startFrontOnPipes(t, fakeHandler{}, withHandler(h))
			}
			c := d.sendHTTP(t, firstRequest)
			c.readHTTP()
			synctest.Wait()
			c.send(get)
			if synctest.Wait(); h.inline.Load() != 1 {
				t.Fatal("the request was not served inline")
			}
			test(t, d, c)
			if synctest.Wait(); d.connections() != 0 {
				t.Errorf("TLS %v: the connection is still open", isSecure)
			}
		})
	}
}

// A hijacked connection has the byte that the watcher has read, no deadline, and outlasts an upgrade.
func TestHijackOfInlineRequest(t *testing.T) {
	forEachScheme(t, func(w http.ResponseWriter, _ *http.Request) {
		advanceClock(time.Minute)
		c, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		io.CopyN(c, rw, 2) //nolint:errcheck // the client checks it
	}, func(t *testing.T, d *testFront, c *client) {
		c.send("a")
		d.HandOver()
		d.stop()
		go func() {
			advanceClock(time.Hour)
			io.WriteString(c, "b") //nolint:errcheck // the read reports it
		}()
		if got := c.readUntilClosed(); got != "ab" {
			t.Errorf("got %q", got)
		}
	})
}

// A client that reads nothing of an inline response is disconnected after the idle timeout, or at once by End.
func TestStalledClientOfInlineRequest(t *testing.T) {
	for _, isKicked := range []bool{false, true} {
		forEachScheme(t, func(w http.ResponseWriter, r *http.Request) {
			if isKicked {
				time.AfterFunc(time.Second, proxy.StopperFrom(r.Context()).End)
			}
			w.Write(make([]byte, 3*batchSize)) //nolint:errcheck // the connection is checked
		}, func(t *testing.T, d *testFront, _ *client) {
			if advanceClock(time.Second); !isKicked {
				advanceClock(d.cfg.IdleTimeout - 2*time.Second)
				if d.connections() != 1 {
					t.Error("the connection was closed before the timeout")
				}
				advanceClock(time.Second)
			}
		})
	}
}
