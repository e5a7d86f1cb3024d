//go:build !portable

package front

import (
	"net"

	"golang.org/x/sys/unix"
)

// unackedBytes returns the number of unacknowledged bytes in the send buffer (SIOCOUTQ, tcp(7)).
func unackedBytes(c *net.TCPConn) (n int, ok bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, false
	}
	var errno error
	err = raw.Control(func(fd uintptr) { n, errno = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	return n, err == nil && errno == nil
}
