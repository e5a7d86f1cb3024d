//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/agent"
	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// rush opens 12 viewers at once, spread over the edges, and returns how many play.
func rush(t *testing.T, edges []*edge.Node) int {
	const viewers = 12
	playing := make(chan *edgetest.Watcher, viewers)
	var wg sync.WaitGroup
	for i := range viewers {
		wg.Go(func() {
			w, err := edgetest.Open(rtspclient.Options{
				URL: rtspURL(edges[i%len(edges)]) + harness.LivePath, Transport: "tcp", Timeout: proxytest.Timeout,
			})
			if err == nil {
				playing <- w
				t.Cleanup(w.Leave)
			} else if !strings.Contains(err.Error(), "453") {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	return len(playing)
}

func TestCapacityHoldsAcrossEdges(t *testing.T) {
	t.Parallel()
	for _, used := range []int{1, 4} {
		t.Run(fmt.Sprint("viewers at ", used), func(t *testing.T) {
			t.Parallel()
			host := proxytest.Host()
			seed, keys := host+harness.GossipPort, proxytest.File(t, "keys", []byte(strings.Repeat("7a", 32)))
			// The agent counts the connections of a port at every address, so no other test may get that port.
			origin := edgetest.Origin(t, origintest.Options{Addr: ":0"})
			port := origin.URL()[strings.LastIndex(origin.URL(), ":"):]
			proxytest.Background(t, func(ctx context.Context) error {
				return agent.Command(ctx, cli.CommandInvocation{Stderr: io.Discard, Args: []string{
					"-rtsp", host + port, "-capacity=3", "-admin=127.0.0.1:0",
					"-cluster.listen", seed, "-cluster.key-file", keys, "-drain.delay=0s",
				}})
			})
			var edges []*edge.Node
			for i := range 4 {
				edges = append(edges, startTier(t, "-mode=passthrough", "-origin.health-interval=0", "-cluster.join", seed,
					"-cluster.listen", proxytest.Host()+":0", fmt.Sprint("-cluster.name=", i),
					"-cluster.key-file", keys))
			}
			for _, n := range edges {
				proxytest.WaitFor(t, "the agent's report", func() bool {
					_, status := harness.ResponseContains("http://"+n.Admin.Addr().String()+"/status.json", "200", "")
					return strings.Contains(status, `"counted"`)
				})
			}
			if n := rush(t, edges[:used]); n != 3 {
				t.Errorf("%d viewers play, want 3", n)
			}
		})
	}
}
