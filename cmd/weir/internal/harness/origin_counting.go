package harness

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A BodyHash is the SHA-256 of a response body.
type BodyHash [sha256.Size]byte

// A CountingOrigin wraps an HTTP handler, counts its requests, and records a hash of each 200 response.
type CountingOrigin struct {
	URL     string
	handler http.Handler

	mu     sync.Mutex
	counts map[string]int        // by request URI, followed by a space and the Range header
	bodies map[string][]BodyHash // by path
	leaked []string              // requests with viewer-specific data that the edge should have removed
	probed []string              // the sites of CORS probes
}

// NewCountingOrigin returns a CountingOrigin without a listener.
func NewCountingOrigin(h http.Handler) *CountingOrigin {
	return &CountingOrigin{handler: h, counts: map[string]int{}, bodies: map[string][]BodyHash{}}
}

// StartCountingOrigin serves h through a CountingOrigin until the test ends.
func StartCountingOrigin(t testing.TB, h http.Handler) *CountingOrigin {
	t.Helper()
	o := NewCountingOrigin(h)
	server := httptest.NewServer(o)
	t.Cleanup(server.Close)
	o.URL = server.URL
	return o
}

// ServeHTTP implements [http.Handler].
func (o *CountingOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	o.counts[strings.TrimSpace(r.URL.RequestURI()+" "+r.Header.Get("Range"))]++
	// A token or an Origin header belongs to one viewer, so the edge must not send it in a cache fill that viewers
	// share unasked. It may ask once whether the origin allows a site.
	site := r.Header.Get("Origin")
	isFirstProbe := r.Header.Get("Range") == "bytes=0-0" && !slices.Contains(o.probed, site)
	if isFirstProbe {
		o.probed = append(o.probed, site)
	}
	hasViewerData := r.URL.Query().Has("token") || (site != "" && !isFirstProbe)
	if hasViewerData && r.Header["X-Forwarded-For"] == nil {
		o.leaked = append(o.leaked, fmt.Sprintf("%s %s of %q", r.Method, r.URL, site))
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

// A ResponseRecorder is an http.ResponseWriter that also keeps the status and body.
type ResponseRecorder struct {
	http.ResponseWriter
	Status int
	Body   bytes.Buffer
}

// WriteHeader records and sends the status code.
func (r *ResponseRecorder) WriteHeader(status int) {
	r.Status = status
	r.ResponseWriter.WriteHeader(status)
}

// Write records and sends b.
func (r *ResponseRecorder) Write(b []byte) (int, error) {
	r.Body.Write(b)
	return r.ResponseWriter.Write(b)
}

// Requests returns how often each request was received, for the requests that match the predicate is.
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

// WantEachOnce checks that no matching request was made twice, and returns the number of distinct ones.
func (o *CountingOrigin) WantEachOnce(t testing.TB, kind string, is func(request string) bool) int {
	t.Helper()
	requests := o.Requests(is)
	var problems []string
	for what, n := range requests {
		if n != 1 && !*Direct {
			problems = append(problems, fmt.Sprintf("%s %s: %d requests at the origin, want 1", kind, what, n))
		}
	}
	ReportErrors(t, problems)
	return len(requests)
}

// Total returns the number of requests for path, with any query.
func (o *CountingOrigin) Total(path string) (n int) {
	for _, times := range o.Requests(func(request string) bool {
		return request == path || strings.HasPrefix(request, path+"?")
	}) {
		n += times
	}
	return n
}

// HasSent reports whether the origin ever sent this body for path.
func (o *CountingOrigin) HasSent(path string, body BodyHash) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Contains(o.bodies[path], body)
}

// WantNoViewerData checks that no token or Origin header has reached the origin, except in a viewer's own request and
// in one CORS probe per site.
func (o *CountingOrigin) WantNoViewerData(t testing.TB) {
	t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.leaked) > 0 && !*Direct {
		t.Errorf("%d requests at the origin have viewer-specific data, such as %s", len(o.leaked), o.leaked[0])
	}
}
