//go:build linux

package rtsp

import (
	"fmt"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media/flow"
)

// A discardPoller reads and discards the data of many sockets on one goroutine.
type discardPoller struct {
	epoll int
	conns []net.Conn // to keep them open
	bytes atomic.Int64
	stop  atomic.Bool
	wg    sync.WaitGroup
}

func newDiscardPoller(b testing.TB) *discardPoller {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		b.Fatal(err)
	}
	d := &discardPoller{epoll: fd}
	d.wg.Go(d.run)
	b.Cleanup(func() {
		d.stop.Store(true)
		d.wg.Wait()
		unix.Close(fd)
		for _, c := range d.conns {
			c.Close()
		}
	})
	return d
}

func (d *discardPoller) add(b testing.TB, c *net.TCPConn) {
	raw, err := c.SyscallConn()
	if err != nil {
		b.Fatal(err)
	}
	d.conns = append(d.conns, c)
	raw.Control(func(fd uintptr) { //nolint:errcheck // err is checked below
		err = unix.EpollCtl(d.epoll, unix.EPOLL_CTL_ADD, int(fd), &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)})
	})
	if err != nil {
		b.Fatal(err)
	}
}

func (d *discardPoller) run() {
	events, buf := make([]unix.EpollEvent, 256), make([]byte, 256<<10)
	for !d.stop.Load() {
		n, _ := unix.EpollWait(d.epoll, events, 20)
		for i := range max(n, 0) {
			if got, _ := unix.Read(int(events[i].Fd), buf); got > 0 {
				d.bytes.Add(int64(got))
			}
		}
	}
}

// wait returns once the total of bytes read has reached the given number.
func (d *discardPoller) wait(b testing.TB, bytes int64) {
	for deadline := time.Now().Add(proxytest.Timeout); d.bytes.Load() < bytes; runtime.Gosched() {
		if time.Now().After(deadline) {
			b.Fatalf("%d of %d bytes arrived", d.bytes.Load(), bytes)
		}
	}
}

// threadCPUTime returns the CPU time of the calling thread.
func threadCPUTime(b *testing.B) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &ts); err != nil {
		b.Fatal(err)
	}
	return time.Duration(ts.Nano())
}

// newTCPViewers returns playing TCP viewers on the given interleaved channels. No workers run, so the caller flushes
// them.
func newTCPViewers(
	b testing.TB, viewers int, channels []int,
) (cam *proxytest.Camera, all []flow.Receiver, d *discardPoller) {
	s := startTestServer(b, testOptions{NoWorkers: true})
	f, cam := openCameraFeed(b, s, time.Now())
	d = newDiscardPoller(b)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	cam.SendFrame(true, 1, time.Now()) // viewers need a keyframe to start
	for range viewers {
		far, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			b.Fatal(err)
		}
		d.add(b, far.(*net.TCPConn))
		near, err := l.Accept()
		if err != nil {
			b.Fatal(err)
		}
		v := &proxy.Viewer{Path: "/cam"}
		c := newConnWriter(s, proxy.NewRTSPConn(near, &wire.Request{}, v, near.(*net.TCPConn), nil))
		b.Cleanup(func() { c.Close(); c.work.Wait() })
		ticket, _ := proxy.Open.Admit(b.Context(), v)
		sess := newLiveSession(f, c, nil, ticket)
		for i, ch := range channels {
			sess.setUp(i, ch)
		}
		o := f.Flow.FindStart(flow.StartBurst, time.Now())
		c.startPlay([]byte("RTSP/1.0 200 OK\r\n\r\n"), sess, o)
		all = append(all, c)
	}
	d.wait(b, int64(viewers)*(19+interleaveHeaderLen+1012))
	return cam, all, d
}

// interleaveHeaderLen is the size of the header before each packet over TCP (RFC 2326 §10.12).
const interleaveHeaderLen = 4

// BenchmarkFanout measures the cost per packet and viewer. Each round sends a video frame of 16 packets and two audio
// packets, as a 4 Mbit/s stream does 25 times a second. The CPU time is that of the writing thread, including loopback
// delivery to the viewers' sockets.
func BenchmarkFanout(b *testing.B) {
	f := func(transport string, viewers int, channels []int) {
		b.Run(fmt.Sprintf("transport=%s/viewers=%d", transport, viewers), func(b *testing.B) {
			cam, all, d := newTCPViewers(b, viewers, channels)
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			const packets = 18
			var wall, used time.Duration
			rounds := 0
			b.ReportAllocs()
			for b.Loop() {
				want := d.bytes.Load() + int64(viewers)*(16*(1012+interleaveHeaderLen)+2*(16+interleaveHeaderLen))
				cam.SendAudio(time.Now())
				cam.SendAudio(time.Now())
				cam.SendFrame(rounds%50 == 0, 16, time.Now())
				start, before := time.Now(), threadCPUTime(b)
				for _, r := range all {
					r.Flush(nil)
				}
				wall += time.Since(start)
				used += threadCPUTime(b) - before
				rounds++
				d.wait(b, want)
			}
			each := float64(rounds) * packets * float64(viewers)
			b.ReportMetric(float64(used)/each, "cpu-ns/packet/viewer")
			b.ReportMetric(float64(wall)/each, "ns/packet/viewer")
		})
	}
	for _, viewers := range []int{10, 100, 1000} {
		f("tcp", viewers, []int{0, 2})
	}
	f("tcp-mapped", 100, []int{2, 0})
}

// The fan-out allocates nothing for a viewer: a frame costs 50 viewers no more allocations than one.
func TestFanoutAllocations(t *testing.T) {
	allocations := func(viewers int) float64 {
		cam, all, d := newTCPViewers(t, viewers, []int{0, 2})
		return testing.AllocsPerRun(100, func() {
			want := d.bytes.Load() + int64(viewers)*4*(1012+interleaveHeaderLen)
			cam.SendFrame(false, 4, time.Now())
			for _, r := range all {
				r.Flush(nil)
			}
			d.wait(t, want)
		})
	}
	if one, many := allocations(1), allocations(50); many > one+1 {
		t.Errorf("%v allocations per frame for 50 viewers, %v for one", many, one)
	}
}
