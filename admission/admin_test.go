package admission

import (
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

// adminChecker returns a function that sends an admin API request to g, and checks the status code and a substring of
// the body.
func adminChecker(t *testing.T, g *Gate) func(method, target string, code int, want string) {
	api := g.Routes(g)
	return func(method, target string, code int, want string) {
		t.Helper()
		w := httptest.NewRecorder()
		api.ServeHTTP(w, httptest.NewRequest(method, target, nil))
		if got := w.Body.String(); w.Code != code || !strings.Contains(got, want) {
			t.Errorf("%s %s: %d %q, want %d with %q", method, target, w.Code, got, code, want)
		}
	}
}

// Bans are listed newest first and can be lifted. Lifting a ban also resets its escalation.
func TestAdminBans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.ban=3")
		f := adminChecker(t, g)
		ban := func(text string) {
			for range 3 {
				g.Offend(netip.MustParseAddr(text), proxy.BadRequest)
			}
		}
		in := func(text string, want proxy.Reason) {
			t.Helper()
			_, err := g.Accept(netip.MustParseAddr(text))
			wantReason(t, text, err, want)
		}
		f("GET", "/bans", 200, `{"bans":[],"more":false}`)
		ban("192.0.2.1")
		time.Sleep(20 * time.Second)
		ban("2001:db8:1:2::3")
		ban("192.0.2.2")
		const first = `{"address":"192.0.2.1","left_s":40,"times":1}`
		f("GET", "/bans", 200,
			`{"bans":[{"address":"192.0.2.2","left_s":60,"times":1},`+
				`{"address":"2001:db8:1:2::/64","left_s":60,"times":1},`+first+`],"more":false}`)
		f("GET", "/bans?limit=1", 200, `{"bans":[{"address":"192.0.2.2","left_s":60,"times":1}],"more":true}`)
		f("GET", "/bans?limit=3", 200, `"more":false`)
		in("2001:db8:1:2::9", proxy.Banned)
		f("DELETE", "/bans/2001:db8:1:2::/64", 200, `{"lifted":"2001:db8:1:2::/64"}`)
		in("2001:db8:1:2::9", "")
		in("192.0.2.2", proxy.Banned)
		f("DELETE", "/bans/::ffff:192.0.2.2", 200, `{"lifted":"192.0.2.2"}`)
		in("192.0.2.2", "")
		f("DELETE", "/bans/192.0.2.2", 404, "192.0.2.2 is not banned")
		f("GET", "/bans", 200, `{"bans":[`+first+`],"more":false}`)
		time.Sleep(time.Minute)
		f("GET", "/bans", 200, `{"bans":[],"more":false}`) // expired bans are kept but not listed
		f("DELETE", "/bans/192.0.2.1", 404, "not banned")
		ban("192.0.2.2")
		ban("192.0.2.1")
		f("GET", "/bans", 200,
			`{"bans":[{"address":"192.0.2.1","left_s":120,"times":2},{"address":"192.0.2.2","left_s":60,"times":1}]`)
	})
}

// The ban list is truncated to the requested limit.
func TestAdminListIsBounded(t *testing.T) {
	g := newTestGate(t, "-admission.ban=1")
	f := adminChecker(t, g)
	for n := range uint32(maxListLimit + 1) {
		g.Offend(addr4(n+1), proxy.BadRequest)
	}
	for target, want := range map[string]int{
		"/bans": defaultListLimit, "/bans?limit=7": 7, "/bans?limit=10000": maxListLimit,
	} {
		w := httptest.NewRecorder()
		g.Routes(g).ServeHTTP(w, httptest.NewRequest("GET", target, nil))
		if n := strings.Count(w.Body.String(), `"address"`); n != want {
			t.Errorf("%s lists %d, want %d", target, n, want)
		}
		f("GET", target, 200, `"more":true`)
	}
}

func TestAdminBansInvalidRequests(t *testing.T) {
	f := adminChecker(t, newTestGate(t)) // automatic bans are off
	f("GET", "/bans", 200, `{"bans":[],"more":false}`)
	f("DELETE", "/bans/192.0.2.1", 404, "not banned")
	for _, limit := range []string{"0", "-1", "10001", "x"} {
		f("GET", "/bans?limit="+limit, 400, "from 1 to 10000")
	}
	for _, what := range []string{
		"", "x", "192.0.2.0/24", "2001:db8::/63", "2001:db8::1/64", "192.0.2.1:80", "example.com",
	} {
		f("DELETE", "/bans/"+what, 400, "expected an IP address")
	}
	f("DELETE", "/bans", 400, "expected an IP address")
	f("POST", "/bans/192.0.2.1", 405, "")
	f("GET", "/other", 404, "")
}
