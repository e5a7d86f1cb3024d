package origin

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"weir/passthrough/report"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// limitedOrigin returns an origin with 5 places, of which its last report shows some as used.
func limitedOrigin(url, node string, used int) report.DiscoveredOrigin {
	return reporting(report.DiscoveredOrigin{Node: node, URL: url, Weight: 1, Capacity: 5}, used, 0)
}

// Other edges have taken the last places since the report.
func TestAgentRefusesDial(t *testing.T) {
	full, _ := proxytest.Listen(t, "127.0.0.1")
	free, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin.balance=leastconn")
	b.AskAgentsWith(func(_ context.Context, node, _, _ string) (int, error) {
		return map[string]int{"full": 503, "free": 204}[node], nil
	})
	found := []report.DiscoveredOrigin{
		limitedOrigin("rtsp://"+full, "full", 0), limitedOrigin(httpOrigin(t).URL, "full", 0),
	}
	b.Discover(found)
	_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam"})
	wantRefusal(t, err, proxy.Full, retryAfter)
	_, err = b.RoundTrip(newRequest(t, http.MethodGet, "/file", nil))
	wantRefusal(t, err, proxy.Full, retryAfter)
	b.Discover(append(found, limitedOrigin("rtsp://"+free, "free", 3)))
	if got := dial(t, b, proxy.DialRequest{Path: "/cam"}).Origin; got != free {
		t.Errorf("the viewer is at %s, want %s", got, free)
	}
	for _, o := range b.table.all() {
		if !o.isUsable() || o.failures > 0 {
			t.Errorf("the refusal counts against the health of %s", o.name)
		}
	}
}

func TestIdleConnectionsLeaveFullOrigin(t *testing.T) {
	closed := make(chan struct{}, 1)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			proxy.Notify(closed)
		}
	}
	s.Start()
	defer s.Close()
	b := balancer(t)
	b.Discover([]report.DiscoveredOrigin{limitedOrigin(s.URL, "agent", 4)})
	get(t, b, "/file")
	b.Discover([]report.DiscoveredOrigin{limitedOrigin(s.URL, "agent", 5)})
	proxytest.WaitFor(t, "the connection closes", func() bool { return len(closed) > 0 })
}
