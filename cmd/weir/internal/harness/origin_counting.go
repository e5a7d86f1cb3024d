package harness

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// A hash tells whether a body came whole.
type Hash [sha256.Size]byte

// A talliedOrigin is an HTTP origin that remembers what it was asked for, and
// what it answered with 200.
type CountingOrigin struct {
	URL     string
	handler http.Handler

	mu     sync.Mutex
	counts map[string]int    // by path?query, and the range after a space
	bodies map[string][]Hash // by path: the different ones
	leaked []string          // requests that must not reach an origin
}

// tally is such an origin without a socket.
func NewCountingOrigin(h http.Handler) *CountingOrigin {
	return &CountingOrigin{handler: h, counts: map[string]int{}, bodies: map[string][]Hash{}}
}

// tallied serves until the test ends, and then waits for who is being served.
func StartCountingOrigin(t testing.TB, h http.Handler) *CountingOrigin {
	t.Helper()
	o := NewCountingOrigin(h)
	server := httptest.NewServer(o)
	t.Cleanup(server.Close)
	o.URL = server.URL
	return o
}

func (o *CountingOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	o.counts[strings.TrimSpace(r.URL.RequestURI()+" "+r.Header.Get("Range"))]++
	// What makes no difference to the answer is not sent: it would be one viewer's.
	if r.URL.Query().Has("token") || r.Header.Get("Origin") != "" {
		o.leaked = append(o.leaked, fmt.Sprintf("%s %s of %q", r.Method, r.URL, r.Header.Get("Origin")))
	}
	o.mu.Unlock()
	rec := &ResponseRecorder{ResponseWriter: w, Status: http.StatusOK}
	o.handler.ServeHTTP(rec, r)
	if rec.Status == http.StatusOK {
		o.mu.Lock()
		o.bodies[r.URL.Path] = append(o.bodies[r.URL.Path], sha256.Sum256(rec.Body.Bytes()))
		o.mu.Unlock()
	}
}

// A recorder keeps what a handler answers.
type ResponseRecorder struct {
	http.ResponseWriter
	Status int
	Body   bytes.Buffer
}

func (r *ResponseRecorder) WriteHeader(status int) {
	r.Status = status
	r.ResponseWriter.WriteHeader(status)
}

func (r *ResponseRecorder) Write(b []byte) (int, error) {
	r.Body.Write(b)
	return r.ResponseWriter.Write(b)
}

// asks returns how often that was asked for of which is says yes.
func (o *CountingOrigin) Requests(is func(request string) bool) map[string]int {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := map[string]int{}
	for what, n := range o.counts {
		if is(what) {
			m[what] = n
		}
	}
	return m
}

// onlyOnce asserts that nothing of its kind was asked for twice, and returns how
// much was.
func (o *CountingOrigin) WantEachOnce(t testing.TB, kind string, is func(request string) bool) int {
	t.Helper()
	request := o.Requests(is)
	var problems []string
	for what, n := range request {
		if n != 1 && !*Direct {
			problems = append(problems, fmt.Sprintf("%s %s: %d requests at the origin, want 1", kind, what, n))
		}
	}
	ReportErrors(t, problems)
	return len(request)
}

// total is how many requests there were for a path, with any query or none.
func (o *CountingOrigin) Total(path string) (n int) {
	for _, times := range o.Requests(func(request string) bool { return request == path || strings.HasPrefix(request, path+"?") }) {
		n += times
	}
	return n
}

// sent reports whether a body was ever sent for a path.
func (o *CountingOrigin) HasSent(path string, body Hash) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, h := range o.bodies[path] {
		if h == body {
			return true
		}
	}
	return false
}

// noneOdd asserts that nothing of a viewer's own has reached the origin.
func (o *CountingOrigin) WantNoViewerData(t testing.TB) {
	t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.leaked) > 0 && !*Direct {
		t.Errorf("%d requests at the origin have what is a viewer's own, such as %s", len(o.leaked), o.leaked[0])
	}
}
