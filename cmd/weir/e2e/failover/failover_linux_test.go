//go:build e2e

package failover

import (
	"flag"
	"testing"

	"weir/cmd/weir/internal/harness"
)

// One of two origins is repeatedly killed, frozen or disconnected, and viewers of every kind continue. With
// -originkills 20, the test uses the documented number of viewers and enforces wall-clock limits.
//
//e2e:batched
func TestViewersSurviveOriginFailures(t *testing.T) {
	t.Parallel() // mostly idle
	c := viewerMix{
		splitTCP: 4, splitUDP: 2, relayTCP: 3, relayUDP: 3, vod: 6, downloads: 4, hls: 4, from: 2, size: 2 << 20,
	}
	if *originKills > 2 {
		c = viewerMix{
			splitTCP: 40, splitUDP: 10, relayTCP: 25, relayUDP: 25, vod: 20, downloads: 20, hls: 20, from: 1,
			size: 5 << 20, strict: true,
		}
	}
	r := newTestbed(t, c)
	for i := range *originKills {
		r.checkFault(crash, i%2)
	}
	for i := range max(1, *originKills/5) {
		r.checkFault(linkDown, i%2)
		r.checkFault(freeze, (i+1)%2)
	}
}

// checkFault injects a fault into origin i, and fails the test if viewers notice too much of it. Wall-clock limits
// apply only in strict mode.
func (r *testbed) checkFault(f fault, i int) {
	r.T.Helper()
	impacts := r.injectFault(f, i)
	problems := 0
	for _, n := range impacts {
		r.applyLimits(f, n)
		problems += len(n.problems)
	}
	r.T.Logf("%s of %s\n%s", f.name, r.origins[i].Name, formatImpacts(impacts))
	if problems > 0 {
		r.T.Errorf("%s: %d problems", f.name, problems)
	}
}

func (r *testbed) applyLimits(f fault, n *viewerImpact) {
	n.limitToGOP("content stepped forward by", n.forward)
	n.limitToGOP("media differs from the PLAY response's position by", n.offsetAfterResume)
	n.limitToGOP("media missing at the end:", n.missing) // a busy machine loses some UDP packets
	if !r.strict {
		return
	}
	n.limitToGOP("content stepped back by", n.back)
	if n.missing > 0.001 {
		n.addProblem("%.3f s are missing at the end", n.missing)
	}
	n.limitDuration("without a packet", n.packetGap, f.maxGap)
	n.limitDuration("without video", n.videoGap, f.maxGap+harness.GOPDuration)
	n.limitDuration("stalled", n.stalled, 0)
	n.limitDuration("between the clocks of two sender reports", n.step, maxReportStep)
	if n.brokenGOPs > 0 {
		n.addProblem("video resumed %d times without a keyframe", n.brokenGOPs)
	}
	if n.late > 0 {
		n.addProblem("%d were nearly over before it", n.late)
	}
}

// originKills is 20 in tier 3, which also selects the documented number of viewers.
var originKills = flag.Int("originkills", 2, "TestViewersSurviveOriginFailures: `number` of kills")
