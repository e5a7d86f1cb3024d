//go:build e2e

package bench

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// BenchmarkProgressiveTS measures the edge's CPU time per MB for 150 viewers of an 8 Mbit/s MPEG-TS over HTTP. It
// alternates with a baseline that only writes as many bytes to as many sockets.
func BenchmarkProgressiveTS(b *testing.B) {
	source := startHelper(b, "source", "SOURCE_MBITS=8")
	e := &splitEdge{binary: harness.ReleaseBinary(b), admin: proxytest.ClosedAddr(b)}
	web := proxytest.ClosedAddr(b)
	e.process = startMeasured(b, "weir", web,
		exec.Command(e.binary, "-mode", "splitter", "-origin", "rtsp://"+source.line(b), "-rtsp", "", "-http", web,
			"-admin", e.admin, "-splitter.udp", "", "-log.level", "warn"))
	startHelper(b, "watchers", "WATCHED=http://"+web+"/live.ts").line(b)
	sinks := startHelper(b, "sinks")
	to := sinks.line(b)
	var edge, baseline []float64
	for b.Loop() {
		for range splitRounds {
			edge = append(edge, e.transportRound(b))
			baseline = append(baseline, baselineTSRound(b, to))
		}
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	b.ReportMetric(harness.Median(edge), "µs/MB")
	b.ReportMetric(harness.Median(baseline), "bare-µs/MB")
	b.ReportMetric(harness.Median(edge)/harness.Median(baseline), "weir/bare")
}

func (e *splitEdge) transportRound(b *testing.B) float64 {
	before, sent := cpuTime(b, e.process.pid), e.sent(b)
	<-time.After(splitDuration)
	cpu, mb := cpuTime(b, e.process.pid)-before, (e.sent(b)-sent)/1e6
	rate := mb * 8 / splitDuration.Seconds() / splitViewers
	b.Logf("weir: %.0f µs per MB, %.1f Mbit/s for each viewer, %.1f %% of a core", float64(cpu.Microseconds())/mb,
		rate, 100*cpu.Seconds()/splitDuration.Seconds())
	if rate < 7.5 {
		b.Fatalf("%.1f Mbit/s for each viewer, want 8: this machine is too slow", rate)
	}
	return float64(cpu.Microseconds()) / mb
}

func baselineTSRound(b *testing.B, to string) float64 {
	h := startHelper(b, "bare", "BARE_TRANSPORT=tcp", "BARE_TO="+to, "BARE_TIMES=2")
	defer h.end(b)
	h.line(b)
	<-time.After(time.Second)
	before := cpuTime(b, h.pid)
	<-time.After(splitDuration)
	mb := splitDuration.Seconds() / baselineInterval.Seconds() * 2 * baselineBurst * baselinePacket * splitViewers / 1e6
	cost := float64((cpuTime(b, h.pid) - before).Microseconds()) / mb
	b.Logf("bare writer: %.0f µs per MB", cost)
	return cost
}

// httpViewersMain reads url with many viewers, and returns when stdin is closed.
func httpViewersMain(url string, viewers int, stdin io.Reader, stdout io.Writer) error {
	for range viewers {
		res, err := http.Get(url) //nolint:noctx // ends with the process
		if err != nil {
			return err
		}
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("GET %s: %s", url, res.Status)
		}
		go io.Copy(onlyWriter{io.Discard}, res.Body) //nolint:errcheck // runs until the process exits
	}
	fmt.Fprintln(stdout, "watching")
	_, err := io.Copy(io.Discard, stdin)
	return err
}
