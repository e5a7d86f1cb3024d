//go:build e2e

package bench

import (
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// BenchmarkLadder compares the CPU time for packaging three sources as a ladder with that for three single streams.
// Both edges run at the same time, and get the same number of requests.
func BenchmarkLadder(b *testing.B) {
	const warmUp, duration = 8 * time.Second, 16 * time.Second
	binary, url := harness.ReleaseBinary(b), edgetest.Origin(b, origintest.Options{}).URL()+harness.LivePath
	flags := []string{"-source", "/1=" + url, "-source", "/2=" + url, "-source", "/3=" + url, "-abr", "/abr=/1,/2,/3"}
	measure := func(renditions int, paths ...string) time.Duration {
		weir, _ := startBuild(b, binary, flags...)
		defer weir.stop()
		play := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); <-time.After(time.Second) {
				for _, path := range paths {
					res, err := http.Get("http://" + weir.addr + path + "/index.m3u8")
					proxytest.Must(b, err)
					index := proxytest.ReadAll(b, res.Body)
					res.Body.Close()
					if n := strings.Count(index, "STREAM-INF"); n != renditions {
						b.Errorf("%s has %d renditions:\n%s", path, n, index)
					}
				}
			}
		}
		play(warmUp)
		before := cpuTime(b, weir.pid)
		play(duration)
		return cpuTime(b, weir.pid) - before
	}
	var ladder, singles time.Duration
	for b.Loop() {
		var wg sync.WaitGroup
		wg.Go(func() { ladder += measure(3, "/abr", "/abr", "/abr") })
		singles += measure(1, "/1", "/2", "/3")
		wg.Wait()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(ladder.Milliseconds())/duration.Seconds()/float64(b.N), "ms/s")
	b.ReportMetric(float64(singles.Milliseconds())/duration.Seconds()/float64(b.N), "singles-ms/s")
	b.ReportMetric(float64(ladder)/float64(singles), "ratio")
}
