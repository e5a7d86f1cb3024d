//go:build e2e

package multicast

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// BenchmarkMulticastFirstFrame measures GStreamer's time from PLAY to the first frame when it joins a running multicast
// with a keyframe every 4 s.
func BenchmarkMulticastFirstFrame(b *testing.B) {
	harness.NeedGStreamer(b)
	l := harness.NewLAN(b, "sender", "edge", "first", "late")
	l.EnableMulticast()
	edge, sdp := l.Hosts["edge"], filepath.Join(b.TempDir(), "one.sdp")
	l.Hosts["sender"].Start("ffmpeg", "-loglevel", "error", "-re", "-f", "lavfi", "-i", "testsrc=size=320x240:rate=25",
		"-c:v", "libx264", "-preset", "ultrafast",
		"-tune", "zerolatency", "-g", "100", "-sc_threshold", "0", "-f", "rtp", "-sdp_file", sdp,
		"rtp://239.30.2.1:5004?pkt_size=1316")
	proxytest.WaitFor(b, "the stream is described", func() bool { _, err := os.Stat(sdp); return err == nil })
	edge.StartEdge(nil, "-source", "/tv/one="+sdp, "-splitter.multicast", "239.20.0.0/16")
	proxytest.WaitFor(b, "the edge is up", func() bool { return edge.NodeStates() != "" })
	if v, _ := joinMulticast(l.Hosts["first"], edge, "/tv/one"); !v.receive() {
		b.Fatal("no packet received")
	}
	var all []float64
	for b.Loop() {
		for range 20 {
			out, err := exec.Command("ip", "netns", "exec", l.Hosts["late"].Namespace, harness.Python,
				harness.Script("gstfirst.py"), "rtsp://"+edge.Addr+":8554/tv/one").Output()
			ms := 0.0
			if _, serr := fmt.Sscan(string(out), &ms); err != nil || serr != nil {
				b.Fatalf("GStreamer: %v, %s", err, out)
			}
			all = append(all, ms)
			<-time.After(700 * time.Millisecond) // so that the next viewer joins at another point in the GOP
		}
	}
	slices.Sort(all)
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	b.ReportMetric(all[len(all)/2], "ms-median")
	b.ReportMetric(all[len(all)*9/10], "ms-p90")
}

// BenchmarkMulticastViewers counts the edge's send calls and bytes in 10 s, with 1 and with 100 viewers of one
// multicast group.
func BenchmarkMulticastViewers(b *testing.B) {
	proxytest.Need(b, "strace", "strace")
	l := harness.NewLAN(b, "origin", "edge", "first", "second")
	l.EnableMulticast()
	edge := l.Hosts["edge"]
	l.Hosts["origin"].StartOrigin()
	weir := edge.StartEdge(nil, "-origin", "rtsp://"+l.Hosts["origin"].Addr, "-splitter.multicast", "239.20.0.0/16")
	proxytest.WaitFor(b, "the edge is up", func() bool { return edge.NodeStates() != "" })
	viewers := 0
	measure := func(many int) {
		for ; viewers < many; viewers++ {
			at := l.Hosts[[]string{"first", "second"}[viewers%2]]
			if v, _ := joinMulticast(at, edge, "/live/clock"); !v.receive() {
				b.Fatal("no packet received")
			}
		}
		before := edge.SentBytes()
		output, err := exec.Command("timeout", "-s", "INT", "10", "strace", "-f", "-c", "-U", "calls,name", "-e",
			"trace=sendto,sendmsg,sendmmsg", "-p", strconv.Itoa(weir.Cmd.Process.Pid)).CombinedOutput()
		sent := edge.SentBytes() - before
		total := regexp.MustCompile(`(\d+) total`).FindSubmatch(output)
		if total == nil {
			b.Fatalf("strace: %v, %s", err, output)
		}
		calls, _ := strconv.Atoi(string(total[1]))
		b.ReportMetric(float64(calls), fmt.Sprint("calls-for-", many))
		b.ReportMetric(float64(sent)/1000, fmt.Sprint("kB-for-", many))
	}
	for b.Loop() {
		measure(1)
		measure(100)
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
}
