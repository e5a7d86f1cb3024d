//go:build e2e

package bench

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// forwardsRow is the row in which the server is an edge that forwards its encoders to nginx-rtmp. The viewers watch
// there, and only verify that all frames arrive.
const forwardsRow = "forwards"

const originDeathRow = "origin-death"

// measureOriginDeath kills one of two origins behind two edges, and reports the longest pause of any viewer. Each
// forwarded stream is at another point of its GOP, and has a viewer at both edges.
func measureOriginDeath(b *testing.B) {
	const streams, bar = 21, 4 * time.Second
	dir := b.TempDir()
	harness.RunFFmpeg(b, dir, strings.Fields(`-f lavfi -i testsrc2=s=160x90:r=25 -f lavfi -i sine -t 40
		-c:v libx264 -preset ultrafast -g 25 -c:a aac -aac_coder fast clip.flv`)...)
	origins := []*liveTarget{startLiveNginx(b, liveRow{}), startLiveNginx(b, liveRow{})}
	key, seed := proxytest.File(b, "key", bytes.Repeat([]byte("ab"), 32)), proxytest.Host()+harness.GossipPort
	var edges []*liveTarget
	for i, listen := range []string{seed, "127.0.0.1:0"} {
		start := liveWeir(newBinary(b), "-origin", origins[0].rtmpServer(), "-origin", origins[1].rtmpServer(),
			"-cluster.name", fmt.Sprint("edge", i), "-cluster.listen", listen, "-cluster.join", seed,
			"-cluster.key-file", key)
		edges = append(edges, start(b, liveRow{name: originDeathRow}))
	}
	load := newLiveLoad(b.Context())
	defer load.stop()
	proxytest.Must(b, load.publishRTMP(edges[0].urls["rtmp"], streams, filepath.Join(dir, "clip.flv")))
	for _, edge := range edges {
		load.view("rtmp", edge.urls["rtmp"], streams)
	}
	<-time.After(2 * time.Second)
	origins[0].stop()
	pause := load.longestPause(2 * bar)
	proxytest.Must(b, context.Cause(load.ctx)) // an encoder or a viewer was disconnected
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(pause.Seconds(), "s-pause")
	if pause > bar {
		b.Errorf("a viewer has paused for %v, want at most %v", pause, bar)
	}
}

// longestPause watches the viewers for a while, and returns the longest time in which one of them got no video.
func (l *liveLoad) longestPause(over time.Duration) (longest time.Duration) {
	last := slices.Repeat([]time.Time{time.Now()}, len(l.viewers))
	for range spread(int(over/(10*time.Millisecond)), over) {
		for i, c := range l.viewers {
			longest = max(longest, time.Since(last[i]))
			if c.frames.Swap(0) > 0 {
				last[i] = time.Now()
			}
		}
	}
	return longest
}
