package access

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A fakeHandler serves a five-byte cache miss, or a hit on the fast path.
type fakeHandler struct{ proxy.Handler }

func (fakeHandler) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Cache-Status", "cdn; hit, weir; fwd=uri-miss; stored")
	w.WriteHeader(http.StatusPartialContent)
	io.WriteString(w, "media") //nolint:errcheck // a recorder does not fail
}

func (fakeHandler) Hit(*proxy.FastRequest) *proxy.FastResponse {
	return &proxy.FastResponse{
		Header: []byte("HTTP/1.1 200 OK\r\nAge: 1\r\nCache-Status: weir; hit; ttl=7\r\n\r\n"),
		Body:   net.Buffers{[]byte("hit")}, Done: func(int64) {},
	}
}

// A fakeGate refuses only the path /no.
type fakeGate struct{ proxy.Admitter }

func (fakeGate) May(*proxy.Viewer, string) bool { return true }
func (fakeGate) Check(_ context.Context, v *proxy.Viewer) error {
	if v.Path == "/no" {
		return &proxy.Refusal{Reason: proxy.Forbidden, Err: errors.New("s3cr")}
	}
	return nil
}

// logEachKind logs a request, a fast-path hit, an RTSP session and a refusal.
func logEachKind(t *testing.T, l *Log) {
	t.Helper()
	h := l.Wrap(fakeHandler{proxy.Refuse})
	r := httptest.NewRequest("GET", "/vod/key=s3cr/x?token=s3cr", nil)
	h.ServeHTTP(httptest.NewRecorder(), r.WithContext(proxy.WithViewer(r.Context(), testViewer("http"))))
	hit := h.(proxy.FastHandler).Hit(&proxy.FastRequest{Viewer: testViewer("http")})
	hit.Done(3)
	g := l.Gate(fakeGate{proxy.Open})
	if _, ok := g.(proxy.PathAuthorizer); !ok {
		t.Error("the gate does not choose any more")
	}
	ticket, err := g.Admit(t.Context(), testViewer("rtsp"))
	proxytest.Must(t, err)
	ticket.Sent(1000)
	ticket.Sent(1)
	ticket.Close()
	refused := testViewer("rtsp")
	if refused.Path = "/no"; g.Check(t.Context(), refused) == nil {
		t.Error("the wrapper admits a refused viewer")
	}
}
