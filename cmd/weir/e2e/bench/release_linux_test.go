//go:build e2e

package bench

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// The benchmarks in this file compare two builds of Weir. With the same binary for both, they measure their own noise.
var (
	oldBuild    = flag.String("old", "", "the commit, or the absolute path of a binary, instead of the last release")
	newBuild    = flag.String("new", "", "the absolute path of the binary to measure, instead of the working tree")
	buildRounds = flag.Int("rounds", 3, "how often each build is measured")
)

// newBinary returns the binary to measure.
func newBinary(b *testing.B) string {
	if *newBuild != "" {
		return *newBuild
	}
	return harness.ReleaseBinary(b)
}

// builds returns the binaries to compare: the new one, and the old one.
func builds(b *testing.B) [2]string {
	releases := harness.Releases(b)
	old := cmp.Or(*oldBuild, releases[len(releases)-1])
	if !strings.HasPrefix(old, "/") {
		old = harness.OptimizedOlderBinary(b, old)
	}
	return [2]string{newBinary(b), old}
}

// figures are the results of one measurement, by unit.
type figures map[string]float64

// compareBuilds calls round, which measures the new and the old build, -rounds times. For each unit, it reports the
// medians of both and of their ratio.
func compareBuilds(b *testing.B, round func() [2]figures) {
	all := map[string][]float64{}
	for b.Loop() {
		for range *buildRounds {
			got := round()
			b.Logf("new: %v, old: %v", got[0], got[1])
			for unit, v := range got[0] {
				all[unit] = append(all[unit], v)
				all["old-"+unit] = append(all["old-"+unit], got[1][unit])
				all["ratio-"+unit] = append(all["ratio-"+unit], v/got[1][unit])
			}
		}
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	for _, unit := range slices.Sorted(maps.Keys(all)) {
		b.ReportMetric(harness.Median(all[unit]), unit)
	}
}

// startBuild runs a binary with its default modes. It returns the process, whose addr is the HTTP listener, and the
// RTSP address.
func startBuild(b *testing.B, binary string, args ...string) (weir *measuredProcess, rtsp string) {
	web, rtsp := proxytest.ClosedAddr(b), proxytest.ClosedAddr(b)
	host, _, _ := net.SplitHostPort(rtsp) // viewers drop datagrams from any other address
	return startMeasured(b, "weir", web, exec.Command(binary, append(args, "-rtsp", rtsp, "-http", web,
		"-admin", "127.0.0.1:0", "-splitter.udp", host+":0", "-log.level", "error")...)), rtsp
}

// BenchmarkManyStreams measures a site with many cameras: 200 streams of 1 Mbit/s with one RTSP/TCP viewer each. It
// reports CPU time per packet, peak RSS and the mean delay, 5 ms of which comes from the viewers.
func BenchmarkManyStreams(b *testing.B) {
	const (
		streams  = 200
		warmUp   = 10 * time.Second // fills the rings, and lets the heap reach its goal
		duration = 6 * time.Second
	)
	binaries, source := builds(b), startHelper(b, "source", "SOURCE_MBITS=1").line(b)
	measure := func(binary string) figures {
		weir, rtsp := startBuild(b, binary, "-origin", "rtsp://"+source)
		defer weir.stop()
		viewers := startHelper(b, "viewers", "RELAY_URL=rtsp://"+rtsp+"/camNNN", fmt.Sprint("VIEWERS=", streams))
		defer viewers.end(b)
		viewers.line(b)
		<-time.After(warmUp)
		before, cpu := viewers.load(b), cpuTime(b, weir.pid)
		<-time.After(duration)
		got, spent := viewers.load(b), cpuTime(b, weir.pid)-cpu
		if rate := float64(8*(got.Bytes-before.Bytes)) / duration.Seconds() / streams; rate < 1e6 || got.Lost > 0 {
			b.Fatalf("%.2f Mbit/s per viewer, and %d packets lost: this machine is too slow", rate/1e6, got.Lost)
		}
		packets := float64(got.Packets - before.Packets)
		return figures{
			"µs/packet": float64(spent.Microseconds()) / packets,
			"MB":        float64(weir.memoryKB(b, "VmHWM")) / 1024,
			"ms-delay":  float64((got.Delay - before.Delay).Microseconds()) / packets / 1000,
		}
	}
	compareBuilds(b, func() [2]figures { return [2]figures{measure(binaries[0]), measure(binaries[1])} })
}

// BenchmarkFanOut measures the CPU time for one stream of 4 Mbit/s with 1 and 100 viewers. Both builds run at the same
// time, so that other load on the machine affects them equally. "mixed" has that many viewers of each of LL-HLS,
// FLV and MPEG-TS.
func BenchmarkFanOut(b *testing.B) {
	binaries, source := builds(b), startHelper(b, "source").line(b)
	for _, output := range []string{"tcp", "udp", "llhls", "mixed"} {
		for _, viewers := range []int{1, 100} {
			b.Run(fmt.Sprintf("output=%s/viewers=%d", output, viewers), func(b *testing.B) {
				compareBuilds(b, func() [2]figures { return fanOutRound(b, binaries, source, output, viewers) })
			})
		}
	}
}

// suffixes lists the URLs of BenchmarkFanOut's outputs over HTTP.
var suffixes = map[string][]string{"llhls": {"/index.m3u8"}, "mixed": {"/index.m3u8", ".flv", ".ts"}}

// fanOutRound measures fresh processes of both builds.
func fanOutRound(b *testing.B, binaries [2]string, source, output string, viewers int) (got [2]figures) {
	const duration = 2 * sourcePeriod
	warmUp := 2 * time.Second
	var wg sync.WaitGroup
	defer wg.Wait()
	if suffixes[output] != nil {
		warmUp = hlsWarmUp + sourcePeriod
	}
	for i, binary := range binaries {
		weir, rtsp := startBuild(b, binary, "-origin", "rtsp://"+source)
		var loads sync.WaitGroup
		watch := func(args ...string) {
			load := exec.Command(binaries[1], append([]string{"load", "-viewers", strconv.Itoa(viewers),
				"-for", (warmUp + duration + time.Second/4).String()}, args...)...)
			load.Stderr = os.Stderr
			loads.Go(func() {
				if out, err := load.Output(); err != nil {
					b.Errorf("weir load: %v\n%s", err, out)
				}
			})
		}
		for _, suffix := range suffixes[output] {
			watch("-url", "http://"+weir.addr+"/live"+suffix)
		}
		if suffixes[output] == nil {
			watch("-url", "rtsp://"+rtsp+"/live", "-transport", output)
		}
		wg.Go(func() { loads.Wait(); weir.stop() })
		wg.Go(func() {
			<-time.After(warmUp)
			before := cpuTime(b, weir.pid)
			<-time.After(duration)
			spent := cpuTime(b, weir.pid) - before
			got[i] = figures{"µs/s/viewer": float64(spent.Microseconds()) / duration.Seconds() / float64(viewers)}
		})
	}
	wg.Wait()
	return got
}

// BenchmarkVODSegments measures the CPU time for the first request of each 2 MB segment of an MP4 file at an HTTP
// origin. Both builds must return the same bytes.
func BenchmarkVODSegments(b *testing.B) {
	binaries, dir := builds(b), b.TempDir()
	harness.RunFFmpeg(b, dir, "-f", "lavfi", "-i", "testsrc2=s=320x180:r=25,noise=alls=60:allf=t",
		"-f", "lavfi", "-i", "sine", "-t", "4", "-c:v", "libx264", "-preset", "ultrafast", "-g", "50",
		"-b:v", "4M", "-maxrate", "4M", "-bufsize", "1M", "-c:a", "aac", "clip.mp4")
	harness.RunFFmpeg(b, dir, "-stream_loop", "199", "-i", "clip.mp4", "-c", "copy", "movie.mp4")
	origin := httptest.NewServer(&harness.FileOrigin{Dir: dir})
	b.Cleanup(origin.Close)
	measure := func(binary string) (got figures, sum []byte) {
		weir, _ := startBuild(b, binary, "-vod", "/cinema/*="+origin.URL+"/*.mp4")
		defer weir.stop()
		at := "http://" + weir.addr + "/cinema/movie/"
		names := regexp.MustCompile(`film_0_\w+\.m4s`).FindAllString(string(bodyOf(b, at+"film_0.m3u8")), -1)
		hash, size, before := sha256.New(), 0, cpuTime(b, weir.pid)
		for _, name := range names {
			n, _ := hash.Write(bodyOf(b, at+name))
			size += n
		}
		return figures{
			"s/GB": (cpuTime(b, weir.pid) - before).Seconds() / (float64(size) / 1e9),
			"MB":   float64(weir.memoryKB(b, "VmHWM")) / 1024,
		}, hash.Sum(nil)
	}
	compareBuilds(b, func() [2]figures {
		got, sum := measure(binaries[0])
		old, oldSum := measure(binaries[1])
		if !bytes.Equal(sum, oldSum) {
			b.Fatal("the builds return different segments")
		}
		return [2]figures{got, old}
	})
}
