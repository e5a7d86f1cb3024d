//go:build e2e

package bench

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/dtlssrtp"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/splitter/splittertest"
)

var whepHTTP = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// A delivery counts the authentic RTP packets that viewers have received, and the bytes of their payloads.
type delivery struct{ packets, bytes atomic.Int64 }

// playWHEP adds viewers of /live/cam, one after the other. They leave when the benchmark ends.
func playWHEP(b *testing.B, server *measuredProcess, viewers int, got *delivery) {
	for range viewers {
		c, err := rtcclient.Offer(b.Context(), rtcclient.Options{
			URL: "http://" + server.addr + "/live/cam/whep", HTTP: whepHTTP, Network: "udp",
			OnPacket: func(_, plain []byte) {
				if dtlssrtp.KindOf(plain) == dtlssrtp.RTP {
					got.packets.Add(1)
					got.bytes.Add(int64(len(rtp.Payload(plain))))
				}
			},
		})
		proxytest.Must(b, err)
		b.Cleanup(c.Close)
		proxytest.Must(b, c.Connect(b.Context()))
	}
}

func startWHEPEdge(b *testing.B, source string, flags ...string) *measuredProcess {
	addr := proxytest.ClosedAddr(b)
	return startAudience(b, "weir", addr, append(flags, "-http", addr, "-webrtc", "127.0.0.1:0",
		"-source", "/live/cam=rtsp://"+source+"/live#always")...).measuredProcess
}

// startWHEPPeer builds and runs the pion/webrtc server. It gets the video of the source in packets of the size that
// Weir sends, once feed is called.
func startWHEPPeer(b *testing.B, source string) (p *measuredProcess, feed func()) {
	binary := filepath.Join(b.TempDir(), "wheppeer")
	build := exec.Command("go", "build", "-o", binary, ".")
	build.Dir = "testdata/wheppeer"
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("go build: %v\n%s", err, out)
	}
	addr := proxytest.ClosedAddr(b)
	p = startMeasured(b, "pion", addr, exec.Command(binary, "-listen", addr, "-rtp", addr))
	return p, func() {
		out, err := net.Dial("udp", addr)
		proxytest.Must(b, err)
		packetizer, nal := splittertest.Packetizer{Type: 96, Most: 1188}, []byte{0x41}
		c, err := rtspclient.Open(b.Context(), rtspclient.Options{
			URL: "rtsp://" + source + "/live", Transport: "tcp", OnPacket: func(track int, pkt []byte) {
				if track != 0 {
					return
				}
				if nal = append(nal, rtp.Payload(pkt)[2:]...); rtp.Marker(pkt) {
					packetizer.WriteNAL(rtp.H264, nal, rtp.Timestamp(pkt), true, func(pkt []byte) { out.Write(pkt) })
					nal = nal[:1]
				}
			},
		})
		proxytest.Must(b, err)
		proxytest.Go(b, func(ctx context.Context) { c.Run(ctx); out.Close() })
	}
}

// BenchmarkWHEP measures the CPU time per delivered packet of a 4 Mbit/s stream, first with Weir and then with
// pion/webrtc, because both at once would overload two cores. The viewers, the video and the packet size are the same.
// A server that cannot keep up delivers less than 100% of the stream, so there is also a round with fewer viewers.
func BenchmarkWHEP(b *testing.B) {
	source := startHelper(b, "source").line(b)
	for _, viewers := range []int{splitViewers / 2, splitViewers} {
		var weir float64
		b.Run(fmt.Sprintf("viewers=%d/weir", viewers), func(b *testing.B) {
			var got delivery
			server := startWHEPEdge(b, source)
			playWHEP(b, server, viewers, &got)
			weir = measureWHEP(b, server, viewers, &got)
		})
		b.Run(fmt.Sprintf("viewers=%d/pion", viewers), func(b *testing.B) {
			var got delivery
			server, feed := startWHEPPeer(b, source)
			playWHEP(b, server, viewers, &got)
			feed()
			if pion := measureWHEP(b, server, viewers, &got); weir > 0 {
				b.ReportMetric(pion/weir, "pion/weir")
			}
		})
	}
}

// measureWHEP reports the medians of five GOPs, and returns the cost of a packet.
func measureWHEP(b *testing.B, server *measuredProcess, viewers int, got *delivery) (cost float64) {
	<-time.After(8 * time.Second) // the buffers for retransmissions fill, and the heap grows
	var shares []float64
	for b.Loop() {
		for range 5 {
			began, cpu, packets, bytes := time.Now(), cpuTime(b, server.pid), got.packets.Load(), got.bytes.Load()
			<-time.After(sourcePeriod)
			cpu, packets, bytes = cpuTime(b, server.pid)-cpu, got.packets.Load()-packets, got.bytes.Load()-bytes
			server.costs = append(server.costs, float64(cpu.Microseconds())/float64(packets))
			shares = append(shares, float64(bytes)/float64(viewers)/time.Since(began).Seconds()/sourceRate)
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(harness.Median(server.costs), "µs/packet")
	b.ReportMetric(100*harness.Median(shares), "%-delivered")
	return harness.Median(server.costs)
}

// BenchmarkWHEPMemory measures what 300 viewers add to an edge that has had one viewer for 15 s. They join as fast as
// one client can. It reports the growth of:
//
//   - resident: VmRSS, at its highest from 15 to 25 s after the last has joined. No collection is forced, so this
//     includes the collector's headroom.
//   - peak: VmRSS, at its highest before that. For 10 s after a burst of allocations, such as these handshakes, the
//     collector gets 20 MiB of headroom, however many viewers there are.
//   - live: the heap and the stacks, after a forced collection.
func BenchmarkWHEPMemory(b *testing.B) {
	var got delivery
	admin := proxytest.ClosedAddr(b)
	server := startWHEPEdge(b, startHelper(b, "source").line(b), "-admin", admin)
	residentKB := func(seconds int) (highest float64) {
		for range 10 * seconds {
			<-time.After(100 * time.Millisecond)
			highest = max(highest, float64(server.memoryKB(b, "VmRSS")))
		}
		return highest
	}
	liveKB := func() (sum float64) {
		for range 2 { // the second collection empties the pools
			res, err := whepHTTP.Get("http://" + admin + "/debug/pprof/heap?gc=1")
			proxytest.Must(b, err)
			res.Body.Close()
		}
		for _, name := range []string{"go_memstats_heap_alloc_bytes", "go_memstats_stack_inuse_bytes"} {
			bytes, err := harness.Metric(admin, name)
			proxytest.Must(b, err)
			sum += bytes / 1024
		}
		return sum
	}
	playWHEP(b, server, 1, &got)
	<-time.After(10 * time.Second) // a new stream's buffers grow at first
	liveBefore, residentBefore := liveKB(), residentKB(5)
	for b.Loop() {
		playWHEP(b, server, splitArrivals, &got)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric((residentKB(15)-residentBefore)/splitArrivals, "KB-peak/viewer")
	b.ReportMetric((residentKB(10)-residentBefore)/splitArrivals, "KB-resident/viewer")
	b.ReportMetric((liveKB()-liveBefore)/splitArrivals, "KB-live/viewer")
}
