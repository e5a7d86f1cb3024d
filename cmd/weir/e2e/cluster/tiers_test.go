//go:build e2e

package cluster

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func rtspURL(n *edge.Node) string { return "rtsp://" + n.Front.RTSPAddr().String() }

// startTier starts an edge whose timeouts outlast the test, so that none of them can stand in for what is tested.
func startTier(t *testing.T, flags ...string) *edge.Node {
	t.Helper()
	return harness.StartNode(t, append([]string{
		"-splitter.timeout=1h", "-splitter.write-timeout=1m", "-passthrough.udp=", "-origin.timeout=1h",
	}, flags...)...)
}

func TestLowerTierLeavesDrainingEdge(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"splitter", "passthrough"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			camera := edgetest.Origin(t, origintest.Options{})
			upper := []*edge.Node{startTier(t, "-origin", camera.URL()), startTier(t, "-origin", camera.URL())}
			lower := startTier(t, "-mode", mode, "-origin", rtspURL(upper[0]), "-origin", rtspURL(upper[1])+"#backup",
				"-origin.health-interval=50ms", "-origin.handover=1ms")
			viewers := []*edgetest.Watcher{edgetest.Watch(t, rtspURL(lower)+harness.LivePath, "tcp")}
			edgetest.WaitForPackets(t, viewers, 0, 1)
			upper[0].Front.Drain()
			proxytest.WaitFor(t, "the lower tier moves", func() bool {
				return len(harness.OnlyFeed(upper[0]).Viewers) == 0 && len(harness.OnlyFeed(upper[1]).Viewers) == 1
			})
			edgetest.WaitForPackets(t, viewers, 0, 10)
		})
	}
}

// Two sites are each other's first origin, in any mix of modes.
func TestLoopBetweenTiers(t *testing.T) {
	t.Parallel()
	f := func(mode string, more ...string) error {
		a, b := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t)
		startTier(t, "-rtsp", b, "-origin", "rtsp://"+a, "-origin.health-interval=0", "-mode", mode)
		site := startTier(t, append([]string{"-rtsp", a, "-origin", "rtsp://" + b, "-origin.health-interval=0"}, more...)...)
		w, err := edgetest.Open(rtspclient.Options{
			URL: rtspURL(site) + harness.LivePath, Transport: "tcp", Timeout: proxytest.Timeout,
		})
		if err == nil {
			defer w.Leave()
			edgetest.WaitForPackets(t, []*edgetest.Watcher{w}, 0, 1)
		}
		return err
	}
	camera := edgetest.Origin(t, origintest.Options{})
	for _, mode := range []string{"splitter", "passthrough"} {
		for _, entry := range []string{"splitter", "passthrough"} {
			if err := f(mode, "-mode", entry); !strings.Contains(fmt.Sprint(err), "Loop Detected") {
				t.Errorf("%s and %s: %v", entry, mode, err)
			}
		}
		if err := f(mode, "-origin", camera.URL()+"#backup"); err != nil {
			t.Errorf("%s, with a way out of the loop: %v", mode, err)
		}
	}
}

// One path of an edge may be the source of another.
func TestPullFromSameEdgeIsNoLoop(t *testing.T) {
	t.Parallel()
	addr := proxytest.ClosedAddr(t)
	n := startTier(t, "-rtsp", addr, "-origin", edgetest.Origin(t, origintest.Options{}).URL(),
		"-source", "/alias=rtsp://"+addr+harness.LivePath+"#probe=off")
	edgetest.WaitForPackets(t, []*edgetest.Watcher{edgetest.Watch(t, rtspURL(n)+"/alias", "tcp")}, 0, 1)
}

// A new edge of a cluster waits for agents to announce RTSP origins, but not with requests that its HTTP origin serves.
func TestNewEdgeServesHLSOfUpperTier(t *testing.T) {
	t.Parallel()
	const playlist = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n1.m4s\n"
	upper := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, playlist)
	}))
	t.Cleanup(upper.Close)
	n := startTier(t, "-origin", upper.URL, "-http=127.0.0.1:0", "-cluster.listen", proxytest.Host()+":0")
	for _, name := range []string{"index.m3u8", "weir_low.m3u8"} {
		url := "http://" + n.Front.HTTPAddr().String() + "/cam/" + name
		if ok, got := harness.ResponseContains(url, "200", "1.m4s"); !ok {
			t.Errorf("%s: %s", name, got)
		}
	}
}
