package admission

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/admission/addresses"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// Manual bans and the drain state survive the JSON handoff to a new process.
func TestAdminStateSurvivesUpgrade(t *testing.T) {
	old, next := newTestGate(t), newTestGate(t)
	v := proxytest.NewViewer("http", "/x", 1)
	p, err := addresses.ParseBan(v.Addr.Addr().String())
	proxytest.Must(t, err)
	proxytest.Must(t, old.manualBans.add(p, time.Hour, time.Now()))
	old.draining.Store(true)
	b, err := json.Marshal(old.AdminState())
	proxytest.Must(t, err)
	var o AdminState
	proxytest.Must(t, json.Unmarshal(b, &o))
	next.RestoreAdminState(o)
	if _, err := next.Accept(v.Addr.Addr()); proxytest.ReasonOf(err) != proxy.Banned || !next.IsDraining() {
		t.Errorf("a banned viewer gets %v, and the node drains: %v", err, next.IsDraining())
	}
	if _, err := next.Accept(proxytest.NewViewer("http", "/x", 2).Addr.Addr()); err != nil {
		t.Errorf("another viewer gets %v", err)
	}
}

func TestBlocksAndAutomaticBansSurviveUpgrade(t *testing.T) {
	old, next := newTestGate(t, "-admission.ban=1"), newTestGate(t, "-admission.ban=1")
	kicked, offender := proxytest.NewViewer("rtsp", "/x", 1), proxytest.NewViewer("rtsp", "/x", 2)
	_, err := old.admit(kicked)
	proxytest.Must(t, err)
	viewers, _, _ := old.slots.list(viewerFilter{}, 1)
	old.slots.kick(viewers[0].ID, time.Now().Add(time.Hour))
	old.Offend(offender.Addr.Addr(), proxy.BadRequest)
	b, err := json.Marshal(old.AdminState())
	proxytest.Must(t, err)
	var state AdminState
	proxytest.Must(t, json.Unmarshal(b, &state))
	next.RestoreAdminState(state)
	for _, v := range []*proxy.Viewer{kicked, offender} {
		if _, err := next.admit(v); proxytest.ReasonOf(err) != proxy.Banned {
			t.Errorf("%v gets %v", v.Addr, err)
		}
	}
	if _, err := next.admit(proxytest.NewViewer("rtsp", "/y", 1)); err != nil {
		t.Errorf("the kicked viewer gets %v for another stream", err)
	}
}

// An older process lists only the viewers that are still its own.
func TestConnectedViewers(t *testing.T) {
	g := newTestGate(t)
	for i, protocol := range []string{"rtsp", "http", "http"} {
		ticket, err := g.admit(proxytest.NewViewer(protocol, "/live/1.ts", i+1))
		proxytest.Must(t, err)
		if i == 2 {
			ticket.Close()
		}
	}
	for query, want := range map[string]string{"": `"total":3`, "?connected=true": `"total":2`} {
		w := httptest.NewRecorder()
		g.Routes(g).ServeHTTP(w, httptest.NewRequest("GET", "/viewers"+query, nil))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%q: %s, want %s", query, w.Body, want)
		}
	}
}
