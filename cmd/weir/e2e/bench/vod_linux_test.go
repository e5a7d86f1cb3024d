//go:build e2e

package bench

import (
	"context"
	"net"
	"net/http/httptest"
	"os/exec"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
)

// BenchmarkVODOverRTSP measures the edge's CPU time per packet for 150 RTSP viewers of a 4 Mbit/s VOD asset, next to a
// live stream of the same media. NVOD is measured both before and after a seek, which makes the edge rewrite sequence
// numbers per viewer. The scenarios alternate, and medians are reported.
func BenchmarkVODOverRTSP(b *testing.B) {
	binary, asset := harness.ReleaseBinary(b), startNoiseOrigin(b)
	edge := func(name string, flags ...string) *measuredProcess {
		addr := proxytest.ClosedAddr(b)
		host, _, _ := net.SplitHostPort(addr) // viewers drop datagrams from any other address
		return startMeasured(b, name, addr,
			exec.Command(binary, append([]string{"-rtsp", addr, "-http", "127.0.0.1:0", "-admin", "127.0.0.1:0",
				"-splitter.udp", host + ":0", "-splitter.linger", "0s", "-log.level", "warn"}, flags...)...))
	}
	source := edge("source", "-vod", "/live="+asset)
	weir := edge("weir", "-origin", "rtsp://"+source.addr, "-vod", "/movie="+asset, "-vod",
		"/near="+asset+"#mode=near,every=30s")
	for _, transport := range []string{"tcp", "udp"} {
		b.Run("transport="+transport, func(b *testing.B) {
			all := []*vodScenario{
				{name: "live", path: "/live/near/0"}, {name: "near", path: "/near"},
				{name: "near-moved", path: "/near", seeks: true}, {name: "alone", path: "/movie"},
			}
			for b.Loop() {
				for range splitRounds {
					for _, f := range all {
						f.round(b, weir, transport)
					}
				}
			}
			b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
			for _, f := range all {
				b.ReportMetric(harness.Median(f.costs), f.name+"-µs/packet")
			}
			for _, f := range all[1:] {
				b.ReportMetric(harness.Median(f.costs)/harness.Median(all[0].costs), f.name+"/live")
			}
		})
	}
}

// startNoiseOrigin serves two minutes of 4 Mbit/s noise with a keyframe every 2 s, and returns the file's URL.
func startNoiseOrigin(b *testing.B) (url string) {
	dir := b.TempDir()
	harness.RunFFmpeg(b, dir, "-f", "lavfi", "-i", "testsrc2=s=640x360:r=25:d=20,noise=alls=40:allf=t", "-f", "lavfi",
		"-i", "sine=r=48000:d=20",
		"-c:v", "libx264", "-preset", "ultrafast", "-bf", "0", "-g", "50", "-b:v", "4M", "-minrate", "4M", "-maxrate",
		"4M", "-bufsize", "2M", "-c:a", "aac", "-shortest", "part.mp4")
	harness.RunFFmpeg(b, dir, "-stream_loop", "5", "-i", "part.mp4", "-c", "copy", "movie.mp4")
	origin := httptest.NewServer(&harness.FileOrigin{Dir: dir})
	b.Cleanup(origin.Close)
	return origin.URL + "/movie.mp4"
}

// A vodScenario is one measured configuration of 150 viewers.
type vodScenario struct {
	name, path string
	seeks      bool      // the viewers seek before the measurement
	costs      []float64 // µs per packet, by round
}

// round starts the viewers and takes one measurement.
func (f *vodScenario) round(b *testing.B, edge *measuredProcess, transport string) {
	ctx, leave := context.WithCancel(b.Context())
	var playing sync.WaitGroup
	defer playing.Wait()
	defer leave()
	var viewers []*rtspclient.Client
	for range splitViewers {
		v, err := rtspclient.Open(ctx, rtspclient.Options{URL: "rtsp://" + edge.addr + f.path, Transport: transport})
		if err != nil {
			b.Fatal(err)
		}
		viewers = append(viewers, v)
		playing.Go(func() {
			if err := v.Run(ctx); err != nil {
				b.Errorf("a viewer of %s failed: %v", f.name, err)
			}
		})
		<-time.After(5 * time.Millisecond)
	}
	for _, v := range viewers {
		if f.seeks {
			proxytest.Must(b, v.Play(ctx, "npt=0-"))
			<-time.After(5 * time.Millisecond)
		}
	}
	<-time.After(3 * time.Second)
	packets := func() (n uint64) {
		for _, v := range viewers {
			s := v.Stats()
			n += s.Packets + s.Lost
		}
		return n
	}
	before, cpu := packets(), cpuTime(b, edge.pid)
	<-time.After(splitDuration)
	n, spent := float64(packets()-before), cpuTime(b, edge.pid)-cpu
	rate := n / splitDuration.Seconds() / splitViewers
	b.Logf("%s: %.2f µs per packet, %.0f packets a second for each viewer, %.1f %% of a core", f.name,
		float64(spent.Microseconds())/n, rate, 100*spent.Seconds()/splitDuration.Seconds())
	if rate < 350 {
		b.Fatal("viewers received too few packets: this machine is too slow")
	}
	f.costs = append(f.costs, float64(spent.Microseconds())/n)
}
