//go:build e2e

package bench

import (
	"os/exec"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// BenchmarkPastViewers compares the CPU time for 150 HLS viewers that are 10 s behind with that for as many live ones
// without low latency. Both edges record. It also reports how often the media of the past is read from the disk.
func BenchmarkPastViewers(b *testing.B) {
	const viewers = 150
	binary, source := harness.ReleaseBinary(b), startHelper(b, "source").line(b)
	start := func(name, playlist string) (s *liveServer, admin string) {
		web, admin := proxytest.ClosedAddr(b), proxytest.ClosedAddr(b)
		weir := startMeasured(b, name, web, exec.Command(binary, "-source", "/tv=rtsp://"+source+"/tv", "-rtsp", "",
			"-http", web, "-admin", admin, "-splitter.udp", "", "-timeshift", "/tv=1h",
			"-timeshift.dir", b.TempDir(), "-log.level", "warn"))
		return &liveServer{weir, "http://" + web + "/tv/" + playlist}, admin
	}
	past, admin := start("past", "timeshift_rel-10.m3u8")
	live, _ := start("live", "plain.m3u8")
	proxy.Sleep(b.Context(), 11*time.Second)
	compare(b, binary, viewers, past, live)

	read, err := harness.Metric(admin, "weir_timeshift_read_bytes_total")
	proxytest.Must(b, err)
	sent, err := harness.Metric(admin, `weir_splitter_stream_sent_bytes_total{stream="/tv"}`)
	proxytest.Must(b, err)
	b.ReportMetric(read/(sent/viewers), "reads/segment")
}
