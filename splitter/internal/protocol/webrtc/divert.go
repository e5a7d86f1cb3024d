package webrtc

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy/sys/udp"
)

// pathTimeout is how long after its offer a session may still select its path during an upgrade. Meanwhile the new
// process gets no datagrams from that peer's host, so an older offer counts as abandoned.
const pathTimeout = 2 * time.Second

// divert lets a session outlive an upgrade, after which the new process reads the port, and returns when it has ended.
// The selected path gets a socket of its own, unless it has one because it uses TCP. The other paths stop working.
// A session that has no path by the timeout ends.
func (s *Server) divert(c *session, timeout <-chan time.Time) {
	closeHost := s.awaitPath(c, timeout)
	switch p := c.agent.selected.Load(); {
	case p == nil:
		c.stop(errUpgraded)
	case p.tcp == nil:
		defer s.readDiverted(c, p.local, p.remote)()
	}
	closeHost()
	<-c.done
}

// awaitPath waits for a session that has only had its answer. The port of its checks is unknown, so it reads all that
// the host of its offer sends, until closeHost is called.
func (s *Server) awaitPath(c *session, timeout <-chan time.Time) (closeHost func()) {
	if c.agent.selected.Load() != nil {
		return func() {}
	}
	closeHost = s.readDiverted(c, netip.Addr{}, netip.AddrPortFrom(c.host, 0))
	select {
	case <-c.agent.connected:
	case <-c.ctx.Done():
	case <-timeout:
	}
	return closeHost
}

// readDiverted dispatches what remote sends to the port, until stop is called. If it cannot, it ends the session.
func (s *Server) readDiverted(c *session, local netip.Addr, remote netip.AddrPort) (stop func()) {
	s.diverting.Lock()
	defer s.diverting.Unlock()
	socket, err := udp.Divert(s.listener.UDPConn, local, remote)
	if err != nil {
		c.log.Warn("a WebRTC session cannot outlive the upgrade", zap.Error(err))
		c.stop(errUpgraded)
		return func() {}
	}
	udp.SetReceiveBuffer(socket, udp.BufferSize)
	bound := socket.LocalAddr().(*net.UDPAddr).IP
	var reader sync.WaitGroup
	reader.Go(func() { s.read(socket, func([]byte) net.IP { return bound }) })
	return func() {
		socket.Close()
		reader.Wait()
	}
}
