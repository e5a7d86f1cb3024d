//go:build unix

package multicast

import (
	"cmp"
	"net"

	"golang.org/x/sys/unix"
)

// disableBroadcast clears SO_BROADCAST, which Go sets on every UDP socket, so that the kernel refuses broadcasts.
func disableBroadcast(c *net.UDPConn) error {
	return clearOption(c, unix.SOL_SOCKET, unix.SO_BROADCAST)
}

func clearOption(c *net.UDPConn, level, option int) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, option, 0) })
	return cmp.Or(controlErr, err)
}
