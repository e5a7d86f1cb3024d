package passthrough

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// An HTTP viewer holds an admission slot until the response ends, or receives the refusal.
func TestRelayHTTP(t *testing.T) {
	f := func(gate *proxytest.FakeAdmitter, code int, retry, body string) {
		t.Helper()
		env := proxytest.Env(t)
		env.Gate, env.Upstream = gate,
			&proxytest.Upstream{RoundTripFunc: func(req *http.Request) (*http.Response, error) {
				return &http.Response{
					StatusCode: 200, ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{}, ContentLength: 5,
					Body: io.NopCloser(strings.NewReader("hello")), Request: req,
				}, nil
			}}
		r, err := New(Options{Timeout: time.Second, WriteTimeout: 10 * time.Second}, builtinEnv(env))
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		r.ServeHTTP(w, httptest.NewRequest("GET", "/x", nil))
		if w.Code != code || w.Header().Get("Retry-After") != retry || w.Body.String() != body {
			t.Errorf("%d, Retry-After %q, %q; want %d, %q, %q", w.Code, w.Header().Get("Retry-After"), w.Body,
				code, retry, body)
		}
	}
	f(&proxytest.FakeAdmitter{RefuseAdmit: &proxy.Refusal{Reason: proxy.Full, RetryAfter: 3 * time.Second}}, 503, "3",
		"Capacity Reached\n")
	f(&proxytest.FakeAdmitter{RefuseAdmit: errors.New("x")}, 503, "5", "Origin Down\n")
	gate := &proxytest.FakeAdmitter{}
	f(gate, 200, "", "hello")
	if got := gate.Tickets()[0]; got.Bytes() != 5 || got.Closes() != 1 {
		t.Errorf("%d bytes counted, closed %d times", got.Bytes(), got.Closes())
	}
}
