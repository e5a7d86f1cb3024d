package multicast

import (
	"net"

	"golang.org/x/sys/unix"
)

// restrictToJoined clears IP_MULTICAST_ALL. Otherwise Linux also delivers the groups that other sockets have joined on
// the same port.
func restrictToJoined(c *net.UDPConn) error {
	return clearOption(c, unix.IPPROTO_IP, unix.IP_MULTICAST_ALL)
}
