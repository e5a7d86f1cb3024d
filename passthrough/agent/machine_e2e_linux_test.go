//go:build e2e

package agent

import (
	"net"
	"testing"

	"weir/passthrough/report"
	"weir/proxy/proxytest"
)

// The agent counts IPv4 and IPv6 connections to the origin's ports, except for its own probes.
func TestAgentCounts(t *testing.T) {
	t.Parallel()
	rtsp, web := newSilentServer(t), newSilentServer(t)
	o := fastOptions()
	o.RTSP, o.HTTP, o.Fall = rtsp.Addr().String(), web.Addr().String(), 1000
	o.Probes = listFlag{"rtsp=rtsp", "http=http:/"} // these get no response, so their connections stay open
	ear := newFakePeers()
	a := runAgent(t, o, ear)
	proxytest.WaitFor(t, "two probes under way", func() bool {
		a.healthCheckConns.mu.Lock()
		defer a.healthCheckConns.mu.Unlock()
		open := 0
		for _, closed := range a.healthCheckConns.closed {
			if closed.IsZero() {
				open++
			}
		}
		return open == 2
	})
	ear.await(t, "nobody counted", func(r report.Report) bool { return r.Sessions == 0 && !r.Uncounted })
	var viewers []net.Conn
	for i := range 15 {
		c, err := net.Dial("tcp", []string{o.RTSP, o.HTTP}[i%3/2])
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		viewers = append(viewers, c)
	}
	ear.await(t, "15 viewers told", func(r report.Report) bool { return r.Sessions == 15 })
	if s := a.Status().(Status); s.Services[0].Sessions != 10 || s.Services[1].Sessions != 5 {
		t.Errorf("services %+v", s.Services)
	}
	for _, c := range viewers[3:] {
		c.Close()
	}
	ear.await(t, "3 viewers told", func(r report.Report) bool { return r.Sessions == 3 })
}
