//go:build e2e && unix

package node

import (
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// Viewers that stay until the drain timeout are disconnected one by one, so that they do not all reconnect at once.
func TestDrainStaggersDisconnects(t *testing.T) {
	t.Parallel()
	addr := proxytest.ClosedAddr(t)
	edge := proxytest.Start(t,
		exec.Command(harness.Binary(t), "-origin", edgetest.Origin(t, origintest.Options{}).URL(), "-rtsp", addr,
			"-http", "", "-admin", "127.0.0.1:0", "-splitter.udp", "", "-drain.delay", "0s", "-drain.timeout", "15s"))
	proxytest.WaitFor(t, "the edge listens", func() bool { return harness.Connect(addr) == nil })
	var all []*edgetest.Watcher
	for range 5 {
		all = append(all, edgetest.Watch(t, "rtsp://"+addr+harness.LivePath, "tcp"))
	}
	edgetest.WaitForPackets(t, all, 0, 1)
	edge.Signal(syscall.SIGTERM)
	proxytest.Must(t, edge.Wait())
	var ends []time.Duration // by RTP timestamp, which a pause of this process does not change
	for _, w := range all {
		proxytest.WaitFor(t, "a viewer to be disconnected", func() bool { return w.Err() != nil })
		packets := w.Received(0)
		ends = append(ends,
			time.Duration(int32(packets[len(packets)-1].Stamp-all[0].Received(0)[0].Stamp))*time.Second/90000)
	}
	if spread := slices.Max(ends) - slices.Min(ends); spread < 100*time.Millisecond {
		t.Errorf("five viewers were disconnected within %v, want at least 100ms", spread)
	}
}
