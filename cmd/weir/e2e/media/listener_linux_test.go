//go:build e2e

package media

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const deniedListener = "127.0.0.66"

// startDenyingNginx returns the address of an nginx that proxies an origin for all clients but deniedListener.
func startDenyingNginx(t *testing.T, origin string) string {
	addr := proxytest.ClosedAddr(t)
	config := proxytest.File(t, "nginx.conf", fmt.Appendf(nil, `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
	server {
		listen %s;
		set_real_ip_from 127.0.0.1;
		deny %s;
		real_ip_header X-Forwarded-For;
		location / { proxy_pass %s; proxy_buffering off; }
	}
}
`, addr, deniedListener, origin))
	nginx := harness.FindProgram(t, "nginx", "nginx")
	proxytest.Start(t, exec.Command(nginx, "-e", "stderr", "-p", filepath.Dir(config), "-c", config))
	proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
	return addr
}

// listenFrom requests a URL from a loopback address, keeps listening, and returns the status.
func listenFrom(t *testing.T, addr, url string) int {
	t.Helper()
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(addr)}}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	proxytest.Must(t, err)
	res, err := (&http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}).RoundTrip(req)
	proxytest.Must(t, err)
	proxytest.Go(t, func(context.Context) {
		defer res.Body.Close()
		io.Copy(io.Discard, res.Body)
	})
	return res.StatusCode
}

func TestDeniedListenerGetsNoSharedStation(t *testing.T) {
	t.Parallel()
	station := startCountingRelay(t, startStation(t))
	origin := "http://" + startDenyingNginx(t, station.URL)
	want := listenFrom(t, deniedListener, origin+"/live")
	fleet := harness.StartFleet(t, 2, "-origin", origin)
	compare := func(round int) {
		t.Helper()
		for i, e := range fleet.Edges {
			for n := range 2 {
				member := fmt.Sprintf("127.%d.%d.%d", round, i, n+2)
				if got := listenFrom(t, member, e.HTTP+"/live"); got != http.StatusOK {
					t.Errorf("a member gets %d at edge %d", got, i)
				}
			}
			if got := listenFrom(t, deniedListener, e.HTTP+"/live"); got != want || got != http.StatusForbidden {
				t.Errorf("the denied address gets %d at edge %d, and %d directly", got, i, want)
			}
		}
		proxytest.WaitFor(t, "one pull", func() bool { return station.open.Load() == 1 })
	}
	compare(1)
	fleet.Pullers()[0].Upgrade()
	compare(2)
}

func TestNoListenerIsCheckedAtMax(t *testing.T) {
	t.Parallel()
	station := startStation(t)
	origin := startCountingRelay(t, station)
	n := harness.StartNode(t, "-http=127.0.0.1:0", "-origin", origin.URL+"#max=2")
	url := "http://" + n.Front.HTTPAddr().String()
	listenFrom(t, "127.0.0.2", url+"/live")
	proxytest.WaitFor(t, "one pull", func() bool { return origin.open.Load() == 1 })
	listenFrom(t, "127.0.0.2", url+"/live.ogg") // it is proxied, and takes the other connection
	before := origin.total.Load()
	for i := range 3 {
		if got := listenFrom(t, fmt.Sprint("127.0.0.", i+3), url+"/live"); got != http.StatusOK {
			t.Errorf("a listener gets %d", got)
		}
	}
	if got := origin.total.Load() - before; got != 0 {
		t.Errorf("%d checks", got)
	}
}
