package admission

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/admission/addresses"
	"weir/proxy"
	"weir/proxy/format/problem"
	"weir/proxy/proxytest"
)

// adminJSON sends an admin API request to g, checks the status code, and decodes the JSON response.
func adminJSON[T any](t *testing.T, g *Gate, method, target string, code int) (answer T) {
	t.Helper()
	w := httptest.NewRecorder()
	g.Routes(g).ServeHTTP(w, httptest.NewRequest(method, target, nil))
	if w.Code != code {
		t.Errorf("%s %s = %d %q, want %d", method, target, w.Code, w.Body, code)
	}
	if w.Code == http.StatusOK {
		if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil {
			t.Errorf("%s %s: %q: %v", method, target, w.Body, err)
		}
	}
	return answer
}

func mustBan(t *testing.T, g *Gate, address string, d time.Duration) {
	t.Helper()
	p, err := addresses.ParseBan(address)
	proxytest.Must(t, err)
	_, err = g.Ban(p, d)
	proxytest.Must(t, err)
}

// A kicked viewer is disconnected and blocked from that stream for a minute. Other viewers and streams are unaffected.
func TestKickViewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t)
		for _, protocol := range []string{"rtsp", "http"} {
			v := proxytest.NewViewer(protocol, "/cam/index.m3u8", 1)
			v.Subject = "ann"
			s, ticket := admitWithStopper(t, g, v)
			ticket.Sent(700)
			g.slots.sample(time.Now())
			ticket.Sent(50)
			all := adminJSON[ViewerList](t, g, "GET", "/viewers?address=10.0.0.0/30&path=/cam", 200)
			if all.Total != 1 || all.Viewers[0].Bytes != 750 || all.Viewers[0].Address != "10.0.0.1" ||
				all.Viewers[0].Protocol != protocol {
				t.Fatalf("%s: the list is %+v", protocol, all)
			}
			adminJSON[any](t, g, "DELETE", "/viewers/"+all.Viewers[0].ID, 200)
			adminJSON[any](t, g, "DELETE", "/viewers/"+all.Viewers[0].ID, 404)
			if s.ends.Load() != 1 || g.slots.len() != 0 {
				t.Errorf("%s: disconnected %d times, %d viewers remain", protocol, s.ends.Load(), g.slots.len())
			}
			ticket.Close()
			f := func(path string, n int, want proxy.Reason) {
				t.Helper()
				again, err := g.admit(proxytest.NewViewer(protocol, path, n))
				wantReason(t, path, err, want)
				if err == nil {
					again.Close()
				}
			}
			f("/cam/index.m3u8", 1, proxy.Banned)
			f("/cam/index.m3u8", 2, "")
			f("/other/index.m3u8", 1, "")
			time.Sleep(DefaultKickDuration)
			f("/cam/index.m3u8", 1, "")
			time.Sleep(time.Minute)
			g.slots.sample(time.Now())
		}
	})
}

// A manual ban disconnects viewers immediately, and lasts until it expires or is lifted.
func TestManualBan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t) // without -admission.ban
		defer startGate(g)()
		s, ticket := admitWithStopper(t, g, proxytest.NewViewer("rtsp", "/cam", 1))
		other, _ := admitWithStopper(t, g, proxytest.NewViewer("rtsp", "/cam", 9))
		mustBan(t, g, "10.0.0.0/29", time.Hour)
		if s.ends.Load() == 0 || other.ends.Load() != 0 {
			t.Errorf("banned viewer disconnected %d times, other viewer %d times", s.ends.Load(), other.ends.Load())
		}
		ticket.Close()
		f := func(want proxy.Reason) {
			t.Helper()
			_, err := g.Accept(proxytest.Addr(2).Addr())
			wantReason(t, "accept", err, want)
			wantReason(t, "check", g.Check(t.Context(), proxytest.NewViewer("http", "/cam", 2)), want)
		}
		f(proxy.Banned)
		if b := adminJSON[struct{ Bans []BanStatus }](t, g, "GET", "/bans", 200).Bans; len(b) != 1 ||
			b[0].Address != "10.0.0.0/29" || b[0].By != "operator" {
			t.Errorf("the list is %+v", b)
		}
		adminJSON[any](t, g, "DELETE", "/bans/10.0.0.2", 404)
		adminJSON[any](t, g, "DELETE", "/bans/10.0.0.0/29", 200)
		f("")
		mustBan(t, g, "10.0.0.2", time.Minute)
		f(proxy.Banned)
		time.Sleep(time.Minute + recheckInterval)
		f("")
	})
}

func TestInvalidAdminRequestsChangeNothing(t *testing.T) {
	g := newClusterGate(t)
	f := func(method, target string, code int) {
		t.Helper()
		adminJSON[any](t, g, method, target, code)
	}
	_, err := g.Ban(netip.MustParsePrefix("192.0.2.1/32"), time.Hour)
	if p, ok := errors.AsType[*problem.Details](err); !ok || p.Status != http.StatusConflict {
		t.Errorf("the ban of an edge: %v, want 409", err)
	}
	f("DELETE", "/viewers/x?for=-1m", 400)
	f("DELETE", "/viewers/../1", 307)
	f("GET", "/viewers?limit=100000", 400)
	f("GET", "/viewers?address=nowhere", 400)
	f("POST", "/viewers", 405)
	if list, _ := g.manualBans.list(10, time.Now()); list != nil {
		t.Errorf("banned: %+v", list)
	}
}

// A drained node fails its readiness check, but still admits viewers.
func TestAdminDrain(t *testing.T) {
	g := newTestGate(t)
	g.SetDrain(true)
	if err := g.Ready(); err == nil || !g.IsDraining() {
		t.Errorf("Ready() = %v while it drains", err)
	}
	if _, err := g.admit(proxytest.NewViewer("rtsp", "/cam", 1)); err != nil {
		t.Error(err)
	}
	g.SetDrain(false)
	if err := g.Ready(); err != nil || g.IsDraining() {
		t.Errorf("Ready() = %v after that", err)
	}
}

// With 100,000 viewers, the list stays short and shows the newest.
func TestManyViewersListed(t *testing.T) {
	g := newTestGate(t, "-admission.shed-cpu=0", "-admission.shed-memory=0", "-admission.shed-files=0")
	for n := range 100_000 {
		if _, err := g.Admit(t.Context(), proxytest.NewViewer("rtsp", fmt.Sprint("/cam", n%50), n)); err != nil {
			t.Fatal(err)
		}
	}
	w := httptest.NewRecorder()
	start := time.Now()
	g.Routes(g).ServeHTTP(w, httptest.NewRequest("GET", "/viewers", nil))
	took := time.Since(start)
	start = time.Now()
	g.recheckViewers()
	t.Logf("list: %v, %d bytes; review: %v", took, w.Body.Len(), time.Since(start))
	if w.Body.Len() > 20_000 || !strings.Contains(w.Body.String(), proxytest.Addr(99_999).Addr().String()) ||
		!strings.Contains(w.Body.String(), `"total":100000`) {
		t.Errorf("%d bytes: %.300s", w.Body.Len(), w.Body)
	}
	if s := adminJSON[struct{ Streams []streamStatus }](t, g, "GET", "/streams?limit=2", 200).Streams; len(s) != 2 ||
		s[0].Viewers != 2000 {
		t.Errorf("streams: %+v", s)
	}
}
