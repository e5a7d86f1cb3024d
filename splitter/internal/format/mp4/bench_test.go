//go:build e2e

package mp4

import (
	"testing"

	"weir/proxy/proxytest/cliptest"
)

// BenchmarkPackage measures packaging two seconds of 25 fps video with audio. The cost is independent of the number of
// viewers.
func BenchmarkPackage(b *testing.B) {
	c := cliptest.Encode(b, h264SDP+aacSDP, "-c:v", "libx264", "-bf", "0", "-g", "50", "-b:v", "4M", "-minrate", "4M",
		"-maxrate", "4M", "-bufsize", "4M", "-x264-params", "nal-hrd=cbr", "-c:a", "aac")
	size := 0
	for _, p := range c.Packets {
		size += len(p.Raw)
	}
	b.SetBytes(int64(size))
	b.ReportAllocs()
	for b.Loop() {
		c.Next = 0
		p, err := newFed(c, c.Media)
		if err != nil {
			b.Fatal(err)
		}
		for p.Work(1 << 20) {
		}
	}
}
