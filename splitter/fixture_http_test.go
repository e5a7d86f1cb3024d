package splitter_test

import (
	"context"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/proxy/server/origintest"
	"weir/splitter"
)

// A fileMode is a next mode that stands in for an HTTP origin with fixed files.
type fileMode struct {
	content map[string]string
	hangs   bool // never respond
	delay   time.Duration

	mu        sync.Mutex
	requested []string
}

func (f *fileMode) ServeRTSP(_ context.Context, c *proxy.RTSPConn) { c.Close() }

func (f *fileMode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	f.requested = append(f.requested, r.URL.Path)
	f.mu.Unlock()
	if f.hangs {
		<-r.Context().Done()
		return
	}
	select {
	case <-time.After(f.delay):
	case <-r.Context().Done():
		return
	}
	text, ok := f.content[r.URL.Path]
	if !ok {
		w.Header().Set("X-Origin", "yes")
		http.Error(w, "the origin has no such file", http.StatusNotFound)
		return
	}
	io.WriteString(w, text) //nolint:errcheck // the client reports it
}

func (f *fileMode) count(path string) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.requested {
		if p == path {
			n++
		}
	}
	return n
}

// startHTTPEdge runs an origin and an edge with an HTTP front until the test ends.
func startHTTPEdge(
	t testing.TB, o splitter.Options, next proxy.Handler, gate proxy.Admitter,
) (e *edge, url string, origin *origintest.Origin) {
	t.Helper()
	origin = edgetest.Origin(t, origintest.Options{})
	e = newUnstartedEdge(t, o, proxy.Env{
		Next: next, Upstream: newBalancer(t, origin.URL()), Gate: gate, Peers: proxy.Alone,
	})
	extendTimeouts(e.Splitter, o)
	if f, ok := next.(*fileMode); ok && !f.hangs && f.delay == 0 {
		e.SetFileTimeout(proxytest.Timeout)
	}
	e.stopSplitter = proxytest.Background(t, e.Splitter.Run)
	f, stop := edgetest.Front(t, front.Options{HTTP: "127.0.0.1:0"}, e.Splitter, gate)
	e.stopFront = stop
	return e, "http://" + f.HTTPAddr().String(), origin
}

// get sends a GET with a browser's Accept header. The body stays open until the test ends.
func get(t testing.TB, url string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	proxytest.Must(t, err)
	req.Header.Set("Accept", "text/html,*/*;q=0.8")
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	t.Cleanup(func() { res.Body.Close() })
	return res
}

func readBody(t testing.TB, res *http.Response) string {
	t.Helper()
	b, err := io.ReadAll(res.Body)
	proxytest.Must(t, err)
	return string(b)
}

// readStream sends a GET with the given header names and values. If the status is 200, it reads n bytes of the body,
// which stays open until the test ends.
func readStream(t testing.TB, url string, n int, headers ...string) (*http.Response, []byte) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	proxytest.Must(t, err)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	t.Cleanup(func() { res.Body.Close() })
	b := make([]byte, n)
	if res.StatusCode == http.StatusOK {
		_, err = io.ReadFull(res.Body, b)
		proxytest.Must(t, err)
	}
	return res, b
}
