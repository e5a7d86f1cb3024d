//go:build e2e

package bench

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const (
	splitViewers  = 150
	splitArrivals = 300 // viewers that arrive 5 ms apart
	splitRounds   = 3
	splitDuration = 6 * time.Second // measured part of a round
	// splitSettling lets the heap grow back after the collection that follows a burst of arrivals.
	splitSettling = 40 * time.Second
)

// BenchmarkSplit measures the edge's CPU time per packet delivered to 150 viewers of a 4 Mbit/s stream (see
// rtspSource). It alternates with a baseline that only writes as many bytes to as many sockets, because machines are
// noisy, and reports medians. First, 300 viewers arrive 5 ms apart, to measure memory per viewer and time to first
// keyframe.
func BenchmarkSplit(b *testing.B) {
	source := startHelper(b, "source")
	addr := source.line(b)
	binary := harness.ReleaseBinary(b)
	for _, transport := range []string{"tcp", "udp"} {
		b.Run("transport="+transport, func(b *testing.B) { splitBy(b, binary, addr, transport) })
	}
}

func splitBy(b *testing.B, binary, source, transport string) {
	e := &splitEdge{binary: binary, transport: transport, admin: proxytest.ClosedAddr(b)}
	rtsp := proxytest.ClosedAddr(b)
	host, _, _ := net.SplitHostPort(rtsp) // viewers drop datagrams from any other address
	e.process = startMeasured(b, "weir", rtsp, exec.Command(binary, "-mode", "splitter", "-origin", "rtsp://"+source,
		"-rtsp", rtsp, "-http", "",
		"-admin", e.admin, "-splitter.udp", host+":0", "-log.level", "warn"))
	sinks := startHelper(b, "sinks")
	to := map[string]string{"tcp": sinks.line(b), "udp": sinks.line(b)}[transport]
	// warm-up: the first viewer allocates shared state, and a new stream buffers more at first
	var before, after int
	e.load(b, 5, splitSettling, func() { before = e.process.memoryKB(b, "VmRSS") })
	arrived := e.load(b, splitArrivals, splitSettling, func() { after = e.process.memoryKB(b, "VmRSS") })
	var baseline []float64
	for b.Loop() {
		for range splitRounds {
			e.round(b)
			baseline = append(baseline, baselineRound(b, transport, to))
		}
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	b.ReportMetric(harness.Median(e.process.costs), "µs/packet")
	b.ReportMetric(harness.Median(baseline), "bare-µs/packet")
	b.ReportMetric(harness.Median(e.process.costs)/harness.Median(baseline), "weir/bare")
	b.ReportMetric(float64(after-before)/splitArrivals, "KB/viewer")
	b.ReportMetric(arrived.FirstKeyFrame.P99, "ms-key-frame-p99")
}

// A splitEdge is the edge under measurement.
type splitEdge struct {
	process                  *measuredProcess
	binary, transport, admin string
}

// A loadReport is the JSON output of weir load.
type loadReport struct {
	Viewers, Alive       int
	Packets, Bytes, Lost int64
	FirstKeyFrame        struct{ P99 float64 } `json:"first_key_frame_ms"`
}

// load runs weir load, and calls halfway after three quarters of length.
func (e *splitEdge) load(b *testing.B, viewers int, length time.Duration, halfway func()) (seen loadReport) {
	cmd := exec.Command(e.binary, "load", "-url", "rtsp://"+e.process.addr+"/live", "-viewers", strconv.Itoa(viewers),
		"-every", "5ms", "-transport", e.transport, "-for", length.String(), "-json")
	cmd.Stderr = os.Stderr
	late := time.AfterFunc(length*3/4, halfway)
	defer late.Stop()
	out, err := cmd.Output()
	if err != nil {
		b.Fatalf("weir load: %v\n%s", err, out)
	}
	if err := json.Unmarshal(out, &seen); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	if seen.Alive != viewers || e.transport == "tcp" && seen.Lost > 0 {
		b.Fatalf("%d of %d viewers alive, %d packets lost: this machine is too slow", seen.Alive, viewers, seen.Lost)
	}
	return seen
}

// round starts the viewers and takes one measurement.
func (e *splitEdge) round(b *testing.B) {
	const warmUp = 4 * time.Second
	var cpu time.Duration
	var sent float64
	begun := make(chan struct{})
	go func() {
		defer close(begun)
		<-time.After(warmUp)
		before, bytes := cpuTime(b, e.process.pid), e.sent(b)
		<-time.After(splitDuration)
		cpu, sent = cpuTime(b, e.process.pid)-before, e.sent(b)-bytes
	}()
	seen := e.load(b, splitViewers, warmUp+splitDuration+2*time.Second, func() {})
	<-begun
	packets := sent / (float64(seen.Bytes) / float64(seen.Packets))
	cost := float64(cpu.Microseconds()) / packets
	b.Logf("weir: %.2f µs per packet, %.0f packets/s, %d lost, %.1f %% of a core", cost,
		packets/splitDuration.Seconds(), seen.Lost, 100*cpu.Seconds()/splitDuration.Seconds())
	e.process.costs = append(e.process.costs, cost)
}

// sent returns the media bytes that the edge has sent so far.
func (e *splitEdge) sent(b *testing.B) float64 {
	res, err := http.Get("http://" + e.admin + "/metrics")
	if err != nil {
		b.Error(err)
		return 0
	}
	defer res.Body.Close()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if v, ok := strings.CutPrefix(lines.Text(), "weir_splitter_sent_bytes_total "); ok {
			n, _ := strconv.ParseFloat(v, 64)
			return n
		}
	}
	b.Error("no weir_splitter_sent_bytes_total")
	return 0
}

// memoryKB returns a figure of the process's memory, such as VmRSS (proc(5)).
func (r *measuredProcess) memoryKB(b *testing.B, name string) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", r.pid))
	if err != nil {
		b.Error(err)
		return 0
	}
	_, rest, _ := strings.Cut(string(status), name+":")
	n, _ := strconv.Atoi(strings.Fields(rest)[0])
	return n
}

// baselineRound returns the baseline writer's CPU time per packet in µs.
func baselineRound(b *testing.B, transport, to string) float64 {
	h := startHelper(b, "bare", "BARE_TRANSPORT="+transport, "BARE_TO="+to)
	defer h.end(b)
	h.line(b)
	<-time.After(time.Second)
	before := cpuTime(b, h.pid)
	<-time.After(splitDuration)
	packets := splitDuration.Seconds() / baselineInterval.Seconds() * baselineBurst * splitViewers
	cost := float64((cpuTime(b, h.pid) - before).Microseconds()) / packets
	b.Logf("bare writer: %.2f µs per packet", cost)
	return cost
}
