//go:build e2e

package bench

import (
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// An audience reads a stream from a measured server on many connections, and counts the bytes.
type audience struct {
	*measuredProcess
	bytes atomic.Int64
}

func (a *audience) Write(b []byte) (int, error) { a.bytes.Add(int64(len(b))); return len(b), nil }

// read reads from r until the benchmark ends.
func (a *audience) read(b *testing.B, r io.ReadCloser) {
	b.Cleanup(func() { r.Close() })
	go io.CopyBuffer(a, struct{ io.Reader }{r}, make([]byte, 128<<10)) //nolint:errcheck // a low rate shows a failure
}

// playRTMP adds a viewer of /live/cam. If awaitsKeyframe is set, it returns the time from play to the first keyframe.
func (a *audience) playRTMP(b *testing.B, awaitsKeyframe bool) time.Duration {
	c, began := harness.DialRTMP(b, a.addr, "play", "cam"), time.Now()
	for awaitsKeyframe && !c.Frame(b).IsKeyFrame {
	}
	a.read(b, c.Conn)
	return time.Since(began)
}

func (a *audience) playHTTP(b *testing.B, path string) {
	res, err := http.Get("http://" + a.addr + path) //nolint:noctx,bodyclose // read closes it
	proxytest.Must(b, err)
	a.read(b, res.Body)
}

// sample returns a function that returns the server's CPU time per MB, and the Mbit/s of each viewer, since this call.
func (a *audience) sample(b *testing.B, viewers int) func() (cost, rate float64) {
	cpu, bytes, began := cpuTime(b, a.pid), a.bytes.Load(), time.Now()
	return func() (cost, rate float64) {
		mb, spent := float64(a.bytes.Load()-bytes)/1e6, cpuTime(b, a.pid)-cpu
		return float64(spent.Microseconds()) / mb, 8 * mb / time.Since(began).Seconds() / float64(viewers)
	}
}

// startAudience runs an edge whose viewers connect to addr.
func startAudience(b *testing.B, name, addr string, flags ...string) *audience {
	cmd := exec.Command(harness.ReleaseBinary(b), append([]string{
		"-mode", "splitter", "-rtsp", "", "-http", "127.0.0.1:0", "-splitter.udp", "", "-admin", "127.0.0.1:0",
		"-log.level", "error", "-admission.shed-cpu", "0",
	}, flags...)...)
	return &audience{measuredProcess: startMeasured(b, name, addr, cmd)}
}

// startPuller runs an edge that pulls /live/cam from an rtspSource, and serves it over RTMP.
func startPuller(b *testing.B, source string, flags ...string) *audience {
	addr := proxytest.ClosedAddr(b)
	return startAudience(b, "weir", addr,
		append(flags, "-rtmp", addr, "-source", "/live/cam=rtsp://"+source+"/live#always")...)
}

// BenchmarkRTMP measures the CPU time per MB for 150 viewers of 4 Mbit/s, on five servers at once: Weir with RTMP, with
// HTTP-FLV and with MPEG-TS over HTTP, and nginx-rtmp with its default chunk size and with Weir's. Another process
// pushes the same stream to all of them.
func BenchmarkRTMP(b *testing.B) {
	var pushes []string
	pushTo := func() string {
		addr := proxytest.ClosedAddr(b)
		pushes = append(pushes, "-push", "/live/cam=rtmp://"+addr+"/live/cam")
		return addr
	}
	nginx := func(name string, chunkSize int) *audience {
		addr := pushTo()
		return &audience{measuredProcess: startMeasured(b, name, addr, harness.NginxRTMP(b, addr, chunkSize))}
	}
	weir := func(name, addr, input string) *audience {
		return startAudience(b, name, addr, "-publish", "/live/", "-rtmp", input, "-http", addr)
	}
	addr := pushTo()
	rtmp := startAudience(b, "rtmp", addr, "-publish", "/live/", "-rtmp", addr)
	flv, ts := weir("flv", proxytest.ClosedAddr(b), pushTo()), weir("ts", proxytest.ClosedAddr(b), pushTo())
	plain, tuned := nginx("nginx", 4096), nginx("nginx60k", 60000)
	startPuller(b, startHelper(b, "source").line(b), pushes...)
	<-time.After(3 * time.Second) // for the pushes to start
	for range splitViewers {
		rtmp.playRTMP(b, false)
		flv.playHTTP(b, "/live/cam.flv")
		ts.playHTTP(b, "/live/cam.ts")
		plain.playRTMP(b, false)
		tuned.playRTMP(b, false)
	}
	<-time.After(4 * time.Second)
	all := []*audience{rtmp, flv, ts, plain, tuned}
	for b.Loop() {
		for range splitRounds {
			var ends []func() (cost, rate float64)
			for _, a := range all {
				ends = append(ends, a.sample(b, splitViewers))
			}
			<-time.After(splitDuration)
			for i, a := range all {
				cost, rate := ends[i]()
				b.Logf("%s: %.0f µs per MB, %.2f Mbit/s for each viewer", a.name, cost, rate)
				if a.costs = append(a.costs, cost); rate < 3.4 {
					b.Fatalf("%s: %.1f Mbit/s for each viewer, want 4: this machine is too slow", a.name, rate)
				}
			}
		}
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	for _, a := range all {
		b.ReportMetric(harness.Median(a.costs), a.name+"-µs/MB")
	}
}

// BenchmarkRTMPArrivals measures memory per viewer and the time from play to the first keyframe, for 300 viewers that
// arrive 7 ms apart.
func BenchmarkRTMPArrivals(b *testing.B) {
	a := startPuller(b, startHelper(b, "source").line(b))
	a.playRTMP(b, true)
	<-time.After(12 * time.Second) // a new stream's buffers grow at first
	before := harness.RSS(b, a.pid)
	var waits []float64
	for b.Loop() {
		for range splitArrivals {
			waits = append(waits, a.playRTMP(b, true).Seconds()*1000)
			<-time.After(7 * time.Millisecond)
		}
	}
	<-time.After(4 * time.Second)
	slices.Sort(waits)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(harness.RSS(b, a.pid)-before)/1024/float64(len(waits)), "KB/viewer")
	b.ReportMetric(harness.Median(waits), "ms-keyframe-p50")
	b.ReportMetric(waits[len(waits)*99/100], "ms-keyframe-p99")
}

// BenchmarkRTMPBadClients opens 1,000 connections of each kind beside 20 viewers. It reports when the last was closed,
// the edge's growth in memory, and the viewers' bitrate.
func BenchmarkRTMPBadClients(b *testing.B) {
	const clients, viewers = 1000, 20
	source := startHelper(b, "source").line(b)
	hello := append([]byte{3}, make([]byte, 2*1536)...)
	for name, sent := range map[string][]byte{
		"handshake": hello[:1000],
		"oversized": slices.Concat(hello, []byte("\x03\x00\x00\x00\xa0\x00\x00\x14\x00\x00\x00\x00"),
			make([]byte, 4096)),
		// The most that a client can make the edge hold: all but the end of a 16 KiB command, in one chunk.
		"unfinished": slices.Concat(hello, []byte("\x02\x00\x00\x00\x00\x00\x04\x01\x00\x00\x00\x00\x00\x01\x00\x00"),
			[]byte("\x03\x00\x00\x00\x00\x40\x00\x14\x00\x00\x00\x00"), make([]byte, 16<<10-1)),
	} {
		b.Run(name, func(b *testing.B) {
			a := startPuller(b, source)
			for range viewers {
				a.playRTMP(b, true)
			}
			<-time.After(time.Second)
			before, end := harness.RSS(b, a.pid), a.sample(b, viewers)
			lasted, grown := make([]time.Duration, clients), int64(0)
			var wg sync.WaitGroup
			for b.Loop() {
				for i := range clients {
					c, err := net.Dial("tcp", a.addr)
					proxytest.Must(b, err)
					wg.Go(func() {
						defer c.Close()
						began := time.Now()
						c.Write(sent)          //nolint:errcheck // the edge may have closed it
						io.Copy(io.Discard, c) //nolint:errcheck // until it has
						lasted[i] = time.Since(began)
					})
				}
				<-time.After(4 * time.Second)
				grown = harness.RSS(b, a.pid) - before
				wg.Wait()
			}
			_, rate := end()
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(slices.Max(lasted).Seconds(), "s-until-closed")
			b.ReportMetric(float64(grown)/(1<<20), "MB")
			b.ReportMetric(rate, "Mbit/s/viewer")
		})
	}
}
