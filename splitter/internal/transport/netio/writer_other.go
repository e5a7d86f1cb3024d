//go:build !unix || portable

package netio

import (
	"errors"
	"net"
	"syscall"
)

// RawConn returns nil on this platform, so every viewer is served by its own goroutine.
func RawConn(*net.TCPConn) syscall.RawConn { return nil }

// WriteSocket is never called, since RawConn returns nil.
func WriteSocket(uintptr, []byte) (int, error) { return 0, errors.ErrUnsupported }
