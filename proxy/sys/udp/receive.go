package udp

import "net/netip"

// A ReceiveFunc reads one datagram like [net.UDPConn.ReadMsgUDPAddrPort]. It is not safe for concurrent use.
type ReceiveFunc func(b, oob []byte) (n, oobn, flags int, from netip.AddrPort, err error)
