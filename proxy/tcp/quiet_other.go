//go:build !unix

package tcp

import "syscall"

// SendIfQuiet returns false, because this system cannot poll a socket for its state.
func SendIfQuiet(syscall.RawConn, func() bool) bool { return false }
