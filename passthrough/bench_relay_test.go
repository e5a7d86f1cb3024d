//go:build linux

package passthrough

import (
	"io"
	"net"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"weir/proxy/sys/udp"
)

// BenchmarkRelayMedia measures forwarded packets per CPU second, and checks that forwarding does not allocate. The
// viewers run in this process; "direct" measures their cost alone. The cost of sending the packets is excluded.
func BenchmarkRelayMedia(b *testing.B) {
	b.Run("direct", func(b *testing.B) {
		benchMedia(b, func() (net.Conn, io.Reader) {
			near, addrs := tcpPair(b)
			return addrs, near
		})
	})
	for _, interval := range []time.Duration{0, 40 * time.Millisecond} {
		o := testOptions
		o.FlushInterval, o.WriteTimeout = interval, time.Minute
		run := func(b *testing.B, transport func() (io.Reader, string)) {
			f := newScriptedOrigin(b)
			e := newEdge(b, o, f.url())
			benchMedia(b, func() (net.Conn, io.Reader) {
				media, offer := transport()
				p, l := playOneTrack(e, f, "/cam", offer)
				if media == nil {
					media = p.Conn
				}
				p.Conn.SetDeadline(time.Time{}) //nolint:errcheck // the read reports the error
				l.c.SetDeadline(time.Time{})    //nolint:errcheck // the write reports the error
				return l.c, media
			})
		}
		b.Run("tcp/beat="+interval.String(), func(b *testing.B) {
			run(b, func() (io.Reader, string) { return nil, overTCP })
		})
		b.Run("udp/beat="+interval.String(), func(b *testing.B) {
			run(b, func() (io.Reader, string) {
				pair, offer := udpPair(b, "127.0.0.1")
				return datagrams(pair), offer
			})
		})
	}
}

func datagrams(pair *udp.Pair) io.Reader {
	pair.RTP.SetDeadline(time.Time{}) //nolint:errcheck // the read reports the error
	return pair.RTP
}

const (
	benchSessions = 40
	benchPackets  = 8 // packets per video frame
)

// benchMedia sends one video frame on each connection every 40 ms, with one write per packet as real origins do.
func benchMedia(b *testing.B, open func() (origin net.Conn, viewer io.Reader)) {
	var origins []net.Conn
	var viewers sync.WaitGroup
	b.Cleanup(viewers.Wait) // runs last, after the connections are closed
	for range benchSessions {
		origin, viewer := open()
		origins = append(origins, origin)
		viewers.Go(func() {
			io.CopyBuffer(io.Discard, struct{ io.Reader }{viewer},
				make([]byte, 128<<10))
		}) //nolint:errcheck // runs until the connection is closed
	}
	packet := interleavedFrame(0, make([]byte, 1200))
	picture := time.NewTicker(40 * time.Millisecond)
	defer picture.Stop()
	runtime.LockOSThread() // this thread plays the origins, and selfCPU excludes it
	defer runtime.UnlockOSThread()
	began, allocated := selfCPU(), mallocs()
	b.ReportAllocs()
	packets := 0
	for b.Loop() {
		<-picture.C
		for range benchPackets {
			for _, c := range origins {
				if _, err := c.Write(packet); err != nil {
					b.Fatal(err)
				}
				packets++
			}
		}
	}
	b.ReportMetric(float64(packets)/(selfCPU()-began).Seconds(), "packets/cpu-s")
	perPacket := float64(mallocs()-allocated) / float64(packets)
	b.ReportMetric(perPacket, "allocs/packet")
	if packets > 10_000 && perPacket > 0.1 {
		b.Errorf("%.2f allocations for each packet, want none", perPacket)
	}
	for _, c := range origins {
		c.Close()
	}
}

// selfCPU returns the CPU time of this process, excluding the calling thread.
func selfCPU() time.Duration {
	const thread = 1 // RUSAGE_THREAD, which package syscall does not define
	var all, own syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &all) //nolint:errcheck // cannot fail with these arguments
	syscall.Getrusage(thread, &own)              //nolint:errcheck // cannot fail with these arguments
	return time.Duration(all.Utime.Nano() + all.Stime.Nano() - own.Utime.Nano() - own.Stime.Nano())
}

func mallocs() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.Mallocs
}
