package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sys/inherit"
	"weir/proxy/sys/tcp"
)

const (
	// maxDatagram limits a received datagram. Nodes send only shorter ones.
	maxDatagram = 2048
	// maxStreams limits concurrent inbound TCP connections. They are unauthenticated at first, and memberlist allows
	// each five seconds. See tcp.Limiter for what happens at this limit and the next.
	maxStreams = 128
	// maxPendingConns limits the inbound connections that await their first byte or are in the TLS handshake. It
	// leaves room for the hundreds of handshakes that follow an edge's failure.
	maxPendingConns = 1024
	// tlsHandshakeRecord is the first byte of a TLS connection (RFC 8446 §5.1), and no message type of memberlist.
	tlsHandshakeRecord = 22
	// maxInboundBytes limits the total bytes read from all open inbound gossip connections. It is needed because
	// memberlist buffers up to 20 MiB per connection before it checks the encryption key. A full state exchange is
	// below 10 MiB.
	maxInboundBytes = 64 << 20
	// socketBuffer is the requested UDP receive buffer, in bytes. Gossip arrives in bursts.
	socketBuffer = 1 << 20
)

// A transport implements memberlist's network layer. Unlike the default one, it binds before anything runs, limits
// connections and datagrams, counts bytes, and closes all connections at shutdown.
//
// RunAfter starts its goroutines. memberlist calls Shutdown, which closes everything and waits.
type transport struct {
	tcp       *net.TCPListener
	udp       *net.UDPConn
	media     net.Listener // only for TLS; may be nil. See listenOnMediaNetwork
	advertise netip.AddrPort
	reject    func(rejectReason)
	isUnknown func(from netip.AddrPort) bool  // see Cluster.isUnknownAddr
	isBlocked func(to string) bool            // simulates a partition in tests; may be nil
	serveTLS  func(context.Context, net.Conn) // nil if the node serves no other edges
	log       *zap.Logger

	packets        chan *memberlist.Packet
	unknownPackets chan nonMemberPacket // capacity 1; read by syncLoop
	streams        chan net.Conn
	conns          connSet
	traffic        trafficCounters

	done chan struct{}
	once sync.Once
	wg   sync.WaitGroup
}

// trafficCounters counts gossip bytes.
type trafficCounters struct{ udpOut, udpIn, tcpOut, tcpIn atomic.Uint64 }

var _ memberlist.NodeAwareTransport = (*transport)(nil)

// bind opens the UDP and TCP sockets on the same port.
func bind(inherited *inherit.State, listen, advertise netip.AddrPort) (*transport, error) {
	t := &transport{
		packets: make(chan *memberlist.Packet), unknownPackets: make(chan nonMemberPacket, 1),
		streams: make(chan net.Conn),
		done:    make(chan struct{}),
		conns:   connSet{streams: map[*gossipConn]struct{}{}, inbound: tcp.Limiter{Max: maxStreams}},
	}
	var ip net.IP // nil for all addresses of all families
	if listen.Addr() != netip.IPv6Unspecified() {
		ip = listen.Addr().AsSlice()
	}
	var err error
	for range 10 { // a port that is free for TCP may be in use for UDP
		if err = t.bind(inherited, ip, int(listen.Port())); err == nil || listen.Port() != 0 {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("-cluster.listen: %w", err)
	}
	_ = t.udp.SetReadBuffer(socketBuffer) // a smaller buffer also works
	t.advertise = advertise
	if advertise.Port() == 0 {
		t.advertise = netip.AddrPortFrom(advertise.Addr(), t.tcp.Addr().(*net.TCPAddr).AddrPort().Port())
	}
	t.conns.dialCtx, t.conns.cancelDials = context.WithCancel(context.Background())
	return t, nil
}

func (t *transport) bind(inherited *inherit.State, ip net.IP, port int) error {
	l, err := inherited.Listen((&net.TCPAddr{IP: ip, Port: port}).String())
	if err != nil {
		return err
	}
	t.tcp = l.(*net.TCPListener)
	if t.udp, err = inherited.ListenUDP(&net.UDPAddr{IP: ip, Port: t.tcp.Addr().(*net.TCPAddr).Port}); err != nil {
		t.tcp.Close() //nolint:errcheck // nothing was accepted
	}
	return err
}

func (t *transport) readPackets() {
	buf := make([]byte, maxDatagram+1)
	for {
		n, from, err := t.udp.ReadFromUDPAddrPort(buf)
		if proxy.IsClosed(t.done) {
			return
		}
		if err != nil { // caused by ICMP for an earlier send; temporary
			continue
		}
		t.traffic.udpIn.Add(uint64(n))
		if n > maxDatagram {
			t.reject(rejectOversize)
			continue
		}
		p := &memberlist.Packet{
			Buf: append([]byte{}, buf[:n]...), From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now(),
		}
		if from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port()); t.isUnknown(from) {
			proxy.TrySend(t.unknownPackets, nonMemberPacket{from, bytes.Clone(p.Buf)}) // one in the queue is enough
		}
		select {
		case t.packets <- p:
		case <-t.done:
			return
		}
	}
}

