//go:build e2e

package origin

import (
	"strings"
	"testing"

	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/proxy/server/origintest"
	"weir/proxy/traffic/builtin"
)

// The new address has the origin name of the old one, which a failover would otherwise avoid.
func TestRelayedSessionFollowsDNS(t *testing.T) {
	one, two := proxytest.Host(), proxytest.Host()
	first := edgetest.Origin(t, origintest.Options{Addr: one + ":0"})
	_, port, _ := strings.Cut(strings.TrimPrefix(first.URL(), "rtsp://"), ":")
	second := edgetest.Origin(t, origintest.Options{Addr: two + ":" + port})
	dns := &fakeResolver{}
	dns.set("pod", one)
	b := balancer(t, "-origin=rtsp://pod:"+port, "-origin.dns-interval=10ms", "-origin.handover=1ms")
	b.monitor.lookup = dns.lookup
	proxytest.Background(t, b.Run)
	proxytest.WaitFor(t, "the first lookup", func() bool { return b.table.all()[0].addr == one+":"+port })
	env := proxytest.Env(t)
	env.Upstream = b
	r, err := passthrough.New(passthrough.Options{Timeout: proxytest.Timeout, WriteTimeout: proxytest.Timeout},
		builtin.Env{Env: env, Origins: b, Uplink: b.Uplink()})
	proxytest.Must(t, err)
	proxytest.Background(t, r.Run)
	edge, _ := edgetest.Front(t, front.Options{}, r, proxy.Open)
	viewers := []*edgetest.Watcher{edgetest.Watch(t, "rtsp://"+edge.RTSPAddr().String()+"/live/clock", "tcp")}
	edgetest.WaitForPackets(t, viewers, 0, 1)
	dns.set("pod", two)
	proxytest.WaitFor(t, "the session moves", func() bool {
		return first.Counts().Playing == 0 && second.Counts().Playing == 1
	})
	edgetest.WaitForPackets(t, viewers, 0, 10)
}
