//go:build e2e

package bench

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A delayedLink forwards TCP and UDP from one address to another, with a delay in each direction.
type delayedLink struct {
	from, to string
	delay    time.Duration
}

func (l delayedLink) start(b *testing.B) {
	streams, err := net.Listen("tcp", l.from)
	proxytest.Must(b, err)
	packets, err := net.ListenPacket("udp", l.from)
	proxytest.Must(b, err)
	b.Cleanup(func() { streams.Close(); packets.Close() })
	go l.forwardStreams(b.Context(), streams)
	go l.forwardPackets(packets)
}

func (l delayedLink) forwardPackets(c net.PacketConn) {
	to := net.UDPAddrFromAddrPort(netip.MustParseAddrPort(l.to))
	for {
		packet := make([]byte, 1500)
		n, _, err := c.ReadFrom(packet)
		if err != nil {
			return
		}
		time.AfterFunc(l.delay, func() { c.WriteTo(packet[:n], to) }) //nolint:errcheck // gossip tolerates loss
	}
}

func (l delayedLink) forwardStreams(ctx context.Context, listener net.Listener) {
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		time.AfterFunc(2*l.delay, func() { // the round trip of TCP's handshake
			server, err := net.Dial("tcp", l.to)
			if err != nil {
				client.Close()
				return
			}
			go l.copy(ctx, client, server)
			l.copy(ctx, server, client)
		})
	}
}

func (l delayedLink) copy(ctx context.Context, to, from net.Conn) {
	defer to.Close()
	type chunk struct {
		data []byte
		due  time.Time
	}
	queue := make(chan chunk, 1024)
	go func() {
		defer close(queue)
		buffer := make([]byte, 64<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			queue <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(l.delay)}
		}
	}()
	for c := range queue {
		harness.SleepUntil(ctx, c.due)
		to.Write(c.data) //nolint:errcheck // the other direction sees the end
	}
}
