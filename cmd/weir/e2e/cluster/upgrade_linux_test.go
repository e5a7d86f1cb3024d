//go:build e2e

package cluster

import (
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// The viewers of three generations of a process share one session, through failures after each upgrade.
func TestOlderProcessesFollowTheNewest(t *testing.T) {
	t.Parallel() // mostly idle
	main, backup := edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})
	e := harness.StartFleet(t, 1, "-splitter.failback=1s", "-origin.health-interval=500ms", "-splitter.lag=1m",
		"-source", "/cam="+main.URL()+harness.LivePath+"#backup="+backup.URL()+harness.LivePath).Edges[0]
	var viewers []*harness.Viewer
	wantOnly := func(when string, camera *origintest.Origin) {
		t.Helper()
		viewers = append(viewers, harness.Loopback(t).Watch(e.RTSP+"/cam", 1)...)
		proxytest.WaitFor(t, "one session "+when, func() bool {
			harness.WaitForVideo(t, when, viewers)
			return camera.Counts().Playing == 1 && main.Counts().Playing+backup.Counts().Playing == 1
		})
	}
	wantOnly("at first", main)
	e.Upgrade()
	wantOnly("after an upgrade", main)
	main.Die()
	wantOnly("after a failover", backup)
	e.Upgrade()
	wantOnly("after a second upgrade", backup)
	proxytest.Must(t, main.Revive())
	wantOnly("after the failback", main)
	t.Logf("longest gap: %v", harness.LongestGap(t, viewers))
}

func TestNewProcessSkipsTheURLThatStalledTheOldOne(t *testing.T) {
	t.Parallel() // mostly idle
	main, backup := edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})
	e := harness.StartFleet(t, 1, "-splitter.failback=0", "-splitter.lag=1m",
		"-source", "/cam="+main.URL()+harness.LivePath+"#backup="+backup.URL()+harness.LivePath).Edges[0]
	viewers := harness.Loopback(t).Watch(e.RTSP+"/cam", 1)
	harness.WaitForVideo(t, "at first", viewers)
	e.Upgrade()
	main.Stall(true)
	proxytest.WaitFor(t, "the failover", func() bool { return backup.Counts().Playing == 1 })
	harness.WaitForVideo(t, "after the failover", viewers)
	if pulls := main.Counts().Pulls; pulls != 1 {
		t.Errorf("the stalled URL was pulled %d times", pulls)
	}
}
