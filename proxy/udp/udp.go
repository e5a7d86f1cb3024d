// Package udp is what the parts that send media over UDP share: pairs of ports
// for RTP and RTCP (RFC 3550 §11), and many datagrams with few system calls.
package udp

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"

	"weir/proxy/inherit"
)

// MaxPayload is the largest payload that passes an Ethernet in one piece over
// IPv4, in bytes.
const MaxPayload = 1472

// spareSockets is the number of sockets that drain the backlog of a Quiet pair, and spareBuffer the send buffer that
// each requests. Together they queue no more in the kernel than one socket of BufferSize.
const (
	spareSockets = 32
	spareBuffer  = BufferSize / spareSockets
)

// A Pair is an even port for RTP and the next one for RTCP. Both fields may refer to the same socket.
type Pair struct {
	RTP, RTCP *net.UDPConn

	sendOnly *os.File   // sends in place of RTP; may be nil
	spares   []*os.File // drain the RTP backlog; without any, RTP does

	once                    sync.Once
	rtpBacklog, rtcpBacklog *backlog
}

// Listen binds a pair. Port 0 finds a free one; another must be even.
func Listen(addr net.UDPAddr) (*Pair, error) { return ListenIn(nil, addr) }

// ListenIn is Listen for a pair that the next process of the node inherits.
func ListenIn(inherited *inherit.State, addr net.UDPAddr) (*Pair, error) {
	for try := 0; ; try++ {
		p, err := listenPair(inherited, addr)
		if err == nil || addr.Port != 0 || try == 20 {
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
		return nil, fmt.Errorf("port %d for RTP is not even", a.Port)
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
	c.SetWriteBuffer(BufferSize) //nolint:errcheck // less than that works too
	return c, nil
}

// Quiet prepares a pair that serves many viewers. On Linux it opens send-only sockets on the RTP port: one that costs
// less per datagram than RTP, and spares that keep a slow destination from delaying the others. Call it before Lanes.
func (p *Pair) OpenSendSockets() {
	p.sendOnly, _ = openSendSocket(p.RTP, BufferSize, false) // without it, RTP sends
	for p.sendOnly != nil && len(p.spares) < spareSockets {
		f, err := openSendSocket(p.RTP, spareBuffer, true)
		if err != nil {
			break
		}
		p.spares = append(p.spares, f)
	}
	p.once.Do(func() { p.makeBacklogs(largeBacklog) })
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

// Lanes returns a new Lane for each port. All lanes of a port share its backlog.
func (p *Pair) Batches() (rtp, rtcp *Batch) {
	p.once.Do(func() { p.makeBacklogs(smallBacklog) })
	var out syscall.Conn = p.RTP
	if p.sendOnly != nil {
		out = p.sendOnly
	}
	return newBatch(p.RTP, out, p.rtpBacklog), newBatch(p.RTCP, p.RTCP, p.rtcpBacklog)
}

// Port is that of RTP.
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
