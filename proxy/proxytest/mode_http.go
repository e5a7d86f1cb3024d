package proxytest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"weir/proxy"
)

func testHTTPResponds(t testing.TB, build buildFunc) {
	r := startMode(t, build, nil, nil)
	defer r.stop()
	for _, path := range []string{
		"/", "/nobody-knows", "/folder/", "/a/b/c.m3u8", "/a.ts", "/two words", "/%2e%2e", "/50%", "/ü/\u2028",
		"/a?b#c", "/a;b=c", "/:80", "/trackID=0", "/cam/trackID=x", "/...", "/-", "/" + strings.Repeat("a", 1023),
	} {
		r.getHTTP(http.MethodGet, path)
	}
	for _, method := range []string{
		http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodOptions, "PROPFIND",
	} {
		r.getHTTP(method, "/nobody-knows")
	}
}

// getHTTP requests a canonical path and returns the status code. Any response is acceptable, but there must be one.
func (f *modeFixture) getHTTP(method, path string) int {
	f.t.Helper()
	v := &proxy.Viewer{
		Addr: netip.MustParseAddrPort("127.0.0.1:40000"), Protocol: "http", Path: strings.TrimSuffix(path, "/"),
	}
	if v.Path == "" {
		v.Path = "/"
	}
	ctx, cancel := context.WithCancel(proxy.WithViewer(context.Background(), v))
	defer cancel()
	req := (&http.Request{
		Method: method, URL: &url.URL{Path: path}, RequestURI: (&url.URL{Path: path}).EscapedPath(),
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{}, Body: http.NoBody,
		Host: "edge.example", RemoteAddr: v.Addr.String(),
	}).WithContext(ctx)
	rec := &httptest.ResponseRecorder{HeaderMap: http.Header{}, Body: new(bytes.Buffer)} // Code stays 0 until it is set
	panicked := make(chan string, 1)
	go serveHTTP(f.mode, rec, req, panicked)
	select {
	case p := <-panicked:
		if p != "" {
			f.t.Errorf("%s %.60q panics: %s", method, path, p)
		} else if rec.Code == 0 {
			f.t.Errorf("%s %.60q got no response", method, path)
		}
	case <-time.After(timeoutOf(f.t)):
		f.t.Fatalf("%s %.60q got no response within %v", method, path, timeoutOf(f.t))
	}
	return rec.Code
}

// serveHTTP calls h, and then sends on panicked a description of h's panic, or "" if it did not panic.
func serveHTTP(h http.Handler, w http.ResponseWriter, req *http.Request, panicked chan<- string) {
	defer func() { panicked <- describePanic(recover()) }()
	h.ServeHTTP(w, req)
}

func describePanic(p any) string {
	if p == nil || p == http.ErrAbortHandler { // net/http's way to abort a response
		return ""
	}
	return fmt.Sprintf("%v\n%s", p, debug.Stack())
}

// testHTTPReleasesTickets checks that all tickets are closed once the mode has stopped.
func testHTTPReleasesTickets(t testing.TB, build buildFunc) {
	r := startMode(t, build, &Upstream{RoundTripFunc: helloRoundTrip}, nil)
	for range 3 {
		r.getHTTP(http.MethodGet, "/hello.ts")
	}
	r.stop()
	r.waitTicketsClosed()
	refused := startMode(t, build, &Upstream{RoundTripFunc: helloRoundTrip},
		&FakeAdmitter{RefuseAdmit: &proxy.Refusal{Reason: proxy.Full}})
	refused.getHTTP(http.MethodGet, "/hello.ts")
	refused.stop()
}

func helloRoundTrip(req *http.Request) (*http.Response, error) {
	if req.Body != nil {
		req.Body.Close() //nolint:errcheck // required of an http.RoundTripper
	}
	const body = "hello"
	return &http.Response{
		Status: "200 OK", StatusCode: http.StatusOK, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{"Content-Type": {"text/plain"}}, ContentLength: int64(len(body)),
		Body: io.NopCloser(strings.NewReader(body)), Request: req,
	}, nil
}

// waitTicketsClosed fails the test unless every ticket gets closed.
func (f *modeFixture) waitTicketsClosed() {
	f.t.Helper()
	WaitFor(f.t, "every ticket is closed", func() bool {
		for _, ticket := range f.gate.Tickets() {
			if ticket.Closes() == 0 {
				return false
			}
		}
		return true
	})
}
