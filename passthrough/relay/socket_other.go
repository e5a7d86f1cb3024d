//go:build !unix

package relay

import (
	"net"
	"syscall"
)

// rawConn is nil here: every read takes what comes first.
func rawConn(net.Conn) syscall.RawConn { return nil }

func isReadable(uintptr) bool { return true }

func setLowWater(uintptr, int) {}
