//go:build !unix

package netio

import (
	"errors"
	"net"
	"syscall"
)

// rawConn is nil here: every viewer is served by a goroutine that may wait.
func RawConn(*net.TCPConn) syscall.RawConn { return nil }

// WriteSocket is never called, since RawConn returns nil.
func WriteSocket(uintptr, []byte) (int, error) { return 0, errors.ErrUnsupported }
