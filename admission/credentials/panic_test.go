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

	p := newPasswords(newHashing(nil))
	p.turns.log = panics.Log
	_, err := p.verify(t.Context(), login{name: "ann"}, panickingHash{})
	wantVerdict(t, "password", err, proxy.NoVerdict)
	panics.Expect("panickingHash")

	h := theHook(t, "http://id.example/auth", Options{HookOpen: true}, panics.Log)
	h.client.Transport = panickingTransport{}
	_, err = h.ask(t.Context(), question{Path: "a"})
	wantVerdict(t, "hook", err, proxy.NoVerdict)
	panics.Expect("(*hook).post")

	keys, err := newJWKS("https://id.example/keys", nil, panics.Log)
	proxytest.Must(t, err)
	keys.client.Transport = panickingTransport{}
	if keys.fetch(t.Context()) == nil {
		t.Error("the JWKS fetch succeeded")
	}
	panics.Expect("(*jwks).download")
}
