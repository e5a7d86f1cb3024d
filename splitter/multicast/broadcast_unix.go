//go:build unix

package multicast

import (
	"net"

	"golang.org/x/sys/unix"
)

// noBroadcast has the kernel refuse what would go to everybody in a segment. Go allows it for each socket.
func disableBroadcast(c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	if cerr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BROADCAST, 0) }); cerr != nil {
		return cerr
	}
	return err
}
