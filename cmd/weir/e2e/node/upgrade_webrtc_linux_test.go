//go:build e2e

package node

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A WHIP publisher and its viewers stay with the old process, while the new one serves a new viewer on the same port.
// An offer from that viewer's host that never connects does not keep it out.
func TestUpgradeKeepsWebRTCSessions(t *testing.T) {
	t.Parallel()
	r := newUpgradeTestbed(t, append([]string{"-webrtc", harness.FreeUDPAddr(t)}, busyMachineFlags...)...)
	base := "http://" + r.host + harness.HTTPPort + "/pushed/a"
	publishCamera(t, rtcclient.Options{URL: base + "/whip"}, 0xaa)
	watch := func(network string) *rtcPeer {
		return connectPeer(t, rtcclient.Options{URL: base + "/whep", Network: network})
	}
	viewers, pid := []*rtcPeer{watch("udp"), watch("tcp")}, 0
	awaitMoreVideo(t, viewers...)
	_, err := sendOffer(t, rtcclient.Options{URL: base + "/whep"})
	proxytest.Must(t, err)
	out, err := r.upgrade()
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		t.Fatalf("upgrade: %v, %s", err, out)
	}
	r.stopAtCleanup(pid)
	proxytest.WaitFor(t, "the old process has released the admin API", func() bool {
		log, _ := os.ReadFile(r.log)
		return bytes.Count(log, []byte("configuration reloaded")) >= 2 // before and after
	})
	var late *rtcPeer
	proxytest.WaitFor(t, "an answer of the new process", func() bool {
		late, err = sendOffer(t, rtcclient.Options{URL: base + "/whep"})
		sessions, _ := harness.Metric(r.host+harness.AdminPort, `weir_front_connections{protocol="webrtc"}`)
		return err == nil && sessions > 0
	})
	late.connect(t)
	viewers = append(viewers, late)
	awaitMoreVideo(t, viewers...)
	for _, v := range viewers {
		v.awaitRetransmission(t)
	}
}
