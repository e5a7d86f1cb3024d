//go:build e2e

package bench

import (
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// BenchmarkRecording compares the CPU time for recording 100 streams of 2 Mbit/s with that for serving each to one HLS
// viewer. It measures the recorder's memory twice, both times with a full live window, while its files grow by 300 MB.
func BenchmarkRecording(b *testing.B) {
	clip, binary := liveClip(b), newBinary(b)
	measure := func(row liveRow, flags ...string) figures {
		got, err := row.measure(b, "weir", liveWeir(binary, flags...)(b, row), clip)
		proxytest.Must(b, err)
		return got
	}
	record := func(warmUp time.Duration) figures {
		return measure(liveRow{streams: 100, warmUp: warmUp}, "-timeshift", "/live/=1h", "-timeshift.dir", b.TempDir())
	}
	for b.Loop() {
		watched := measure(liveRow{"hls", 100, 100, "hls", 6 * time.Second, 7 * time.Second})
		early, late := record(20*time.Second), record(32*time.Second)
		b.ReportMetric((early["s/GB"]+late["s/GB"])/2/watched["s/GB"], "ratio")
		b.ReportMetric(watched["s/GB"], "hls-s/GB")
		b.ReportMetric(early["MB"], "early-MB")
		b.ReportMetric(late["MB"], "late-MB")
	}
	b.ReportMetric(0, "ns/op")
}
