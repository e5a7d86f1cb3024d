package rtspclient

import (
	"net"
	"net/netip"

	"weir/proxy/format/rtp"
	"weir/proxy/sys/udp"
)

// A udpPair holds the RTP and RTCP sockets of a track, and the server's addresses.
type udpPair struct {
	rtp, rtcp     *net.UDPConn
	rtpTo, rtcpTo netip.AddrPort // zero if the server sent no server_port
	peer, source  netip.Addr     // datagrams are accepted from either
}

// listen binds the port pair on the local address of conn.
func (p *udpPair) listen(conn net.Conn) error {
	local := conn.LocalAddr().(*net.TCPAddr)
	pair, err := udp.Listen(net.UDPAddr{IP: local.IP, Zone: local.Zone})
	if err != nil {
		return err
	}
	p.rtp, p.rtcp = pair.RTP, pair.RTCP
	udp.SetReceiveBuffer(p.rtp, udp.BufferSize)
	return nil
}

func portOf(c *net.UDPConn) int { return c.LocalAddr().(*net.UDPAddr).Port }

// setPeer records the server's addresses from the RTSP connection and the Transport header.
func (p *udpPair) setPeer(conn net.Conn, tr setupTransportParams) {
	p.peer = conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	p.source = p.peer
	if tr.source.IsValid() {
		p.source = tr.source
	}
	if tr.rtp > 0 {
		p.rtpTo = netip.AddrPortFrom(p.source, uint16(tr.rtp))
	}
	if tr.rtcp > 0 {
		p.rtcpTo = netip.AddrPortFrom(p.source, uint16(tr.rtcp))
	}
}

// punchNAT sends empty RTP and RTCP packets, so that firewalls and NATs let the server's packets through.
func (p *udpPair) punchNAT(ownSSRC uint32) {
	empty := make([]byte, rtp.HeaderLen)
	empty[0] = 0x80
	p.send(p.rtp, empty, p.rtpTo)
	p.send(p.rtcp, appendReport(nil, ownSSRC, nil), p.rtcpTo)
}

// send sends one datagram if sock and to are set. It ignores errors, because delivery is best effort.
func (p *udpPair) send(sock *net.UDPConn, b []byte, to netip.AddrPort) {
	if sock != nil && to.IsValid() {
		_, _ = sock.WriteToUDPAddrPort(b, to)
	}
}

func (p *udpPair) close() {
	if p.rtp != nil {
		p.rtp.Close()
		p.rtcp.Close()
	}
}
