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

// cacheSubject lets the tests of the cache try another server: it shows what others
// do, and that the tests see it.
var serverUnderTest = flag.String("cache", "weir", "TestCache…: the `server` that is tested: weir, nginx or varnish")

// A cacheEdge is a process that caches what an origin has.
type cacheEdge struct {
	url    string // http://host:port
	admin  string // host:port; Weir's only
	client *http.Client
	*proxytest.Process
}

// startCache runs the edge in front of an origin's URL until the test ends.
func startCache(t testing.TB, origin string, flags ...string) *cacheEdge {
	t.Helper()
	addr, admin := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t)
	if *serverUnderTest != "weir" {
		return runCache(t, addr, harness.OtherCache(t, *serverUnderTest, addr, origin, flags), "http://"+addr+"/ready")
	}
	e := runCache(t, addr, exec.Command(harness.Binary(t), append([]string{"-mode", "cache", "-http", addr, "-rtsp", "", "-admin", admin,
		"-origin", origin, "-origin.check", "0", "-drain.notice", "0s", "-log.level", "warn"}, flags...)...), "http://"+admin+"/readyz")
	e.admin = admin
	return e
}

// runCache starts the process and waits until it answers.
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
	proxytest.WaitFor(t, "an edge that answers", func() bool {
		res, err := e.client.Get(ready)
		if err == nil {
			res.Body.Close()
		}
		return err == nil
	})
	return e
}

// A cacheAnswer is what a viewer got, and when.
type response struct {
	status      int
	header      http.Header
	body        []byte
	err         error         // it broke off, or there was none
	start       time.Time     // when the viewer began to ask
	first, last time.Duration // since then, of the body
}

// hit reports whether the edge says that it did not ask the origin (RFC 9211 §2.1).
// Others than Weir do not say.
func (a response) isHit() bool {
	return *serverUnderTest != "weir" || strings.Contains(a.header.Get("Cache-Status"), "; hit")
}

// is fails the test unless the answer is whole and exactly this.
func (a response) want(t testing.TB, what string, status int, body []byte) {
	t.Helper()
	if a.err != nil || a.status != status || !bytes.Equal(a.body, body) {
		t.Errorf("%s: %d with %d bytes, %v; want %d with %d bytes (the same up to %d)",
			what, a.status, len(a.body), a.err, status, len(body), harness.CommonPrefixLen(a.body, body))
	}
}

// get asks for a path; fields are names and values of the request's header. Any
// goroutine may call it.
func (e *cacheEdge) get(ctx context.Context, path string, headers ...string) response {
	return e.do(ctx, http.MethodGet, path, headers...)
}

func (e *cacheEdge) do(ctx context.Context, method, path string, headers ...string) response {
	return e.begin(ctx, method, path, headers...)()
}

// begin asks, and returns when the first byte of the body has come, or none will. rest reads on.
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
		if !errors.Is(err, io.EOF) { // an empty body is whole, too
			a.err = err
		}
		return a
	}
}
