// Package netio writes to sockets from the fan-out workers, which must never block: non-blocking TCP writes, and
// batches of UDP datagrams.
package netio

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"weir/proxy/inherit"
	"weir/proxy/rtp"
	"weir/proxy/udp"
)

// ByeLeadTime is how long an RTCP BYE over UDP is sent before the connection closes. Players stop reading their UDP
// ports at that point.
const ByeLeadTime = 50 * time.Millisecond

// A start burst is paced: a network card drops what loopback takes.
const (
	PacePackets  = 64
	PaceInterval = 5 * time.Millisecond
)

// maxFlush is how many packets a worker sends one viewer before it turns to the
// next; some bursts' worth.
const MaxFlushPackets = 256

// udpSockets are the two ports that all viewers over UDP are served from.
// Package rtsp reads them.
type Sockets struct {
	*udp.Pair
	*Losses
}

// losses are what viewers over UDP have not been sent.
type Losses struct {
	Dropped atomic.Uint64 // datagrams that a socket did not take
	TooLong atomic.Uint64 // packets over udp.MaxPayload
}

// listenUDP binds the pair. Port 0 finds a free one.
func ListenUDP(inherited *inherit.State, addr string, losses *Losses) (*Sockets, error) {
	a, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return nil, fmt.Errorf("-splitter.udp %s: %w", addr, err)
	}
	p, err := udp.ListenIn(inherited, *a)
	if err != nil {
		return nil, fmt.Errorf("%w (choose another pair with -splitter.udp)", err)
	}
	p.OpenSendSockets()
	return &Sockets{p, losses}, nil
}

// Close closes both sockets. u may be nil.
func (u *Sockets) Close() {
	if u != nil {
		u.Pair.Close()
	}
}

// A batch gathers datagrams for many viewers and sends them with few system
// calls. It is for one goroutine. That of a splitter without UDP is never added
// to.
type Batch struct {
	sockets   *Sockets
	rtp, rtcp *udp.Batch
	copies    []byte       // packets that are not as they stand in the ring; empty after each send
	probation probationSet // nil: there are none
}

func NewBatch(u *Sockets) *Batch {
	if u == nil {
		return &Batch{}
	}
	rtp, rtcp := u.Batches()
	return &Batch{sockets: u, rtp: rtp, rtcp: rtcp}
}

// copy returns a copy of a packet, which is the caller's until the next one. When there is no room for it, what was added is sent.
func (b *Batch) Copy(pkt []byte) []byte {
	switch {
	case b.copies == nil:
		b.copies = make([]byte, 0, PacePackets*udp.MaxPayload)
	case len(b.copies)+len(pkt) > cap(b.copies):
		b.Send()
	}
	from := len(b.copies)
	b.copies = append(b.copies, pkt...)
	return b.copies[from:]
}

// add takes a datagram of RTP; pkt is used until the next send.
func (b *Batch) AddRTP(pkt []byte, to *net.UDPAddr, from netip.Addr) {
	if b.probation != nil {
		b.probation.sendOnce(pkt, to, b.rtp)
	}
	b.rtp.AddFrom(pkt, to, from)
}

// report takes a datagram of RTCP likewise.
func (b *Batch) AddRTCP(pkt []byte, to *net.UDPAddr, from netip.Addr) { b.rtcp.AddFrom(pkt, to, from) }

// Send implements Batch. It sends what was added, without blocking.
func (b *Batch) Send() {
	if b.sockets != nil {
		b.sockets.Dropped.Add(uint64(b.rtp.Send() + b.rtcp.Send()))
		b.copies = b.copies[:0]
	}
}

// Heralds are two packets without a payload before the first one of each track, by where that goes. GStreamer trusts an SSRC when two
// packets have come in a row, and drops what comes out of turn before. It may have heard the group already, and waited for two seconds
// then for the first packet, which it had dropped.
type probationSet map[*net.UDPAddr]bool

// before is told of each packet that is about to be added to a lane.
func (h probationSet) sendOnce(pkt []byte, to *net.UDPAddr, in *udp.Batch) {
	if h[to] {
		return
	}
	h[to] = true
	const size = 4 // of the padding, which is all there is (RFC 3550 §5.1)
	for back := uint16(2); back > 0; back-- {
		b := append(bytes.Clone(pkt[:rtp.HeaderLen]), 0, 0, 0, size)
		b[0], b[1] = 0xa0, b[1]&0x7f
		binary.BigEndian.PutUint16(b[2:], rtp.Seq(pkt)-back)
		in.Add(b, to)
	}
}

// NewLosses returns zeroed counters, and registers their metrics.
func NewLosses(reg prometheus.Registerer) *Losses {
	l := &Losses{}
	export := func(name, help string, n *atomic.Uint64) {
		promauto.With(reg).NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(n.Load()) })
	}
	export("weir_splitter_udp_lost_total", "Datagrams dropped because the send buffer and its queue were full.", &l.Dropped)
	export("weir_splitter_udp_too_long_total", "RTP packets not sent over UDP because they exceed the datagram size.", &l.TooLong)
	return l
}

// CountTooLong counts a packet that does not fit in a datagram.
func (b *Batch) CountTooLong() { b.sockets.TooLong.Add(1) }

// SendProbation makes the batch send probationPackets before the first packet to each destination.
func (b *Batch) SendProbation() { b.probation = probationSet{} }
