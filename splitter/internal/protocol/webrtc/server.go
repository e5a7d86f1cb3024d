// Package webrtc plays live streams over WHEP, and accepts publishers over WHIP (RFC 9725).
//
//	HTTP offer ──► session ──► ICE-lite agent ──► DTLS ──► SRTP keys ──► viewer or publisher
//	feed ──► stream: repacketize once ──► packetLog ──► each viewer: new header, encrypt ──► the worker's batch
//
// STUN, DTLS, SRTP, RTCP and SDP come from pion's modules. The package does not use pion/webrtc, which sends each
// packet to each viewer with a system call of its own, and keeps a copy per viewer for retransmission;
// docs/reference/performance.md compares the two.
//
// Lock order: output.mu, viewer.mu, then any one of agent.mu, Server.mu, tcpLink.mu and those of the flow.
package webrtc

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pion/stun/v4"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/time/rate"

	"weir/proxy"
	"weir/proxy/format/dtlssrtp"
	"weir/proxy/sys/udp"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/web"
)

// Protocol is the name of the protocol in proxy.Viewer, and of its flag.
const Protocol = "webrtc"

// Listeners declares the port that all peers share.
var Listeners = []proxy.ListenerSpec{{
	Name: Protocol, Protocol: Protocol, UDP: true, AlsoTCP: true,
	Usage: "`address` of the UDP and TCP port for WebRTC media, such as :8189. It enables PATH/whep for viewers, and " +
		"PATH/whip and PATH/publish for publishers. Empty disables WebRTC",
}}

// Config configures a Server.
type Config struct {
	Options
	Feeds      *live.Registry
	Publishers *publish.Hub
	Router     *web.Router
	Gate       proxy.Admitter
	Drops      *netio.UDPDropCounters
	Log        *zap.Logger
	Metrics    prometheus.Registerer

	WriteTimeout time.Duration // for peers over TCP
}

// Limits on sessions that have not completed their DTLS handshake, whatever admission control allows.
const (
	maxPending          = 2048
	maxPendingPerClient = 256
)

// maxSessionsPerAddr is how many sessions may claim one UDP address. All of them get its datagrams, so that a check
// with a forged source cannot take an address away from its session.
const maxSessionsPerAddr = 4

// A Server serves the WebRTC port, and the HTTP routes that create its sessions.
type Server struct {
	cfg      Config
	metrics  metrics
	offers   offerLimiter
	identity func() (*dtlssrtp.Identity, error)

	candidateWarning rate.Sometimes

	started  chan struct{} // closed when the next two fields are set
	listener *proxy.PacketListener
	port     *netio.Port
	running  sync.WaitGroup // the sessions

	diverting sync.Mutex // serializes udp.Divert

	mu        sync.RWMutex
	isStopped bool
	byID      map[string]*session
	byUfrag   map[string]*session
	byAddr    map[netip.AddrPort][]*session // the slices are never modified
	pending   map[*session]netip.Addr       // by client
}

// NewServer returns a server, and registers its routes and metrics.
func NewServer(cfg Config) *Server {
	s := &Server{
		cfg: cfg, metrics: newMetrics(cfg.Metrics),
		identity: sync.OnceValues(dtlssrtp.NewIdentity), started: make(chan struct{}),
		byID: map[string]*session{}, byUfrag: map[string]*session{}, byAddr: map[netip.AddrPort][]*session{},
		pending: map[*session]netip.Addr{}, candidateWarning: rate.Sometimes{Interval: time.Hour},
	}
	s.addRoutes()
	return s
}

// ServePackets implements proxy.ProtocolServer. It returns when ctx is done and all sessions have ended.
func (s *Server) ServePackets(ctx context.Context, l *proxy.PacketListener) {
	s.listener, s.port = l, netio.NewPort(l, s.cfg.Drops)
	defer s.port.Close()
	udp.SetReceiveBuffer(l.UDPConn, udp.BufferSize)
	var readers sync.WaitGroup
	defer readers.Wait()
	localAddr := enableLocalAddr(l.UDPConn)
	close(s.started)
	readers.Go(func() { s.read(l.UDPConn, localAddr) })
	<-l.HandedOver
	l.SetReadDeadline(time.Now()) //nolint:errcheck // if it is closed, reading has ended too
	for _, c := range s.refuseOffers() {
		if ctx.Err() == nil {
			readers.Go(func() { s.divert(c, time.After(pathTimeout-time.Since(c.offeredAt))) })
		}
	}
	<-ctx.Done()
	s.running.Wait()
}

// refuseOffers stops the creation of sessions, and returns those that exist.
func (s *Server) refuseOffers() []*session {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isStopped = true
	return slices.Collect(maps.Values(s.byID))
}

// enableLocalAddr makes c report the destination of each datagram, and returns the parser of that control message. On a
// host with several addresses, a reply must come from the one that the peer has chosen. Where that fails, the parser
// returns no address, and the routing table chooses.
func enableLocalAddr(c *net.UDPConn) func(oob []byte) net.IP {
	if c.LocalAddr().(*net.UDPAddr).IP.To4() != nil {
		_ = ipv4.NewPacketConn(c).SetControlMessage(ipv4.FlagDst, true)
		return func(oob []byte) net.IP {
			var m ipv4.ControlMessage
			_ = m.Parse(oob)
			return m.Dst
		}
	}
	_ = ipv6.NewPacketConn(c).SetControlMessage(ipv6.FlagDst, true)
	return func(oob []byte) net.IP {
		var m ipv6.ControlMessage
		_ = m.Parse(oob)
		return m.Dst
	}
}

