package cache

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// deadlineChecker is a ResponseWriter that fails the test on a write without a deadline.
type deadlineChecker struct {
	*httptest.ResponseRecorder
	t        testing.TB
	mu       sync.Mutex // ReverseProxy also flushes from a timer
	deadline time.Time
}

func (w *deadlineChecker) SetWriteDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deadline = t
	return nil
}

func (w *deadlineChecker) check(op string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.deadline.After(time.Now()) {
		w.t.Errorf("%s with the write deadline %v, want one in the future", op, w.deadline)
	}
}

func (w *deadlineChecker) Write(b []byte) (int, error) {
	w.check("Write")
	return len(b), nil
}

func (w *deadlineChecker) WriteHeader(code int) {
	if code < http.StatusOK { // net/http buffers other headers
		w.check("WriteHeader")
	}
}

func (w *deadlineChecker) Flush() { w.check("Flush") }

// The deadline must also be set when the handler returns, because net/http then flushes what it has buffered.
func TestEveryWriteHasDeadline(t *testing.T) {
	const lag = 5 * time.Second
	origin := func(w http.ResponseWriter, req *http.Request) {
		switch req.URL.Path {
		case "/down":
			panic(http.ErrAbortHandler)
		case "/private":
			serveText("x", "Cache-Control", "private")(w, req)
		case "/hints":
			w.WriteHeader(http.StatusEarlyHints)
			time.Sleep(2 * lag)
		case "/late-end":
			serveText("x", "Cache-Control", "max-age=600")(w, req)
			w.(http.Flusher).Flush()
			time.Sleep(2 * lag)
		default:
			serveFile("0123456789", `"a"`)(w, req)
		}
	}
	f := func(name, method, path string, header ...string) {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t bubble) {
				r := startCache(t, origin, func(o *Options) { o.WriteTimeout = lag })
				r.get("/a.ts")
				for version := 1; version <= 2; version++ {
					req := httptest.NewRequest(method, path, nil)
					req.ProtoMajor = version
					for i := 0; i < len(header); i += 2 {
						req.Header.Set(header[i], strings.ReplaceAll(header[i+1], "$id", r.id))
					}
					w := &deadlineChecker{ResponseRecorder: httptest.NewRecorder(), t: t}
					r.ServeHTTP(w, req)
					w.check(fmt.Sprintf("HTTP/%d: return", version))
				}
			})
		})
	}
	f("hit", "GET", "/a.ts")
	f("fill", "GET", "/b.ts")
	f("fill that ends late", "GET", "/late-end")
	f("HEAD", "HEAD", "/a.ts")
	f("304", "GET", "/a.ts", "If-None-Match", `"a"`)
	f("multipart", "GET", "/a.ts", "Range", "bytes=0-1,4-5")
	f("early hints", "GET", "/hints")
	f("private", "GET", "/private")
	f("origin down", "GET", "/down")
	f("only-if-cached", "GET", "/b.ts", "Cache-Control", "only-if-cached")
	f("preflight", "OPTIONS", "/a.ts", "Origin", "http://x", "Access-Control-Request-Method", "GET")
	f("loop", "GET", "/a.ts", "Via", "1.1 $id")
	f("forwarded", "POST", "/a.ts")
	f("forwarded loop", "POST", "/a.ts", "Via", "1.1 $id")
	f("Max-Forwards", "OPTIONS", "/a", "Max-Forwards", "0")
}
