//go:build e2e

package cache

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// serverUnderTest runs the tests against another cache, for comparison and to show that the tests detect differences.
var serverUnderTest = flag.String("cache", "weir", "`server` under test: weir, nginx or varnish")

// A cacheEdge is a running cache process: Weir, nginx or Varnish.
type cacheEdge struct {
	url    string // http://host:port
	admin  string // host:port; only for Weir
	client *http.Client
	*proxytest.Process
}

// startCache runs the server under test in front of the origin URL until the test ends.
func startCache(t testing.TB, origin string, flags ...string) *cacheEdge {
	t.Helper()
	addr, admin := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t)
	if *serverUnderTest != "weir" {
		return runCache(t, addr, harness.OtherCache(t, *serverUnderTest, addr, origin, flags), "http://"+addr+"/ready")
	}
	e := runCache(t, addr,
		exec.Command(harness.Binary(t), append([]string{"-mode", "cache", "-http", addr, "-rtsp", "", "-admin", admin,
			"-origin", origin, "-origin.health-interval", "0", "-drain.delay", "0s", "-log.level", "warn"}, flags...)...),
		"http://"+admin+"/readyz")
	e.admin = admin
	return e
}

// runCache starts cmd and waits until the URL ready responds.
func runCache(t testing.TB, addr string, cmd *exec.Cmd, ready string) *cacheEdge {
	t.Helper()
	e := &cacheEdge{url: "http://" + addr, Process: proxytest.Start(t, cmd), client: &http.Client{
		Transport:     &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	t.Cleanup(func() {
		e.client.CloseIdleConnections()
		if !e.HasExited() {
			e.Signal(os.Interrupt)
			proxytest.Must(t, e.Wait())
		}
	})
	proxytest.WaitFor(t, "the edge to start", func() bool {
		res, err := e.client.Get(ready)
		if err == nil {
			res.Body.Close()
		}
		return err == nil
	})
	return e
}

// A response is what a client received, with timings.
type response struct {
	status      int
	header      http.Header
	body        []byte
	err         error         // the request failed or the body was truncated
	start       time.Time     // when the request began
	first, last time.Duration // from start to the first and last byte of the body
}

// isHit reports whether Cache-Status indicates a hit (RFC 9211 §2.1). It is always true for other servers, which do not
// send that header.
func (a response) isHit() bool {
	return *serverUnderTest != "weir" || strings.Contains(a.header.Get("Cache-Status"), "; hit")
}

// want fails the test unless the response is complete and has this status and body.
func (a response) want(t testing.TB, what string, status int, body []byte) {
	t.Helper()
	if a.err != nil || a.status != status || !bytes.Equal(a.body, body) {
		t.Errorf("%s: %d with %d bytes, %v; want %d with %d bytes (the same up to %d)",
			what, a.status, len(a.body), a.err, status, len(body), harness.CommonPrefixLen(a.body, body))
	}
}

// get sends a GET request. headers are pairs of name and value. It is safe for concurrent use.
func (e *cacheEdge) get(ctx context.Context, path string, headers ...string) response {
	return e.do(ctx, http.MethodGet, path, headers...)
}

func (e *cacheEdge) do(ctx context.Context, method, path string, headers ...string) response {
	return e.begin(ctx, method, path, headers...)()
}

// begin sends a request, and returns after the first byte of the body or a failure. rest reads the remainder.
func (e *cacheEdge) begin(ctx context.Context, method, path string, headers ...string) (rest func() response) {
	ctx, cancel := context.WithTimeout(ctx, proxytest.Timeout)
	a := response{start: time.Now()}
	over := func() response { cancel(); return a }
	req, err := http.NewRequestWithContext(ctx, method, e.url+path, nil)
	if err != nil {
		a.err = err
		return over
	}
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := e.client.Do(req)
	if err != nil {
		a.err = err
		return over
	}
	a.status, a.header = res.StatusCode, res.Header
	one := make([]byte, 1)
	n, err := io.ReadFull(res.Body, one)
	a.first = time.Since(a.start)
	return func() response {
		defer cancel()
		defer res.Body.Close()
		if err == nil {
			a.body, err = io.ReadAll(res.Body)
			a.body = append(one[:n:n], a.body...)
		}
		a.last = time.Since(a.start)
		if !errors.Is(err, io.EOF) { // EOF means an empty body, which is complete
			a.err = err
		}
		return a
	}
}
