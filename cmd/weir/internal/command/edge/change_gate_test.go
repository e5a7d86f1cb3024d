//go:build e2e

package edge

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
)

// Every route that changes something is refused during an upgrade, and works again if that has failed.
func TestFrozenAPIRefusesChanges(t *testing.T) {
	n, _ := newReloadableNode(t, "")
	if err := n.changes.freeze(); err != nil {
		t.Fatal(err)
	}
	for _, route := range [][2]string{
		{"PUT", "/api/v1/sources/a"}, {"PATCH", "/api/v1/node"}, {"DELETE", "/api/v1/publishers/1"},
		{"PATCH", "/api/v1/origins/a"}, {"POST", "/api/v1/cache/purge"}, {"POST", "/api/v1/config/reload"},
		{"PUT", "/api/v1/bans/192.0.2.1"}, {"DELETE", "/admission/bans/192.0.2.1"}, {"DELETE", "/admission/viewers/1"},
	} {
		if w := callAdmin(n, route[0], route[1], ""); w.Code != 503 || w.Header().Get("Retry-After") == "" {
			t.Errorf("%s: %d, %v", route, w.Code, w.Header())
		}
	}
	wantResponse(t, callAdmin(n, "GET", "/api/v1/bans", ""), 200, `"total":0`)
	n.changes.thaw()
	wantResponse(t, callAdmin(n, "PUT", "/api/v1/bans/192.0.2.1", ""), 204, "")
}

// A running change finishes before the freeze. One that hangs fails the upgrade.
func TestFreezeWaitsForRunningChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, finish, w := newChangeGate(), make(chan struct{}), httptest.NewRecorder()
		change := g.wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			<-finish
			w.WriteHeader(201)
		}))
		go change.ServeHTTP(w, httptest.NewRequest("PUT", "/", nil))
		synctest.Wait()
		if g.freeze() == nil {
			t.Fatal("frozen while a change runs")
		}
		frozen := make(chan error)
		go func() { frozen <- g.freeze() }()
		synctest.Wait()
		close(finish)
		if err := <-frozen; err != nil || w.Code != 201 {
			t.Errorf("freeze: %v; the change got %d", err, w.Code)
		}
	})
}
