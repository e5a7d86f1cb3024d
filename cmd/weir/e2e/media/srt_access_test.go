//go:build e2e

package media

import (
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

func TestSRTPublishFrom(t *testing.T) {
	t.Parallel()
	e := startSRTEdge(t, "-admission.publish-from", "192.0.2.0/24")
	harness.NewNumberedTS(t, 1e6, 0).Publish(t, "srt://"+e.addr+"?conntimeo=30000&streamid=publish:live/tv", 1)
	proxytest.WaitFor(t, "a refusal", func() bool { return strings.Contains(e.log(), "not in -admission.publish-from") })
	if isLive(t, e.Node, "/live/tv") {
		t.Error("the stream is live")
	}
}