func (t *transport) startAccepting() {
	t.wg.Go(func() { t.acceptStreams(t.tcp) })
	if t.media != nil {
		t.wg.Go(func() { t.acceptStreams(t.media) })
	}
}

func (t *transport) closeListeners() {
	t.tcp.Close() //nolint:errcheck // shutting down
	if t.media != nil {
		t.media.Close() //nolint:errcheck // shutting down
	}
}

// acceptStreams accepts connections until l is closed.
func (t *transport) acceptStreams(l net.Listener) {
	pending := tcp.Limiter{Max: maxPendingConns}
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // most likely out of file descriptors
			proxy.Sleep(t.conns.dialCtx, 50*time.Millisecond)
			continue
		}
		pending.Add(conn)
		t.wg.Go(func() {
			defer pending.Remove(conn)
			defer proxy.Recover(t.log, proxy.ScopeCluster, func(error) { conn.Close() })
			t.dispatch(conn, l != t.media)
		})
	}
}

// dispatch passes an inbound connection to TLS or to memberlist, depending on its first byte.
func (t *transport) dispatch(socket net.Conn, allowsGossip bool) {
	ctx, cancel := context.WithTimeout(t.conns.dialCtx, handshakeTimeout)
	defer cancel()
	conn, err := peekFirstByte(ctx, socket)
	if err == nil && conn.first[0] == tlsHandshakeRecord && t.serveTLS != nil {
		t.serveTLS(ctx, conn)
		return
	}
	var s *gossipConn
	if err == nil && allowsGossip {
		s = t.track(conn, true)
	}
	if s == nil {
		socket.Close() //nolint:errcheck // nothing was sent
		return
	}
	t.conns.inbound.Add(s)
	select {
	case t.streams <- s:
	case <-ctx.Done():
		s.Close() //nolint:errcheck // nothing was sent
	}
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.advertise.Addr().AsSlice(), int(t.advertise.Port()), nil
}

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, err
	}
	if t.isBlocked == nil || !t.isBlocked(addr) {
		if _, err = t.udp.WriteToUDPAddrPort(b, to); err == nil {
			t.traffic.udpOut.Add(uint64(len(b)))
		}
	}
	return time.Now(), err
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, a.Addr)
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	if t.isBlocked != nil && t.isBlocked(addr) {
		return nil, fmt.Errorf("dial %s: simulated partition", addr)
	}
	ctx, cancel := context.WithTimeout(t.conns.dialCtx, timeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if s := t.track(conn, false); s != nil {
		return s, nil
	}
	conn.Close() //nolint:errcheck // nothing was sent
	return nil, net.ErrClosed
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error {
	t.once.Do(func() {
		close(t.done)
		t.conns.cancelDials()
		t.closeListeners()
		t.udp.Close() //nolint:errcheck // shutting down
		t.conns.closeConns(true)
	})
	t.wg.Wait()
	return nil
}

// stopConnecting closes the outbound connections, and prevents new ones in either direction. During an upgrade, the
// new process then accepts all connections of other edges.
func (t *transport) stopConnecting() {
	t.closeListeners()
	t.conns.cancelDials()
	t.conns.closeConns(false)
}
