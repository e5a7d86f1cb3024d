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

	"weir/proxy/format/rtp"
	"weir/proxy/sys/inherit"
	"weir/proxy/sys/udp"
)

// ByeLeadTime is the delay between sending an RTCP BYE over UDP and closing the RTSP connection. Players stop reading
// their UDP ports once the connection closes.
const ByeLeadTime = 50 * time.Millisecond

// The cached packets that a new viewer gets first (the start burst) are paced at PacePackets per PaceInterval, because
// a network card drops bursts that loopback accepts.
const (
	PacePackets  = 64
	PaceInterval = 5 * time.Millisecond
)

// MaxFlushPackets is how many packets a worker sends to one viewer before it serves the next.
const MaxFlushPackets = 256

// An RTPSocketPair holds an RTP and an RTCP socket, and counts the packets that could not be sent from them.
type RTPSocketPair struct {
	*udp.Pair
	*UDPDropCounters
}

// UDPDropCounters count the packets that were not sent to UDP viewers.
type UDPDropCounters struct {
	Dropped atomic.Uint64 // datagrams for which the socket and its queue had no room
	TooLong atomic.Uint64 // packets larger than udp.MaxPayload
}

// ListenUDP binds the port pair for unicast viewers. Port 0 chooses a free pair.
func ListenUDP(inherited *inherit.State, addr string, losses *UDPDropCounters) (*RTPSocketPair, error) {
	a, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return nil, fmt.Errorf("-splitter.udp %s: %w", addr, err)
	}
	p, err := udp.ListenIn(inherited, *a)
	if err != nil {
		return nil, fmt.Errorf("%w (choose another pair with -splitter.udp)", err)
	}
	p.OpenSendSockets()
	return &RTPSocketPair{p, losses}, nil
}

// Close closes both sockets. u may be nil.
func (u *RTPSocketPair) Close() {
	if u != nil {
		u.Pair.Close()
	}
}

// A DatagramBatch collects datagrams for many viewers, and sends them with few system calls. It is not safe for
// concurrent use.
type DatagramBatch struct {
	sockets   *RTPSocketPair
	rtp, rtcp *udp.Batch
	copies    []byte             // rewritten packets; emptied by Send
	probation paddingPrimedAddrs // nil unless SendProbation was called
	ports     []*PortBatch       // see For
}

// NewBatch returns an empty batch that sends RTP and RTCP through u. If u is nil, it serves only other ports; see For.
func NewBatch(u *RTPSocketPair) *DatagramBatch {
	if u == nil {
		return &DatagramBatch{}
	}
	rtp, rtcp := u.Batches()
	return &DatagramBatch{sockets: u, rtp: rtp, rtcp: rtcp}
}

// Copy returns a copy of pkt that the caller may modify and add. If the batch has no room for it, Copy sends the batch
// first.
func (b *DatagramBatch) Copy(pkt []byte) []byte {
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

// AddRTP adds an RTP packet, which must stay valid until Send. If from is valid, it is the source address.
func (b *DatagramBatch) AddRTP(pkt []byte, to *net.UDPAddr, from netip.Addr) {
	if b.probation != nil {
		b.probation.sendOnce(pkt, to, b.rtp)
	}
	b.rtp.AddFrom(pkt, to, from)
}

// AddRTCP is AddRTP for the RTCP port.
func (b *DatagramBatch) AddRTCP(pkt []byte, to *net.UDPAddr, from netip.Addr) {
	b.rtcp.AddFrom(pkt, to, from)
}

// Send implements Batch. It sends what was added, without blocking.
func (b *DatagramBatch) Send() {
	for _, part := range b.ports {
		part.Send()
	}
	if b.sockets != nil {
		b.sockets.Dropped.Add(uint64(b.rtp.Send() + b.rtcp.Send()))
		b.copies = b.copies[:0]
	}
}

// paddingPrimedAddrs holds the destinations that have been sent two padding-only packets before their first one.
// GStreamer accepts an SSRC only after two consecutive sequence numbers (RFC 3550 §A.1). If it has already received the
// multicast group, it otherwise drops the first packet of the unicast burst, and then waits two seconds for it.
type paddingPrimedAddrs map[*net.UDPAddr]bool

// sendOnce adds two padding-only RTP packets to the batch, with the two sequence numbers before that of pkt. It does so
// only once per destination.
func (p paddingPrimedAddrs) sendOnce(pkt []byte, to *net.UDPAddr, in *udp.Batch) {
	if p[to] {
		return
	}
	p[to] = true
	const size = 4 // bytes of padding, with no payload (RFC 3550 §5.1)
	for back := uint16(2); back > 0; back-- {
		b := append(bytes.Clone(pkt[:rtp.HeaderLen]), 0, 0, 0, size)
		b[0], b[1] = 0xa0, b[1]&0x7f
		binary.BigEndian.PutUint16(b[2:], rtp.Seq(pkt)-back)
		in.Add(b, to)
	}
}

// NewUDPDropCounters returns zeroed counters, and registers their metrics.
func NewUDPDropCounters(reg prometheus.Registerer) *UDPDropCounters {
	l := &UDPDropCounters{}
	export := func(name, help string, n *atomic.Uint64) {
		promauto.With(reg).NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 {
			return float64(n.Load())
		})
	}
	export("weir_splitter_udp_lost_total", "Datagrams dropped because the send buffer and its queue were full.",
		&l.Dropped)
	export("weir_splitter_udp_too_long_total", "RTP packets not sent over UDP because they exceed the datagram size.",
		&l.TooLong)
	return l
}

// CountTooLong counts a packet that does not fit in a datagram.
func (b *DatagramBatch) CountTooLong() { b.sockets.TooLong.Add(1) }

// SendProbation makes the batch send two padding-only packets before the first packet to each destination.
func (b *DatagramBatch) SendProbation() { b.probation = paddingPrimedAddrs{} }
