//go:build unix

package tcp

import "syscall"

// IsQuiet reports whether a non-blocking socket is open and has nothing to read. It may consume a byte.
func IsQuiet(socket syscall.RawConn) bool {
	var errno error
	err := socket.Read(func(fd uintptr) bool {
		var b [1]byte
		_, errno = syscall.Read(int(fd), b[:])
		return true
	})
	return err == nil && errno == syscall.EAGAIN
}
