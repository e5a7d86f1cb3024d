//go:build e2e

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

// The fill tests use a segment as an encoder delivers it: 640 KB in 20 chunks, one every 100 ms.
const (
	slowChunk    = 32 << 10
	slowSize     = 20 * slowChunk
	slowInterval = 100 * time.Millisecond
	slowSlice    = 64 << 10 // -cache.slice
)

// A slowObject is an origin handler that sends its body, or the requested range, at an encoder's pace.
type slowObject struct {
	body       []byte
	etag       string
	chunked    bool
	resetAfter int         // chunks before a TCP reset; 0 means never
	pause      *pausePoint // nil for no pause
}

// chunksBeforePause is how many chunks a slowObject sends before its pausePoint.
const chunksBeforePause = 5

// A pausePoint holds a slowObject in the middle of its body, so that a test can act during a fill.
type pausePoint struct {
	reached chan struct{} // closed when the origin has paused
	resume  chan struct{} // closed by the test to continue
	once    sync.Once     // closes reached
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
	http.ServeContent(&slowWriter{ResponseWriter: w, slowObject: o, viewer: r.Context()}, r, "", time.Time{},
		bytes.NewReader(o.body))
}

// A slowWriter paces the 32 KB writes of http.ServeContent.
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
	c.(*net.TCPConn).SetLinger(0) //nolint:errcheck // on failure, the close is merely graceful
	return c.Close()
}

// concurrently runs n requests at once.
func concurrently(n int, request func() response) []response {
	responses := make([]response, n)
	var all sync.WaitGroup
	for i := range responses {
		all.Go(func() { responses[i] = request() })
	}
	all.Wait()
	return responses
}

// logLatencies logs one timing of each response next to its target, and returns the longest.
func logLatencies(
	t testing.TB, what, target string, responses []response, took func(response) time.Duration,
) (longest time.Duration) {
	t.Helper()
	var times []string
	for _, a := range responses {
		times = append(times, fmt.Sprintf("%.1f", float64(took(a).Microseconds())/1000))
		longest = max(longest, took(a))
	}
	t.Logf("%s: %s ms (target: %s)", what, strings.Join(times, " "), target)
	return longest
}

func firstByte(a response) time.Duration { return a.first }
func lastByte(a response) time.Duration  { return a.last }

// startFill requests path in the background, and returns when the origin has paused. wait returns the response.
func startFill(t testing.TB, e *cacheEdge, path string, h *pausePoint) (wait func() response) {
	t.Helper()
	res := make(chan response, 1)
	go func() { res <- e.get(t.Context(), path) }()
	select {
	case <-h.reached:
	case <-time.After(proxytest.Timeout):
		t.Fatalf("%s: no request reached the origin", path)
	}
	return func() response { return <-res }
}

// joinFill starts n concurrent requests for path, and returns when each has its first byte.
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
