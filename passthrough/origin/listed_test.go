package origin

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/proxytest"
)

func TestListedSourcesAreCheap(t *testing.T) {
	b, targets := balancer(t), map[string]string{}
	for i := range 100_000 {
		targets[fmt.Sprint("/tv/", i)] = "http://192.0.2.7/live.ts#name=One"
	}
	if n := testing.AllocsPerRun(1, func() { b.SetListedSources(targets) }); n > 1000 {
		t.Errorf("%v allocations", n)
	}
	if n := len(b.Sources()); n != len(targets) || !b.Source("/tv/7") || len(b.table.all()) > 0 || b.Ready() != nil {
		t.Errorf("%d sources, %d origins, ready: %v", n, len(b.table.all()), b.Ready())
	}
}

func TestListedSourceLifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-source", "/own=udp://@:5000")
		b.SetListedSources(map[string]string{
			"/own": "udp://@:5002", "/tv": "udp://@:5004#backup=udp://%40:5006", "/bad": "ftp://x",
		})
		proxytest.Background(t, b.Run)
		dial := func(path, port string) *proxy.Link {
			t.Helper()
			l, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: path, AnySource: true})
			if proxytest.Must(t, err); l.URL.Port() != port {
				t.Errorf("%s is pulled from %s, want port %s", path, l.URL, port)
			}
			return l
		}
		dial("/own", "5000").Close()
		if _, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/bad"}); err == nil {
			t.Error("an invalid target was dialed")
		}
		l := dial("/tv", "5004")
		proxytest.Must(t, b.Configure(parse(t, "-source", "/own=udp://@:5000#always")))
		time.Sleep(2 * listedTTL)
		if n := len(b.SourceOrigins("/tv")); n != 2 {
			t.Errorf("%d origins while in use, want 2", n)
		}
		l.Close()
		time.Sleep(2 * listedTTL)
		if n := len(b.table.all()); n != 1 {
			t.Errorf("%d origins after use, want 1", n)
		}
		dial("/tv", "5004").Close()
		b.SetListedSources(map[string]string{"/tv": "udp://@:5008"})
		dial("/tv", "5008").Close()
		if got := b.Sources(); !slices.Equal(got, []string{"/own", "/tv"}) {
			t.Errorf("sources %q", got)
		}
	})
}

func TestFetchedListCannotReachLoopback(t *testing.T) {
	addr, _ := proxytest.Listen(t, "127.0.0.1")
	_, port, _ := net.SplitHostPort(addr)
	b, targets := balancer(t), map[string]string{"/tv/ip": "http://" + addr, "/tv/name": "rtsp://localhost:" + port}
	for _, server := range []string{"", "127.0.0.1", "192.0.2.7"} { // the last is only compared, never dialed
		list := source.List{Path: "/tv"}
		list.Server, _ = netip.ParseAddr(server)
		b.SetListedSources(targets, list)
		for path := range targets {
			l, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: path, AnySource: true})
			if isRefused := strings.Contains(fmt.Sprint(err), "loopback"); isRefused != (server == "192.0.2.7") {
				t.Errorf("%s of a list from %q: %v", path, server, err)
			}
			if err == nil {
				if l.Close(); l.ListServer != list.Server {
					t.Errorf("the link has the list server %v, want %v", l.ListServer, list.Server)
				}
			}
		}
	}
}
