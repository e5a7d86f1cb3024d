package cache

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// The object of which the bars of a fill speak: a segment as an encoder makes it,
// 640 KB in 20 pieces, one every 100 ms.
const (
	slowChunk    = 32 << 10
	slowSize     = 20 * slowChunk
	slowInterval = 100 * time.Millisecond
	slowSlice    = 64 << 10 // what the edge is told
)

// A slowObject is sent at the pace at which it is made, from wherever the range that
// was asked for begins.
type slowObject struct {
	body       []byte
	etag       string
	chunked    bool
	resetAfter int         // pieces after which the connection is reset; 0 is never
	pause      *pausePoint // nil: it is made without a stop
}

// halfPieces are there of an object that is half made.
const chunksBeforePause = 5

// A half keeps an object half made. Whoever is served meanwhile does not wait for the rest.
type pausePoint struct {
	reached chan struct{} // closed when there is half of it
	resume  chan struct{} // to be closed when it may go on
	once    sync.Once     // closes made
}

func newPausePoint() *pausePoint {
	return &pausePoint{reached: make(chan struct{}), resume: make(chan struct{})}
}

func newSlowObject(etag string) slowObject {
	return slowObject{body: harness.PatternBytes(etag, 0, slowSize), etag: etag}
}

func (o slowObject) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Etag", `"`+o.etag+`"`)
	w.Header().Set("Cache-Control", "max-age=60")
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(&slowWriter{ResponseWriter: w, slowObject: o, viewer: r.Context()}, r, "", time.Time{}, bytes.NewReader(o.body))
}

// A slowWriter is given pieces of 32 KB by http.ServeContent.
type slowWriter struct {
	http.ResponseWriter
	slowObject
	viewer context.Context
	chunks int
}

func (w *slowWriter) WriteHeader(code int) {
	if w.chunked && code == http.StatusOK {
		w.Header().Del("Content-Length")
	}
	w.ResponseWriter.WriteHeader(code)
}

func (w *slowWriter) Write(b []byte) (int, error) {
	if w.chunks == chunksBeforePause && w.pause != nil {
		w.pause.once.Do(func() { close(w.pause.reached) })
		select {
		case <-w.pause.resume:
		case <-w.viewer.Done():
			return 0, w.viewer.Err()
		}
	}
	if w.chunks > 0 {
		select {
		case <-time.After(slowInterval):
		case <-w.viewer.Done():
			return 0, w.viewer.Err()
		}
	}
	if w.chunks++; w.chunks == w.resetAfter {
		return 0, w.reset()
	}
	n, err := w.ResponseWriter.Write(b)
	if err == nil {
		err = http.NewResponseController(w.ResponseWriter).Flush()
	}
	return n, err
}

func (w *slowWriter) reset() error {
	c, _, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return err
	}
	c.(*net.TCPConn).SetLinger(0) //nolint:errcheck // then it is closed less rudely
	return c.Close()
}

// several asks for the same at once.
func concurrently(n int, request func() response) []response {
	responses := make([]response, n)
	var all sync.WaitGroup
	for i := range responses {
		all.Go(func() { responses[i] = request() })
	}
	all.Wait()
	return responses
}

// slowest tells all times of answers and returns the longest.
func logLatencies(t testing.TB, what, target string, responses []response, took func(response) time.Duration) (longest time.Duration) {
	t.Helper()
	var times []string
	for _, a := range responses {
		times = append(times, fmt.Sprintf("%.1f", float64(took(a).Microseconds())/1000))
		longest = max(longest, took(a))
	}
	t.Logf("%s: %s ms (bar: %s)", what, strings.Join(times, " "), target)
	return longest
}

func firstByte(a response) time.Duration { return a.first }
func lastByte(a response) time.Duration  { return a.last }

// began asks for a path in the background and returns when half of it is made. wait waits for
// the answer.
func startFill(t testing.TB, e *cacheEdge, path string, h *pausePoint) (wait func() response) {
	t.Helper()
	res := make(chan response, 1)
	go func() { res <- e.get(t.Context(), path) }()
	select {
	case <-h.reached:
	case <-time.After(proxytest.Timeout):
		t.Fatalf("%s: the origin was not asked", path)
	}
	return func() response { return <-res }
}

// joined asks for a path n times at once, and returns when all have the first byte.
func joinFill(t testing.TB, e *cacheEdge, n int, path string, headers ...string) (wait func() []response) {
	rests := make([]func() response, n)
	var all sync.WaitGroup
	for i := range rests {
		all.Go(func() { rests[i] = e.begin(t.Context(), http.MethodGet, path, headers...) })
	}
	all.Wait()
	return func() (responses []response) {
		for _, rest := range rests {
			responses = append(responses, rest())
		}
		return responses
	}
}
