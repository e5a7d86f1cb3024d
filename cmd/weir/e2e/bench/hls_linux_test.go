//go:build e2e

package bench

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/splitter/splittertest"
)

const (
	hlsViewers  = 200
	hlsRounds   = 3
	hlsWarmUp   = 5 * time.Second
	hlsDuration = 6 * time.Second // measured part of a round
)

// BenchmarkHLS measures the server's CPU time per viewer and second for 200 LL-HLS players of a 4 Mbit/s stream with
// 0.3 s parts. It alternates with baselineHLS and with gohlslib, MediaMTX's muxer, at 0.3 s and at MediaMTX's default
// of 0.2 s. It reports medians.
func BenchmarkHLS(b *testing.B) {
	binary := harness.ReleaseBinary(b)
	source := startHelper(b, "source")
	weir, _ := liveEdge(b, binary, source.line(b))
	baseline := startHelper(b, "hls")
	compare(b, binary, hlsViewers, &liveServer{measuredProcess: weir, url: "http://" + weir.addr + "/live/index.m3u8"},
		hlsPeer(b, "gohlslib-0.3s", 300*time.Millisecond), hlsPeer(b, "gohlslib-0.2s", 200*time.Millisecond),
		&liveServer{
			measuredProcess: &measuredProcess{name: "bare", pid: baseline.pid},
			url:             "http://" + baseline.line(b) + "/" + splittertest.LowLatencyPlaylist,
		})
}

// BenchmarkProgressiveMP4 compares 150 viewers of live.mp4 with as many over RTSP/TCP.
func BenchmarkProgressiveMP4(b *testing.B) {
	binary := harness.ReleaseBinary(b)
	source := startHelper(b, "source")
	weir, rtsp := liveEdge(b, binary, source.line(b))
	compare(b, binary, splitViewers, &liveServer{
		measuredProcess: &measuredProcess{name: "mp4", pid: weir.pid}, url: "http://" + weir.addr + "/live/live.mp4",
	},
		&liveServer{measuredProcess: &measuredProcess{name: "rtsp", pid: weir.pid}, url: "rtsp://" + rtsp + "/live"})
}

// BenchmarkSegmentHit compares requests for a live part and segment with cache hits of the same size.
func BenchmarkSegmentHit(b *testing.B) {
	harness.FindProgram(b, "wrk", "wrk")
	binary := harness.ReleaseBinary(b)
	source := startHelper(b, "source")
	weir, _ := liveEdge(b, binary, source.line(b))
	base := "http://" + weir.addr + "/live/"
	for _, kind := range []string{"part", "seg"} {
		b.Run(kind, func(b *testing.B) {
			size := len(bodyOf(b, newestURL(b, base, kind)))
			origin := harness.NewCacheOrigin(b, cachedObject(make([]byte, size)))
			live := &cacheServer{name: "live", pids: []int{weir.pid}}
			cache := serveCache(b, "cache", harness.WeirCache(binary, origin.URL))
			warmObject(b, cache.url+"/object.ts")
			for b.Loop() {
				for range hlsRounds {
					for s, url := range map[*cacheServer]string{
						live: newestURL(b, base, kind), cache: cache.url + "/object.ts",
					} {
						n, _, spent := s.load(b, url)
						s.costs = append(s.costs, float64(spent.Microseconds())/n)
					}
				}
			}
			report(b, "µs/req", []*cacheServer{live, cache})
		})
	}
}

// newestURL returns the URL of the newest complete part or segment.
func newestURL(b *testing.B, base, kind string) string {
	names := regexp.MustCompile(`weir_[0-9a-f]+_`+kind+`[0-9]+\.m4s"?,?I?`).FindAllString(string(bodyOf(b,
		base+"weir_low.m3u8")), -1)
	// skip parts with a keyframe, which are larger
	names = slices.DeleteFunc(names, func(n string) bool { return kind == "part" && !strings.HasSuffix(n, `"`) })
	if len(names) < 2 {
		b.Fatalf("no %s", kind)
	}
	return base + strings.TrimRight(names[len(names)-2], `"`)
}

