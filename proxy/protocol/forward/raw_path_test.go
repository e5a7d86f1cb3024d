package forward_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/protocol/forward"
	"weir/proxy/proxytest"
)

// The raw path and query reach the upstream unchanged, along with the canonical path.
func TestRawPathIsPreserved(t *testing.T) {
	t.Parallel()
	var requested url.URL
	up := &proxytest.Upstream{RoundTripFunc: func(req *http.Request) (*http.Response, error) {
		requested = *req.URL
		return &http.Response{StatusCode: http.StatusNoContent, Header: http.Header{}, Body: http.NoBody}, nil
	}}
	req := httptest.NewRequest(http.MethodGet, "/", nil)
	req.URL = &url.URL{Path: "/a/b+c", RawPath: "/a//b%2Bc", RawQuery: "b=%zz&&a"}
	forward.New(forward.Options{Upstream: up, ID: "edge", Log: zap.NewNop()}).ServeHTTP(httptest.NewRecorder(), req)
	if proxy.OriginalPath(&requested) != "/a//b%2Bc" || requested.Path != "/a/b+c" || requested.RawQuery != "b=%zz&&a" {
		t.Errorf("the upstream got %#v", requested)
	}
}
