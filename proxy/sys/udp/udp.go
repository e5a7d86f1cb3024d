// Package udp sends and receives media over UDP. It provides port pairs for RTP and RTCP (RFC 3550 §11), batched
// sending that never blocks, and sockets for multicast sources.
package udp

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"

	"weir/proxy/sys/host"
	"weir/proxy/sys/inherit"
)

// MaxPayload is the largest UDP payload, in bytes, that crosses Ethernet over IPv4 without fragmentation.
const MaxPayload = 1472

// spareSockets is the number of sockets that OpenSendSockets opens to drain the backlog, and spareBuffer the send
// buffer that each requests. Together they queue no more in the kernel than one socket of BufferSize.
const (
	spareSockets = 32
	spareBuffer  = BufferSize / spareSockets
)

// pairTries is how many random ports Listen tries for a free pair. Half of them are odd.
const pairTries = 100

// A Pair is an even port for RTP and the next one for RTCP. Both fields may refer to the same socket.
type Pair struct {
	RTP, RTCP *net.UDPConn

	sendOnly *os.File   // sends in place of RTP; may be nil
	spares   []*os.File // drain the RTP backlog; without any, RTP does

	once                    sync.Once
	rtpBacklog, rtcpBacklog *sendBacklog
}

// Listen binds a port pair. The port must be even; 0 picks a free pair.
func Listen(addr net.UDPAddr) (*Pair, error) { return ListenIn(nil, addr) }

// ListenIn is like Listen, but the sockets are inherited across a binary upgrade.
func ListenIn(inherited *inherit.State, addr net.UDPAddr) (*Pair, error) {
	for try := 0; ; try++ {
		p, err := listenPair(inherited, addr)
		if err == nil || addr.Port != 0 || try == pairTries {
			return p, err
		}
	}
}

func listenPair(inherited *inherit.State, a net.UDPAddr) (*Pair, error) {
	first, err := listenOne(inherited, a)
	if err != nil {
		return nil, err
	}
	a.Port = first.LocalAddr().(*net.UDPAddr).Port
	if a.Port%2 != 0 {
		first.Close()
		return nil, fmt.Errorf("RTP port %d must be even", a.Port)
	}
	a.Port++
	second, err := listenOne(inherited, a)
	if err != nil {
		first.Close()
		return nil, err
	}
	return &Pair{RTP: first, RTCP: second}, nil
}

func listenOne(inherited *inherit.State, a net.UDPAddr) (*net.UDPConn, error) {
	c, err := inherited.ListenUDP(&a)
	if err != nil {
		return nil, fmt.Errorf("listen for UDP on %s: %w", a.String(), errors.Unwrap(err))
	}
	c.SetWriteBuffer(BufferSize) //nolint:errcheck // a smaller buffer works too
	return c, nil
}

// OpenSendSockets prepares a pair that serves many viewers. On Linux it opens extra send-only sockets on the RTP port.
// One sends with less CPU per datagram than p.RTP, and the others drain the backlog, so that a slow destination does
// not delay the rest. Call it before Batches.
func (p *Pair) OpenSendSockets() {
	p.sendOnly, _ = openSendSocket(p.RTP, BufferSize, false) // without it, RTP sends
	for p.sendOnly != nil && len(p.spares) < spareSockets {
		f, err := openSendSocket(p.RTP, spareBuffer, true)
		if err != nil {
			break
		}
		p.spares = append(p.spares, f)
	}
	p.once.Do(func() { p.makeBacklogs(int(host.Budget(largeBacklog))) })
}

func (p *Pair) makeBacklogs(limit int) {
	var sockets []syscall.Conn
	for _, f := range p.spares {
		sockets = append(sockets, f)
	}
	if sockets == nil {
		sockets = append(sockets, p.RTP)
	}
	p.rtpBacklog = newBacklog(limit, isIPv6(p.RTP), sockets...)
	p.rtcpBacklog = p.rtpBacklog
	if p.RTCP != p.RTP {
		p.rtcpBacklog = newBacklog(smallBacklog, isIPv6(p.RTCP), p.RTCP)
	}
}

// Batches returns a new Batch for each port. All batches of a port share its backlog.
func (p *Pair) Batches() (rtp, rtcp *Batch) {
	p.once.Do(func() { p.makeBacklogs(smallBacklog) })
	var out syscall.Conn = p.RTP
	if p.sendOnly != nil {
		out = p.sendOnly
	}
	return newBatch(p.RTP, out, p.rtpBacklog), newBatch(p.RTCP, p.RTCP, p.rtcpBacklog)
}

// Port returns the RTP port.
func (p *Pair) Port() int { return p.RTP.LocalAddr().(*net.UDPAddr).Port }

// Close closes the sockets and discards their backlogs. It does nothing on a nil Pair.
func (p *Pair) Close() {
	if p == nil {
		return
	}
	p.RTP.Close()
	p.RTCP.Close()
	for _, f := range append([]*os.File{p.sendOnly}, p.spares...) {
		f.Close() //nolint:errcheck // send-only, or nil
	}
	p.once.Do(func() { p.makeBacklogs(0) })
	p.rtpBacklog.close()
	p.rtcpBacklog.close()
}
