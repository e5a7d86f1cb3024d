package proxy_test

import (
	"context"
	"net/http/httptest"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// AdmitHTTP writes a response only if admission fails.
func TestAdmitHTTP(t *testing.T) {
	g := &proxytest.FakeAdmitter{}
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/a.ts", nil)
	ticket, refused := proxy.AdmitHTTP(g, w, r.WithContext(proxy.WithViewer(r.Context(), &proxy.Viewer{Path: "/a.ts"})))
	if ticket == nil || refused != nil || w.Body.Len() > 0 {
		t.Fatalf("a viewer with a slot got ticket %v, refusal %v and %q", ticket, refused, w.Body)
	}
	ticket.Close()
	g.RefuseAdmit = &proxy.Refusal{Reason: proxy.Full}
	ticket, refused = proxy.AdmitHTTP(g, w, r)
	if ticket != nil || refused == nil || refused.Reason != proxy.Full || w.Code != 503 {
		t.Errorf("a viewer without a slot got ticket %v, refusal %v and status %d", ticket, refused, w.Code)
	}
}

// The Admitter gets a Stopper only for long-lived responses.
func TestAdmitFast(t *testing.T) {
	p := &proxy.FastRequest{Viewer: &proxy.Viewer{}, Served: nopStopper{}}
	for _, isLongLived := range []bool{false, true} {
		g := &contextGate{Admitter: proxy.Open}
		if _, err := proxy.AdmitFast(g, p, isLongLived); err != nil {
			t.Fatal(err)
		}
		if got := proxy.StopperFrom(g.ctx) != nil; got != isLongLived {
			t.Errorf("long-lived: %v; has a Stopper: %v", isLongLived, got)
		}
	}
}

// A contextGate records the context passed to Admit.
type contextGate struct {
	proxy.Admitter
	ctx context.Context
}

func (g *contextGate) Admit(ctx context.Context, v *proxy.Viewer) (proxy.Ticket, error) {
	g.ctx = ctx
	return g.Admitter.Admit(ctx, v)
}

type nopStopper struct{}

func (nopStopper) End() {}
