//go:build unix

package multicast

import (
	"net"

	"golang.org/x/sys/unix"
)

// disableBroadcast clears SO_BROADCAST, which Go sets on every UDP socket, so that the kernel refuses broadcasts.
func disableBroadcast(c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	if cerr := raw.Control(
		func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BROADCAST, 0) }); cerr != nil {
		return cerr
	}
	return err
}
