package bench

import (
	"context"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/cmd/weir/internal/rtcclient"
	"weir/proxy/dtlssrtp"
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
	"weir/splitter/frames"
)

var whepHTTP = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// playWHEP adds viewers of /live/cam, which count their RTP packets, and leave when the benchmark ends.
func playWHEP(b *testing.B, server *measuredProcess, viewers int, packets *atomic.Int64) {
	for range viewers {
		c, err := rtcclient.Offer(b.Context(), rtcclient.Options{
			URL: "http://" + server.addr + "/live/cam/whep", HTTP: whepHTTP, Network: "udp",
			OnPacket: func(_, plain []byte) {
				if dtlssrtp.KindOf(plain) == dtlssrtp.RTP {
					packets.Add(1)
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
		packetizer, nal := frames.Packetizer{Type: 96, Most: 1188}, []byte{0x41}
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

// BenchmarkWHEP measures the CPU time per delivered packet for 150 viewers of 4 Mbit/s, first with Weir and then with
// pion/webrtc. Both at once would overload two cores.
func BenchmarkWHEP(b *testing.B) {
	source := startHelper(b, "source").line(b)
	measure := func(b *testing.B, server *measuredProcess, packets *atomic.Int64) {
		<-time.After(3 * time.Second)
		var rates []float64
		for b.Loop() {
			for range splitRounds {
				cpu, before := cpuTime(b, server.pid), packets.Load()
				<-time.After(splitDuration / 2)
				n := float64(packets.Load() - before)
				server.costs = append(server.costs, float64((cpuTime(b, server.pid)-cpu).Microseconds())/n)
				rates = append(rates, n/(splitDuration/2).Seconds()/splitViewers)
			}
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(harness.Median(server.costs), "µs/packet")
		b.ReportMetric(harness.Median(rates), "packets/s/viewer")
	}
	b.Run("weir", func(b *testing.B) {
		var packets atomic.Int64
		server := startWHEPEdge(b, source)
		playWHEP(b, server, splitViewers, &packets)
		measure(b, server, &packets)
	})
	b.Run("pion", func(b *testing.B) {
		var packets atomic.Int64
		server, feed := startWHEPPeer(b, source)
		playWHEP(b, server, splitViewers, &packets)
		feed()
		measure(b, server, &packets)
	})
}

// BenchmarkWHEPMemory measures what 300 more viewers add to the edge's heap and stacks after a garbage collection, and
// to its resident memory.
func BenchmarkWHEPMemory(b *testing.B) {
	var packets atomic.Int64
	admin := proxytest.ClosedAddr(b)
	server := startWHEPEdge(b, startHelper(b, "source").line(b), "-admin", admin)
	usage := func(wait time.Duration) (live, resident float64) {
		<-time.After(wait)
		for range 2 { // the second collection empties the pools
			res, err := whepHTTP.Get("http://" + admin + "/debug/pprof/heap?gc=1")
			proxytest.Must(b, err)
			res.Body.Close()
		}
		for _, name := range []string{"go_memstats_heap_alloc_bytes", "go_memstats_stack_inuse_bytes"} {
			bytes, err := harness.Metric(admin, name)
			proxytest.Must(b, err)
			live += bytes
		}
		return live, float64(harness.RSS(b, server.pid))
	}
	playWHEP(b, server, 1, &packets)
	liveBefore, residentBefore := usage(10 * time.Second) // a new stream's buffers grow at first
	for b.Loop() {
		playWHEP(b, server, splitArrivals, &packets)
	}
	live, resident := usage(4 * time.Second)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric((live-liveBefore)/1024/splitArrivals, "KB-live/viewer")
	b.ReportMetric((resident-residentBefore)/1024/splitArrivals, "KB-resident/viewer")
}
