package front

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// A ProtocolListener is a listener for a protocol other than HTTP and RTSP.
type ProtocolListener struct {
	proxy.ListenerSpec
	Addr string // empty disables it
}

func (l *ProtocolListener) usesTLS() bool { return l.TLS && l.Addr != "" }

// Declare defines a flag on fs for each listener.
func (o *Options) Declare(fs *flag.FlagSet, listeners []proxy.ListenerSpec) {
	for _, spec := range listeners {
		l := &ProtocolListener{ListenerSpec: spec}
		fs.StringVar(&l.Addr, l.Name, "", l.Usage)
		o.Protocols = append(o.Protocols, l)
	}
}

// A protocolPort is the bound socket of a ProtocolListener.
type protocolPort struct {
	*listener
	spec   proxy.ListenerSpec
	server proxy.ProtocolServer
}

// bindProtocols binds the enabled listeners of Options.Protocols.
func (f *Front) bindProtocols() error {
	for _, p := range f.cfg.Protocols {
		if p.Addr == "" {
			continue
		}
		server, ok := f.cfg.Servers[p.Protocol]
		if !ok {
			return fmt.Errorf("-%s: no mode in -mode serves this protocol", p.Name)
		}
		l, err := f.listenProtocol(p)
		if err != nil {
			return err
		}
		f.ports = append(f.ports, protocolPort{l, p.ListenerSpec, server})
		if p.AlsoTCP {
			tcp := proxy.ListenerSpec{Name: p.Name + "-tcp", Protocol: p.Protocol}
			if l, err = f.listen(tcp.Name, p.Addr, nil); err != nil {
				return err
			}
			f.ports = append(f.ports, protocolPort{l, tcp, server})
		}
	}
	return nil
}

func (f *Front) listenProtocol(p *ProtocolListener) (*listener, error) {
	if !p.UDP {
		var config *tls.Config
		if p.TLS {
			config = f.certs.tlsConfig(f.cfg.ClientAuth == "optional")
		}
		return f.listen(p.Name, p.Addr, config)
	}
	addr, err := net.ResolveUDPAddr("udp", p.Addr)
	if err != nil {
		return nil, fmt.Errorf("-%s: %w", p.Name, err)
	}
	socket, err := f.cfg.Estate.ListenUDP(addr)
	if err != nil {
		return nil, fmt.Errorf("listen for %s on %s: %w (choose another with -%[1]s)", p.Name, p.Addr,
			errors.Unwrap(err))
	}
	l := &listener{Listener: &packetSocket{socket: socket}, protocol: p.Name, gate: f.cfg.Gate}
	l.register(p.Name, f.cfg.Metrics)
	return l, nil
}

// Addr returns the address of the listener of Options.Protocols that has the given name, or nil if it is disabled.
func (f *Front) Addr(name string) net.Addr {
	for _, p := range f.ports {
		if p.spec.Name == name {
			return p.Addr()
		}
	}
	return nil
}

// listeners returns all listeners. Disabled ones are nil.
func (f *Front) listeners() []*listener {
	all := []*listener{f.rtsp, f.rtsps, f.http, f.https}
	for _, p := range f.ports {
		all = append(all, p.listener)
	}
	return all
}

func (f *Front) protocolStatus() map[string]*listenerStatus {
	all := map[string]*listenerStatus{}
	for _, p := range f.ports {
		all[p.spec.Name] = p.status()
	}
	return all
}

// serveProtocols starts the servers of all ports. accepting is done when the TCP listeners have been closed.
// releaseUDP makes the UDP servers stop reading their ports. stopUDP stops them, and waits for them.
func (f *Front) serveProtocols(ctx context.Context, accepting *sync.WaitGroup) (releaseUDP, stopUDP func()) {
	var wg sync.WaitGroup
	udp, cancel := context.WithCancel(ctx)
	reading, releaseUDP := context.WithCancel(udp)
	for _, p := range f.ports {
		if s, ok := p.Listener.(*packetSocket); ok {
			wg.Go(func() { f.servePackets(udp, reading, p, s) })
		} else {
			accepting.Go(func() { f.acceptConns(ctx, p) })
		}
	}
	return releaseUDP, func() { cancel(); wg.Wait() }
}

func (f *Front) acceptConns(ctx context.Context, p protocolPort) {
	for {
		c, err := p.Accept()
		if err != nil {
			return
		}
		ctx, cancel := context.WithCancel(ctx)
		f.track(c, cancel)
		go f.serveConn(proxy.WithStopper(ctx, &abortableRequest{cancel: cancel}), p, c.(*conn))
	}
}

func (f *Front) serveConn(ctx context.Context, p protocolPort, c *conn) {
	defer proxy.Recover(f.log, proxy.ScopeConn, nil)
	defer f.untrack(c)
	defer proxy.StopperFrom(ctx).End()
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if f.awaitHandshake(ctx, c) != nil {
		return
	}
	deadline := time.Now().Add(f.cfg.RequestTimeout)
	stream, err := c.handshake(ctx, deadline)
	if err != nil || stream.SetDeadline(deadline) != nil {
		return
	}
	p.server.ServeConn(ctx, &proxy.ClientConn{
		Conn: stream, Socket: c.TCP(), OnSent: c.Sent, OnReceived: c.countReceived,
		Client: proxy.Viewer{
			Addr: addrPort(c.RemoteAddr()), Protocol: p.spec.Protocol, Secure: p.spec.TLS, Certificate: c.certName,
		},
	})
}

// A packetSocket stands in for the net.Listener of a UDP port. Closing it refuses new sessions, and leaves the socket
// open for the existing ones.
type packetSocket struct {
	socket   *net.UDPConn
	isClosed atomic.Bool
}

func (s *packetSocket) Accept() (net.Conn, error) { return nil, errors.ErrUnsupported }
func (s *packetSocket) Addr() net.Addr            { return s.socket.LocalAddr() }
func (s *packetSocket) Close() error              { s.isClosed.Store(true); return nil }

func (f *Front) servePackets(ctx, reading context.Context, p protocolPort, s *packetSocket) {
	defer s.socket.Close()
	l := &proxy.PacketListener{
		UDPConn: s.socket, HandedOver: reading.Done(),
		Count: func(in, out int) { p.in.Add(uint64(in)); p.out.Add(uint64(out)) },
		Accept: func(client netip.AddrPort) (context.Context, func(), error) {
			if s.isClosed.Load() {
				return nil, nil, &proxy.Refusal{Reason: proxy.Draining}
			}
			return f.acceptSession(ctx, p.listener, client)
		},
	}
	if tcp, ok := f.Addr(p.spec.Name + "-tcp").(*net.TCPAddr); ok {
		l.TCPPort = tcp.Port
	}
	defer proxy.Recover(f.log.With(zap.String("protocol", p.spec.Name)), proxy.ScopeConn, nil)
	p.server.ServePackets(ctx, l)
}

// acceptSession counts a session over UDP like a connection.
func (f *Front) acceptSession(
	ctx context.Context, l *listener, client netip.AddrPort,
) (context.Context, func(), error) {
	release, err := l.gate.Accept(client.Addr().Unmap())
	if err != nil {
		l.countRefusal(client, err)
		return nil, nil, err
	}
	l.total.Add(1)
	l.open.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	session := &abortableRequest{cancel: cancel}
	f.track(session, cancel)
	return proxy.WithStopper(ctx, session), sync.OnceFunc(func() {
		cancel()
		release()
		l.open.Add(-1)
		f.untrack(session)
	}), nil
}
