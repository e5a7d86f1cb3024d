package multicast

import (
	"net"

	"golang.org/x/sys/unix"
)

// onlyJoined keeps groups away that other sockets of the machine have joined: Linux would give them to all on the port.
func restrictToJoined(c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	if cerr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MULTICAST_ALL, 0) }); cerr != nil {
		return cerr
	}
	return err
}
