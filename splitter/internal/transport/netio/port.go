package netio

import (
	"net"
	"net/netip"
	"sync"

	"weir/proxy"
	"weir/proxy/sys/udp"
)

// A Port sends from the UDP socket of a protocol's own listener, in batches and without blocking.
type Port struct {
	pair    *udp.Pair
	count   func(received, sent int)
	drops   *UDPDropCounters
	batches sync.Pool
}

// NewPort prepares l for many viewers. The caller must close the result, which closes l too.
func NewPort(l *proxy.PacketListener, drops *UDPDropCounters) *Port {
	l.SetWriteBuffer(udp.BufferSize) //nolint:errcheck // a smaller buffer works too
	p := &Port{pair: &udp.Pair{RTP: l.UDPConn, RTCP: l.UDPConn}, count: l.Count, drops: drops}
	p.pair.OpenSendSockets()
	p.batches.New = func() any { return p.newBatch() }
	return p
}

// Close closes the sockets.
func (p *Port) Close() { p.pair.Close() }

// Batch returns an empty batch for a goroutine other than the fan-out workers, which must call its Release method.
func (p *Port) Batch() *PortBatch { return p.batches.Get().(*PortBatch) }

func (p *Port) newBatch() *PortBatch {
	b, _ := p.pair.Batches()
	return &PortBatch{port: p, batch: b, space: make([]byte, 0, portBatchSize)}
}

// portBatchSize is the buffer of a PortBatch, in bytes. Larger ones, up to 1 MiB, saved no CPU.
const portBatchSize = 128 << 10

// A PortBatch collects datagrams that are built for one client each, such as encrypted ones. It is not safe for
// concurrent use.
type PortBatch struct {
	port  *Port
	batch *udp.Batch
	space []byte
	bytes int
}

// Reserve returns an empty slice with a capacity of at least size bytes, in which to build the argument of the next
// Add. Such datagrams are adjacent, so that the kernel copies them in one piece.
func (b *PortBatch) Reserve(size int) []byte {
	if len(b.space)+size > cap(b.space) {
		b.Send()
	}
	return b.space[len(b.space):]
}

// Add adds a datagram, which must stay valid until Send; see udp.Batch.AddFrom.
func (b *PortBatch) Add(datagram []byte, to *net.UDPAddr, from netip.Addr) {
	if free := b.space[len(b.space):cap(b.space)]; min(len(free), len(datagram)) > 0 && &free[0] == &datagram[0] {
		b.space = b.space[:len(b.space)+len(datagram)]
	}
	b.batch.AddFrom(datagram, to, from)
	b.bytes += len(datagram)
}

// Send sends what was added.
func (b *PortBatch) Send() {
	if b.bytes > 0 {
		b.port.drops.Dropped.Add(uint64(b.batch.Send()))
		b.port.count(0, b.bytes)
	}
	b.space, b.bytes = b.space[:0], 0
}

// Release sends a result of Port.Batch, and gives it back.
func (b *PortBatch) Release() {
	b.Send()
	b.port.batches.Put(b)
}

// For returns the part of a worker's batch that is sent from p.
func (b *DatagramBatch) For(p *Port) *PortBatch {
	for _, part := range b.ports {
		if part.port == p {
			return part
		}
	}
	b.ports = append(b.ports, p.newBatch())
	return b.ports[len(b.ports)-1]
}
