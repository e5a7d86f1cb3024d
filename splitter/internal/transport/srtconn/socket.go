package srtconn

import (
	"errors"
	"hash/maphash"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/datarhei/gosrt/packet"
	"go.uber.org/zap"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"weir/proxy"
	"weir/proxy/sys/udp"
)

// A Route is the pair of addresses of a datagram.
type Route struct {
	Remote netip.AddrPort
	// Local is the address to respond from, on a host that has several. If it is zero, the routing table decides.
	Local netip.Addr
}

// A Socket carries datagrams. Only Read blocks, and only one goroutine calls it.
type Socket interface {
	// Read returns the next datagram. It fails only after Interrupt or Close.
	Read(b []byte) (n int, from Route, err error)
	// Write sends datagrams or drops them, and does not keep them.
	Write(to Route, datagrams ...[]byte)
	// Divert returns a socket that receives the datagrams of one route from now on.
	Divert(Route) (Socket, error)
	// Interrupt makes Read fail, and leaves Write working.
	Interrupt()
	Close()
}

// readPackets passes the packets of a socket to handle, until the socket is interrupted or closed.
func readPackets(s Socket, log *zap.Logger, handle func(packet.Packet, Route)) {
	b, p := make([]byte, maxMTU), packet.NewPacket(nil)
	dispatch := func(from Route) {
		defer proxy.Recover(log, proxy.ScopeConn, nil)
		handle(p, from)
	}
	for {
		n, from, err := s.Read(b)
		if err != nil {
			return
		}
		if p.Unmarshal(b[:n]) == nil {
			dispatch(from)
		}
	}
}

// A udpSocket is a Socket on the network.
type udpSocket struct {
	conn  *net.UDPConn
	read  udp.ReceiveFunc
	count func(received, sent int)
	oob   []byte

	seed   maphash.Seed
	queues [sendQueues]sendQueue
}

// sendQueues is how many connections of one port can send at the same time.
const sendQueues = 16

// A sendQueue sends the datagrams of some remote addresses, each in order.
type sendQueue struct {
	mu    sync.Mutex
	batch *udp.Batch // nil until it is used
}

// NewSocket returns a Socket for c. count, which may be nil, gets the bytes that pass.
func NewSocket(c *net.UDPConn, count func(received, sent int)) Socket {
	if count == nil {
		count = func(int, int) {}
	}
	udp.SetReceiveBuffer(c, udp.BufferSize)
	c.SetWriteBuffer(udp.BufferSize) //nolint:errcheck // a smaller buffer works too
	// An IPv6 socket reports IPv4 destinations too. If neither works, Route.Local stays zero.
	if ipv6.NewPacketConn(c).SetControlMessage(ipv6.FlagDst, true) != nil {
		ipv4.NewPacketConn(c).SetControlMessage(ipv4.FlagDst, true) //nolint:errcheck
	}
	return &udpSocket{
		conn: c, read: udp.NewReceiver(c), count: count, oob: make([]byte, 128), seed: maphash.MakeSeed(),
	}
}

// Read implements Socket. It sets Route.Local only for handshakes, since a connection keeps its route.
func (s *udpSocket) Read(b []byte) (int, Route, error) {
	for {
		n, oobn, _, addr, err := s.read(b, s.oob)
		if errors.Is(err, net.ErrClosed) || errors.Is(err, os.ErrDeadlineExceeded) {
			return 0, Route{}, err
		} else if err != nil { // about an earlier datagram, or one that is too large
			continue
		}
		s.count(n, 0)
		from := Route{Remote: netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port())}
		if n >= headerSize && word(b, 0) == 1<<31 {
			from.Local = destination(s.oob[:oobn])
		}
		return n, from, nil
	}
}

func destination(oob []byte) netip.Addr {
	var v4 ipv4.ControlMessage
	var v6 ipv6.ControlMessage
	if v6.Parse(oob) != nil || v6.Dst == nil && v4.Parse(oob) != nil {
		return netip.Addr{}
	}
	addr, _ := netip.AddrFromSlice(append(v6.Dst, v4.Dst...)) // one of them is nil
	return addr.Unmap()
}

// Write implements Socket.
func (s *udpSocket) Write(to Route, datagrams ...[]byte) {
	addr, n := net.UDPAddrFromAddrPort(to.Remote), 0
	q := &s.queues[maphash.Comparable(s.seed, to.Remote)%sendQueues]
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.batch == nil {
		q.batch = udp.NewBatch(s.conn)
	}
	for _, b := range datagrams {
		q.batch.AddFrom(b, addr, to.Local)
		n += len(b)
	}
	q.batch.Send()
	s.count(0, n)
}

// Divert implements Socket.
func (s *udpSocket) Divert(r Route) (Socket, error) {
	c, err := udp.Divert(s.conn, r.Local, r.Remote)
	if err != nil {
		return nil, err
	}
	return NewSocket(c, s.count), nil
}

// Interrupt implements Socket.
func (s *udpSocket) Interrupt() { s.conn.SetReadDeadline(time.Unix(1, 0)) } //nolint:errcheck // it is closed

// Close implements Socket.
func (s *udpSocket) Close() { s.conn.Close() }
