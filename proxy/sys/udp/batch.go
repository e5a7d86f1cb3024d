package udp

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
)

const (
	// batchSize is the number of messages per system call.
	batchSize = 64
	// maxSegments limits the datagrams in one GSO message (UDP_MAX_SEGMENTS). maxMessage limits its bytes, because the
	// whole message must fit the maximum length of a UDP datagram.
	maxSegments = 64
	maxMessage  = 65000
	// coalesceWindow is the number of recent messages that Batch.coalesce searches to find one with the same
	// destination as a new datagram. The last message alone is not enough, because a viewer's video and audio packets
	// alternate.
	coalesceWindow = 3
)

// A Batch collects datagrams for one socket and sends them with few system calls. It never blocks: datagrams that do
// not fit in the send buffer wait in a bounded backlog. It is not safe for concurrent use.
//
// With UDP GSO (UDP_SEGMENT on Linux), datagrams of equal length for one destination pass through the kernel as one
// message, at a third of the cost. The last datagram of a message may be shorter, as the last packet of a frame is.
// The order per destination is preserved.
type Batch struct {
	socketWriter
	backlog  *sendBacklog
	wildcard bool // the socket is bound to the unspecified address, so each datagram can choose its source
	messages [batchSize]message
	n        int
}

// A message is a datagram, or several that the kernel separates (GSO).
type message struct {
	to          *net.UDPAddr
	from        netip.Addr // zero: the routing table chooses
	bufs        [][]byte
	segmentSize int  // of each datagram; the last one may be shorter
	length      int  // of all datagrams
	sealed      bool // no datagram may be added
}

// A platformSender is the platform's interface to one socket.
type platformSender interface {
	// send sends up to batchSize messages without blocking, and returns how many it sent. If it sent none, err may
	// give the reason.
	send(msgs []message) (n int, err error)
	// wait blocks until the send buffer has room or the socket is closed.
	wait()
}

// NewBatch returns a Batch for c. The caller still owns c; closing it discards the backlog.
func NewBatch(c *net.UDPConn) *Batch { return newBatch(c, c, newBacklog(smallBacklog, isIPv6(c), c)) }

// newBatch returns a Batch that sends through out, which is bound to the same address as c.
func newBatch(c *net.UDPConn, out syscall.Conn, b *sendBacklog) *Batch {
	ip := c.LocalAddr().(*net.UDPAddr).IP
	return &Batch{socketWriter: newWriter(out, isIPv6(c)), backlog: b, wildcard: ip.IsUnspecified()}
}

func isIPv6(c *net.UDPConn) bool { return c.LocalAddr().(*net.UDPAddr).IP.To4() == nil }

// Add queues the datagram pkt for the address to. The caller must not change pkt before the next Send, and must never
// change the address. Datagrams can share a GSO message only if they were added with the same address pointer.
func (b *Batch) Add(pkt []byte, to *net.UDPAddr) { b.AddFrom(pkt, to, netip.Addr{}) }

// AddFrom is like Add, but sends from the source address from. All datagrams for one destination pointer must have the
// same source address. AddFrom ignores from if it is zero or if the socket is bound to a specific address.
func (b *Batch) AddFrom(pkt []byte, to *net.UDPAddr, from netip.Addr) {
	if !b.noGSO && b.coalesce(pkt, to) {
		return
	}
	p := &b.messages[b.n]
	*p = message{to: to, bufs: append(p.bufs[:0], pkt), segmentSize: len(pkt), length: len(pkt)}
	if b.wildcard {
		p.from = from
	}
	if b.n++; b.n == batchSize {
		b.flush()
	}
}

// coalesce appends pkt to the last message for its destination, if GSO allows: no datagram may be longer than the
// first, and none may follow a shorter one.
func (b *Batch) coalesce(pkt []byte, to *net.UDPAddr) bool {
	for i := b.n - 1; i >= max(0, b.n-coalesceWindow); i-- {
		p := &b.messages[i]
		if p.to != to {
			continue
		}
		isFull := p.sealed || len(p.bufs) == maxSegments || p.length+len(pkt) > maxMessage
		if isFull || len(pkt) > p.segmentSize || len(pkt) == 0 {
			return false
		}
		p.bufs, p.length, p.sealed = append(p.bufs, pkt), p.length+len(pkt), len(pkt) < p.segmentSize
		return true
	}
	return false
}

// Send sends the queued datagrams without blocking. It returns the number of datagrams lost since the last call,
// including those dropped from the socket's backlog. A datagram that cannot be sent does not stop the others.
func (b *Batch) Send() (lost int) {
	b.flush()
	lost, b.lost = b.lost+b.backlog.takeLost(), 0
	return lost
}

func (b *Batch) flush() {
	if rest := b.write(b.backlog.divert(b.messages[:b.n])); len(rest) > 0 {
		b.backlog.add(rest)
	}
	for i := range b.n { // an idle Batch must not keep the packets' buffers alive
		clear(b.messages[i].bufs)
		b.messages[i].to = nil
	}
	b.n = 0
}

// A socketWriter sends messages through one socket and handles their errors.
type socketWriter struct {
	out   platformSender
	lost  int  // datagrams that the kernel rejected
	noGSO bool // GSO is not available
}

func newWriter(c syscall.Conn, v6 bool) socketWriter {
	return socketWriter{out: newSender(c, v6), noGSO: !hasGSO(c)}
}

// write sends messages in order until the send buffer is full, and returns the rest.
func (w *socketWriter) write(msgs []message) (rest []message) {
	for len(msgs) > 0 {
		n, err := w.out.send(msgs[:min(len(msgs), batchSize)])
		if n == 0 {
			if errors.Is(err, syscall.EAGAIN) || !w.retry(&msgs[0], err) {
				break
			}
			n = 1
		}
		msgs = msgs[n:]
	}
	return msgs
}

// retry resends a rejected message datagram by datagram. GSO fails with EIO on a NIC without checksum offload, and
// with EINVAL if the segments exceed the route's MTU. A source address fails once the host no longer has it. If the
// send buffer fills up, retry leaves the unsent datagrams in p and returns false.
func (w *socketWriter) retry(p *message, err error) (done bool) {
	if len(p.bufs) == 1 && !p.from.IsValid() {
		w.lost++
		return true
	}
	w.noGSO = w.noGSO || errors.Is(err, syscall.EIO)
	for i := range p.bufs {
		canonical := []message{{to: p.to, from: p.from, bufs: p.bufs[i : i+1]}}
		n, err := w.out.send(canonical)
		if n == 0 && p.from.IsValid() && !errors.Is(err, syscall.EAGAIN) {
			p.from, canonical[0].from = netip.Addr{}, netip.Addr{}
			n, err = w.out.send(canonical)
		}
		if errors.Is(err, syscall.EAGAIN) {
			p.bufs = slices.Delete(p.bufs, 0, i)
			return false
		}
		w.lost += 1 - n
	}
	return true
}
