//go:build !linux || portable

package front

import (
	"net"
	"syscall"
)

// unackedBytes is not implemented on this system.
func unackedBytes(*net.TCPConn) (n int, ok bool) { return 0, false }

// hasHungUp is not implemented on this system, where only a failed write shows it.
func hasHungUp(*net.TCPConn) bool { return false }

// tryWrite writes nothing, and returns 0.
func tryWrite(syscall.RawConn, []byte) int { return 0 }

// limitUnsent does nothing.
func limitUnsent(syscall.RawConn, int) {}
