//go:build !unix || portable

package passthrough

import (
	"net"
	"syscall"
)

// rawConn returns nil on this platform, which disables batching.
func rawConn(net.Conn) syscall.RawConn { return nil }

func isReadable(uintptr) bool { return true }

func setLowWater(uintptr, int) {}
