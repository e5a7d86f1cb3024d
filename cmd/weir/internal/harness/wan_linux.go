package harness

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/proxytest"
)

// FarAddr is the address of the host beyond a WAN.
const FarAddr, nearAddr = "10.79.0.2", "10.79.0.1"

// A LinkShape describes each direction of a WAN.
type LinkShape struct {
	RTT   time.Duration
	Rate  float64       // bits per second
	Queue time.Duration // packets that would wait longer are dropped
}

// A WAN is an emulated link between two hosts. It carries IP packets between TUN devices, so the kernel's TCP applies.
// Unlike netem, it needs no optional kernel module.
type WAN struct {
	LinkShape
	Near, Far *Host
	Received  atomic.Int64 // bytes of IP packets that have reached Near
}

// NewWAN creates the hosts and the link, for the duration of the test. It needs root.
func NewWAN(t testing.TB, shape LinkShape) *WAN {
	hosts := NewLAN(t, "near", "far").Hosts
	w := &WAN{LinkShape: shape, Near: hosts["near"], Far: hosts["far"]}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	near, far := w.Near.openTUN(nearAddr, FarAddr), w.Far.openTUN(FarAddr, nearAddr)
	down, up := make(chan packet, 1<<15), make(chan packet, 1<<15)
	wg.Go(func() { w.schedule(far, down) })
	wg.Go(func() { w.schedule(near, up) })
	wg.Go(func() { deliver(down, near, &w.Received) })
	wg.Go(func() { deliver(up, far, new(atomic.Int64)) })
	return w
}

func (h *Host) openTUN(addr, peer string) *os.File {
	t := h.LAN.T
	request, err := unix.NewIfreq("wan")
	proxytest.Must(t, err)
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	var fd int
	h.Run(func() { fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0) })
	proxytest.Must(t, err)
	proxytest.Must(t, unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
	device := os.NewFile(uintptr(fd), "wan")
	t.Cleanup(func() { device.Close() })
	h.LAN.Batch(h.Namespace, fmt.Sprintf(
		"link set wan txqueuelen 10000 up\naddr add %s/32 dev wan\nroute add %s dev wan congctl cubic\n", addr, peer))
	return device
}

type packet struct {
	data []byte
	due  time.Time
}

// schedule reads packets until the device is closed, and passes on those that fit into the queue.
func (s LinkShape) schedule(from *os.File, wire chan<- packet) {
	defer close(wire)
	idleAt, buf := time.Now(), make([]byte, 2048)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		now := time.Now()
		if queued := max(idleAt.Sub(now), 0); queued <= s.Queue {
			idleAt = now.Add(queued + time.Duration(8*float64(n)/s.Rate*float64(time.Second)))
			wire <- packet{slices.Clone(buf[:n]), idleAt.Add(s.RTT / 2)}
		}
	}
}

func deliver(wire <-chan packet, to *os.File, count *atomic.Int64) {
	for p := range wire {
		time.Sleep(time.Until(p.due))
		n, _ := to.Write(p.data) // it fails only at the end of the test
		count.Add(int64(n))
	}
}