func bodyOf(b *testing.B, url string) []byte {
	res, err := http.Get(url)
	if err != nil {
		b.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		b.Fatalf("%s: %s, %v", url, res.Status, err)
	}
	return body
}

// compare measures the servers in turn, and reports their medians and the first server's ratio to each of the others.
func compare(b *testing.B, binary string, viewers int, servers ...*liveServer) {
	for b.Loop() {
		for range hlsRounds {
			for _, s := range servers {
				s.round(b, binary, viewers)
			}
		}
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	for _, s := range servers {
		b.ReportMetric(harness.Median(s.costs), s.name+"-µs/s/viewer")
	}
	for _, s := range servers[1:] {
		b.ReportMetric(harness.Median(servers[0].costs)/harness.Median(s.costs), servers[0].name+"/"+s.name)
	}
}

// A liveServer is a measured process and the URL that viewers play.
type liveServer struct {
	*measuredProcess
	url string
}

// liveEdge runs an edge. It returns the process, whose addr is the HTTP listener, and the RTSP address.
func liveEdge(b *testing.B, binary, source string) (weir *measuredProcess, rtsp string) {
	web, rtsp := proxytest.ClosedAddr(b), proxytest.ClosedAddr(b)
	return startMeasured(b, "weir", web, exec.Command(binary, "-mode", "splitter", "-origin", "rtsp://"+source,
		"-rtsp", rtsp, "-http", web,
		"-admin", "127.0.0.1:0", "-splitter.udp", "", "-splitter.linger", "1m", "-log.level", "warn")), rtsp
}

// hlsPeer builds and runs a gohlslib server with the given part duration. It is a separate module, because nothing else
// needs its dependencies.
func hlsPeer(b *testing.B, name string, part time.Duration) *liveServer {
	binary := filepath.Join(b.TempDir(), "hlspeer")
	build := exec.Command("go", "build", "-o", binary, ".")
	build.Dir = "testdata/hlspeer"
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("go build: %v\n%s", err, out)
	}
	addr := proxytest.ClosedAddr(b)
	r := startMeasured(b, name, addr, exec.Command(binary, "-listen", addr, "-part", part.String(), "-sets",
		sourceParameterSets, "-group", strconv.Itoa(sourceGOP), "-picture", strconv.Itoa(sourceFrameSize)))
	return &liveServer{r, "http://" + addr + "/index.m3u8"}
}

// round starts the viewers and takes one measurement.
func (s *liveServer) round(b *testing.B, binary string, viewers int) {
	length := hlsWarmUp + hlsDuration + time.Second
	spent := make(chan time.Duration, 1)
	time.AfterFunc(hlsWarmUp, func() {
		before := cpuTime(b, s.pid)
		time.AfterFunc(hlsDuration, func() { spent <- cpuTime(b, s.pid) - before })
	})
	cmd := exec.Command(binary, "load", "-url", s.url, "-viewers", strconv.Itoa(viewers), "-for",
		length.String(), "-json")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	var saw struct {
		Alive, Errors int
		Parts, Missed uint64
		Median        float64 `json:"mbit_per_s_median"`
	}
	isLowLatency := strings.HasSuffix(s.url, "/index.m3u8") || strings.HasSuffix(s.url, splittertest.LowLatencyPlaylist)
	if json.Unmarshal(out, &saw) != nil || err != nil || saw.Alive != viewers ||
		isLowLatency && saw.Parts == 0 {
		b.Fatalf("weir load of %s: %v\n%s", s.name, err, out)
	}
	cost := float64((<-spent).Microseconds()) / hlsDuration.Seconds() / float64(viewers)
	b.Logf("%s: %.0f µs per second and viewer at %.1f Mbit/s; %d parts, %d segments missed, %d errors", s.name, cost,
		saw.Median, saw.Parts, saw.Missed, saw.Errors)
	s.costs = append(s.costs, cost)
}
