//go:build e2e

package browser

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A lossyLine relays UDP to an edge with a delay of 20 ms each way.
type lossyLine struct {
	*net.UDPConn
	percent atomic.Int32 // of the packets are dropped, in both directions
	uplink  atomic.Int64 // bits per second toward the edge, behind a queue of 300 ms; 0 for no limit
}

func listenLossy(t testing.TB) *lossyLine {
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	proxytest.Must(t, err)
	return &lossyLine{UDPConn: c}
}

// A route returns the socket that relays the datagrams from an address, and their destination.
type route func(from net.Addr) (*net.UDPConn, net.Addr)

// run relays between the edge and each client, through a socket per client.
func (l *lossyLine) run(ctx context.Context, to net.Addr) {
	var wg sync.WaitGroup
	defer wg.Wait()
	sockets := map[string]*net.UDPConn{} // by client
	l.relay(ctx, l.UDPConn, &l.uplink, func(client net.Addr) (*net.UDPConn, net.Addr) {
		if sockets[client.String()] == nil {
			c, _ := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
			sockets[client.String()] = c
			back := func(net.Addr) (*net.UDPConn, net.Addr) { return l.UDPConn, client }
			wg.Go(func() { l.relay(ctx, c, new(atomic.Int64), back) })
		}
		return sockets[client.String()], to
	})
}

func (l *lossyLine) relay(ctx context.Context, c *net.UDPConn, bitrate *atomic.Int64, next route) {
	const delay, maxQueue, overhead = 20 * time.Millisecond, 300 * time.Millisecond, 28
	var sender sync.WaitGroup
	defer sender.Wait()
	queue := make(chan func(), 2048)
	defer close(queue)
	sender.Go(func() {
		for send := range queue {
			send()
		}
	})
	defer context.AfterFunc(ctx, func() { c.Close() })()
	c.SetReadBuffer(4 << 20)
	for busyUntil := time.Now(); ; {
		buf := make([]byte, 1500)
		n, from, err := c.ReadFrom(buf)
		if err != nil {
			return
		}
		queued := max(time.Until(busyUntil), 0)
		if rand.Int32N(100) < l.percent.Load() || queued > maxQueue {
			continue
		}
		if rate := bitrate.Load(); rate > 0 {
			queued += time.Duration(8*(n+overhead)) * time.Second / time.Duration(rate)
		}
		busyUntil = time.Now().Add(queued)
		due := busyUntil.Add(delay)
		out, to := next(from)
		queue <- func() { harness.SleepUntil(ctx, due); out.WriteTo(buf[:n], to) }
	}
}
