//go:build !linux || portable

package front

import "net"

// unackedBytes is not implemented on this system.
func unackedBytes(*net.TCPConn) (n int, ok bool) { return 0, false }

// hasHungUp is not implemented on this system, where only a failed write shows it.
func hasHungUp(*net.TCPConn) bool { return false }
