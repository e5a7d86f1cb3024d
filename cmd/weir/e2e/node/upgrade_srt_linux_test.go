//go:build e2e

package node

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// An SRT publisher and its viewer stay with the old process, while the new one serves a new viewer on the same port.
func TestUpgradeKeepsSRTConnections(t *testing.T) {
	t.Parallel()
	ts := harness.NewNumberedTS(t, 1e6, 0)
	addr := harness.FreeUDPAddr(t)
	r := newUpgradeTestbed(t, "-srt", addr, "-srt.latency", "1s")
	url := "srt://" + addr + "?conntimeo=60000&peeridletimeo=60000&streamid="
	encoder, _ := ts.Publish(t, url+"publish:pushed/a", 1)
	awaitMedia := func(viewers ...*harness.TSChecker) {
		for i, v := range viewers {
			want := v.Matched.Load() + 100_000
			hasEnded := func() bool { return v.Ended.Load() || encoder.HasExited() }
			proxytest.WaitFor(t, "media", func() bool { return v.Matched.Load() > want || hasEnded() })
			if hasEnded() {
				t.Fatalf("viewer %d or the encoder was disconnected", i+1)
			}
		}
	}
	proxytest.WaitFor(t, "the stream is live", func() bool {
		is, _ := harness.ResponseContains("http://"+r.host+harness.AdminPort+"/api/v1/streams/pushed/a", "200",
			`"state":"live"`)
		return is || encoder.HasExited()
	})
	first, pid := ts.Play(t, url+"read:pushed/a"), 0
	awaitMedia(first)
	out, err := r.upgrade()
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		t.Fatalf("upgrade: %v, %s", err, out)
	}
	r.stopAtCleanup(pid)
	proxytest.WaitFor(t, "the old process has released the port", func() bool {
		log, _ := os.ReadFile(r.log)
		return bytes.Count(log, []byte("configuration reloaded")) >= 2 // before and after
	})
	awaitMedia(first, ts.Play(t, url+"read:pushed/a"), first)
	if n, err := harness.Metric(r.host+harness.AdminPort,
		`weir_srt_connections{role="viewer",stream="/pushed/a"}`); n != 1 {
		t.Fatalf("the new process has %v viewers: %v", n, err)
	}
}