// maxDatagram is the longest packet that a peer may send, over UDP or TCP.
const maxDatagram = 2048

// read dispatches the datagrams of a socket, until it is closed or its deadline passes.
func (s *Server) read(socket *net.UDPConn, localAddr func(oob []byte) net.IP) {
	buf, oob := make([]byte, maxDatagram), make([]byte, 128)
	for {
		n, oobLen, _, remote, err := socket.ReadMsgUDPAddrPort(buf, oob)
		if errors.Is(err, net.ErrClosed) || errors.Is(err, os.ErrDeadlineExceeded) {
			return
		} else if err != nil {
			continue // such as an ICMP error
		}
		s.listener.Count(n, 0)
		from := link{remote: netip.AddrPortFrom(remote.Addr().Unmap(), remote.Port())}
		if dtlssrtp.KindOf(buf[:n]) == dtlssrtp.STUN {
			local, _ := netip.AddrFromSlice(localAddr(oob[:oobLen]))
			from.local = local.Unmap()
		}
		s.dispatch(buf[:n], from)
	}
}

// dispatch hands a packet to its session. It does not block. If the packet is a valid connectivity check, it returns
// that session.
func (s *Server) dispatch(pkt []byte, from link) (checked *session) {
	defer proxy.Recover(s.cfg.Log, proxy.ScopeConn, nil)
	var message *stun.Message
	if dtlssrtp.KindOf(pkt) == dtlssrtp.STUN {
		if message = (&stun.Message{Raw: pkt}); message.Decode() != nil {
			return nil
		}
		if message.Type == stun.BindingRequest {
			return s.handleCheck(message, from)
		}
	}
	for _, c := range s.sessionsOn(from) {
		if message != nil {
			c.agent.handleResponse(message, from, time.Now())
		} else {
			c.receive(pkt)
		}
	}
	return nil
}

func (s *Server) sessionsOn(l link) []*session {
	if l.tcp != nil {
		return l.tcp.sessions
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.byAddr[l.remote]
}

// handleCheck answers a connectivity check, and returns its session. It returns nil if the check is not valid.
func (s *Server) handleCheck(m *stun.Message, from link) *session {
	username, _ := m.Get(stun.AttrUsername)
	ufrag, _, _ := strings.Cut(string(username), ":")
	s.mu.RLock()
	c := s.byUfrag[ufrag]
	s.mu.RUnlock()
	if c == nil {
		return nil
	}
	to, replies := c.agent.handleRequest(m, from, time.Now())
	if to == nil || from.tcp == nil && !s.claim(from.remote, c) {
		return nil
	}
	c.sendTo(to, replies...)
	return c
}

// claim routes the datagrams from addr to c, and reports whether there was room for that.
func (s *Server) claim(addr netip.AddrPort, c *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch others := s.byAddr[addr]; {
	case slices.Contains(others, c):
		return true
	case len(others) == maxSessionsPerAddr || s.byID[c.id] != c:
		return false
	}
	if len(c.addrs) == maxPaths {
		oldest := 0
		if p := c.agent.selected.Load(); p != nil && p.remote == c.addrs[0] {
			oldest = 1
		}
		s.unclaim(c.addrs[oldest], c)
		c.addrs = slices.Delete(c.addrs, oldest, oldest+1)
	}
	s.byAddr[addr], c.addrs = append(slices.Clip(s.byAddr[addr]), c), append(c.addrs, addr)
	return true
}

// unclaim undoes claim. s.mu must be held.
func (s *Server) unclaim(addr netip.AddrPort, c *session) {
	s.byAddr[addr] = slices.DeleteFunc(slices.Clone(s.byAddr[addr]), func(o *session) bool { return o == c })
	if len(s.byAddr[addr]) == 0 {
		delete(s.byAddr, addr)
	}
}

// add registers a pending session. Unless it fails, the caller must call remove.
func (s *Server) add(c *session, client netip.Addr) error {
	client = hostOf(client)
	s.mu.Lock()
	defer s.mu.Unlock()
	same := 0
	for _, a := range s.pending {
		if a == client {
			same++
		}
	}
	switch {
	case s.isStopped:
		return &proxy.Refusal{Reason: proxy.Draining}
	case len(s.pending) >= maxPending || same >= maxPendingPerClient:
		return &proxy.Refusal{
			Reason: proxy.TooFast, RetryAfter: time.Second, Detail: "too many WebRTC sessions are still connecting",
		}
	}
	s.running.Add(1)
	s.byID[c.id], s.pending[c] = c, client
	return nil
}

// addUfrag routes the checks for a new username fragment to c. The previous one stays valid, because the peer uses it
// until its ICE restart has succeeded.
func (s *Server) addUfrag(c *session, ufrag string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID[c.id] == c {
		delete(s.byUfrag, c.ufrags[1])
		s.byUfrag[ufrag], c.ufrags = c, [2]string{ufrag, c.ufrags[0]}
	}
}

func (s *Server) markConnected(c *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.pending, c)
}

func (s *Server) remove(c *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, c.id)
	delete(s.pending, c)
	for _, ufrag := range c.ufrags {
		delete(s.byUfrag, ufrag)
	}
	for _, addr := range c.addrs {
		s.unclaim(addr, c)
	}
	s.running.Done()
}

func (s *Server) find(id string) *session {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.byID[id]
}
