package credentials

import (
	"errors"
	"net/http"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// isUnready reports whether a readiness error fails the health check, as opposed to being proxy.DegradedError.
func isUnready(err error) bool {
	_, degraded := errors.AsType[proxy.DegradedError](err)
	return err != nil && !degraded
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestMain(m *testing.M) { proxytest.Main(m) }
