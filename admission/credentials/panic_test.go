package credentials

import (
	"net/http"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

type panickingHash struct{}

func (panickingHash) matches(string) bool { panic("injected") }
func (panickingHash) cost() int           { return 1 }

type panickingTransport struct{}

func (panickingTransport) RoundTrip(*http.Request) (*http.Response, error) { panic("injected") }

func TestPanicFailsOnlyOneCheck(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeAuth)

	p := newPasswordVerifier(newPasswordHashLimiter(nil))
	p.limiter.log = panics.Log
	_, err := p.verify(t.Context(), basicLogin{name: "ann"}, panickingHash{})
	wantReason(t, "password", err, proxy.AuthUnavailable)
	panics.Expect("panickingHash")

	h := startHook(t, "http://id.example/auth", Options{HookFailOpen: true}, panics.Log)
	h.client.Transport = panickingTransport{}
	_, err = h.query(t.Context(), hookRequest{Path: "a"})
	wantReason(t, "hook", err, proxy.AuthUnavailable)
	panics.Expect("(*authHook).send")

	keys, err := newJWKSFetcher("https://id.example/keys", nil, panics.Log)
	proxytest.Must(t, err)
	keys.client.Transport = panickingTransport{}
	if keys.fetch(t.Context()) == nil {
		t.Error("the JWKS fetch succeeded")
	}
	panics.Expect("(*jwksFetcher).download")
}
