package agent

import (
	"context"
	"net"
	"testing"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestPanicFailsOneProbe(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeProbe)
	a := &Agent{opts: Options{Timeout: time.Minute, Rise: 1, Fall: 1}, log: panics.Log}
	w := newMonitoredService(Service{Proto: "rtsp", Addr: "origin:554"}, 0, health.Probe{Kind: "rtsp"}, 1)
	w.target.Dial = func(context.Context, string, string) (net.Conn, error) { panic("injected") }
	a.probe(t.Context(), w)
	panics.Expect("TestPanicFailsOneProbe")
	if w.failures != 1 {
		t.Errorf("%d failed probes, want 1", w.failures)
	}
}
