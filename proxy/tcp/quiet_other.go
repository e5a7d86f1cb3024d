//go:build !unix

package tcp

import "syscall"

// IsQuiet returns false, because this system cannot poll a socket for its state.
func IsQuiet(syscall.RawConn) bool { return false }
