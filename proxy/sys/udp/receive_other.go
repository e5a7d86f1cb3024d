//go:build !linux || portable

package udp

import "net"

// NewReceiver returns c.ReadMsgUDPAddrPort.
func NewReceiver(c *net.UDPConn) ReceiveFunc { return c.ReadMsgUDPAddrPort }
