//go:build e2e

package cluster

import (
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// The viewers of three generations of a process share one session, through failures after each upgrade.
func TestOlderProcessesFollowTheNewest(t *testing.T) {
	t.Parallel() // mostly idle
	main, backup := edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})
	e := harness.StartFleet(t, 1, "-splitter.failback=1s", "-origin.health-interval=500ms", "-splitter.write-timeout=1m",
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
	e := harness.StartFleet(t, 1, "-splitter.failback=0", "-splitter.write-timeout=1m",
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

// An old process has left the cluster, but still moves before the edge that it reads from closes the connection.
func TestOldProcessLeavesAnEdgeInTime(t *testing.T) {
	t.Parallel() // mostly idle
	moved := regexp.MustCompile(`source moved.*edge .*the new process`)
	for name, end := range map[string]func(*harness.FleetEdge){
		"upgrade":  (*harness.FleetEdge).Upgrade,
		"shutdown": func(e *harness.FleetEdge) { e.Signal(syscall.SIGTERM) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // mostly idle
			camera := edgetest.Origin(t, origintest.Options{})
			f := harness.StartFleet(t, 2, "-splitter.write-timeout=1m", "-source", "/cam="+camera.URL()+harness.LivePath)
			reader, puller := f.Edges[0], f.Edges[1]
			viewers := harness.Loopback(t).Watch(reader.RTSP+"/cam", 1)
			if f.Pullers()[0] == reader {
				reader, puller = puller, reader
				viewers = harness.Loopback(t).Watch(reader.RTSP+"/cam", 1)
			}
			reader.Upgrade()
			harness.WaitForVideo(t, "after the upgrade", viewers)
			f.WaitForMembers()
			if moved.MatchString(reader.Output()) {
				t.Fatal("the old process has left an edge that stays")
			}
			end(puller)
			proxytest.WaitFor(t, "the move", func() bool { return moved.MatchString(reader.Output()) })
			proxytest.WaitFor(t, "one session", func() bool { return camera.Counts().Playing == 1 })
			harness.WaitForVideo(t, "after the move", viewers)
			t.Logf("longest gap: %v", harness.LongestGap(t, viewers))
		})
	}
}

// Another edge has stood in for a frozen one, whose old process has the session at the camera.
func TestOldProcessYieldsADuplicatePull(t *testing.T) {
	t.Parallel() // mostly idle
	camera := edgetest.Origin(t, origintest.Options{})
	f := harness.StartFleet(t, 2, "-splitter.write-timeout=1m", "-source", "/cam="+camera.URL()+harness.LivePath)
	var viewers []*harness.Viewer
	for _, e := range f.Edges {
		viewers = append(viewers, harness.Loopback(t).Watch(e.RTSP+"/cam", 1)...)
	}
	puller := f.Pullers()[0]
	puller.Upgrade()
	f.WaitForMembers()
	proxytest.WaitFor(t, "the other edge reads from the new process", func() bool {
		hasMoved := func(e *harness.FleetEdge) bool { return e != puller && strings.Contains(e.Output(), "source moved") }
		return len(f.Pullers()) == 1 && slices.ContainsFunc(f.Edges, hasMoved)
	})
	harness.WaitForVideo(t, "after the upgrade", viewers)
	if counts := camera.Counts(); counts.Pulls != 1 {
		t.Fatalf("the upgrade has moved the pull: %+v", counts)
	}
	proxytest.Must(t, syscall.Kill(puller.Successor, syscall.SIGSTOP))
	proxytest.WaitFor(t, "a second session", func() bool { return camera.Counts().Playing == 2 })
	proxy.Sleep(t.Context(), 3*time.Second) // the stand-in then keeps the stream
	proxytest.Must(t, syscall.Kill(puller.Successor, syscall.SIGCONT))
	proxytest.WaitFor(t, "one session", func() bool { return camera.Counts().Playing == 1 })
	harness.WaitForVideo(t, "after the freeze", viewers)
}
