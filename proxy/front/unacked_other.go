//go:build !linux

package front

import "net"

// unackedBytes: other systems are not asked.
func unackedBytes(*net.TCPConn) (n int, ok bool) { return 0, false }
