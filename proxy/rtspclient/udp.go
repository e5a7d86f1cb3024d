package rtspclient

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"weir/proxy/rtp"
	"weir/proxy/udp"
)

const pairTries = 100

// A udpPair holds the RTP and RTCP sockets of a track, and the server's addresses.
type udpPair struct {
	rtp, rtcp     *net.UDPConn
	rtpTo, rtcpTo netip.AddrPort // zero if the server sent no server_port
	peer, source  netip.Addr     // datagrams are accepted from either
}

// listen binds the port pair on the local address of conn.
func (p *udpPair) listen(conn net.Conn) (err error) {
	local := conn.LocalAddr().(*net.TCPAddr)
	p.rtp, p.rtcp, err = listenPair(local.IP, local.Zone)
	if err != nil {
		return err
	}
	udp.SetReceiveBuffer(p.rtp, udp.BufferSize)
	return nil
}

// listenPair binds an even port and the next one (RFC 3550 §11).
func listenPair(ip net.IP, zone string) (even, odd *net.UDPConn, err error) {
	listen := func(port int) (*net.UDPConn, error) {
		return net.ListenUDP("udp", &net.UDPAddr{IP: ip, Port: port, Zone: zone})
	}
	for range pairTries {
		a, err := listen(0)
		if err != nil {
			return nil, nil, fmt.Errorf("bind UDP: %w", err)
		}
		port := portOf(a)
		b, err := listen(port ^ 1)
		switch {
		case err != nil:
			a.Close() // the adjacent port is in use; try again
		case port%2 == 0:
			return a, b, nil
		default:
			return b, a, nil
		}
	}
	return nil, nil, errors.New("bind UDP: no free pair of ports")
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
