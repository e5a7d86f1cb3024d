//go:build unix

package tcp

import "syscall"

// SendIfQuiet calls send if a non-blocking socket is open and has nothing to read, and then waits until it has, or
// until its read deadline. It returns false if the socket was not quiet, and may then have consumed a byte.
//
// The check stands in for the read that package net would make before it waits.
func SendIfQuiet(socket syscall.RawConn, send func() (sent bool)) (wasQuiet bool) {
	socket.Read(func(fd uintptr) (done bool) { //nolint:errcheck // the next read reports it
		if wasQuiet {
			return true
		}
		var b [1]byte
		_, err := read(fd, b[:])
		wasQuiet = err == syscall.EAGAIN
		return !wasQuiet || !send()
	})
	return wasQuiet
}
