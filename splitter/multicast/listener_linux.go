package multicast

import (
	"net"

	"golang.org/x/sys/unix"
)

// restrictToJoined clears IP_MULTICAST_ALL. Otherwise Linux also delivers the groups that other sockets have joined on
// the same port.
func restrictToJoined(c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	if cerr := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MULTICAST_ALL,
			0)
	}); cerr != nil {
		return cerr
	}
	return err
}
