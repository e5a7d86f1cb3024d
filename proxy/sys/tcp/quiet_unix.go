//go:build unix && !portable

package tcp

import (
	"errors"
	"syscall"
)

var errNotQuiet = errors.New("the socket is closed or has unread bytes")

// SendIfQuiet calls send if a non-blocking socket is open and has nothing to read, and then waits until it has, or
// until its read deadline. It returns the error of send, or the reason why it has not called send. It may then have
// consumed a byte, unless that reason is a deadline that had passed before the check.
//
// The check stands in for the read that package net would make before it waits.
func SendIfQuiet(socket syscall.RawConn, send func() error) (err error) {
	isChecked := false
	readErr := socket.Read(func(fd uintptr) (done bool) {
		if isChecked {
			return true
		}
		isChecked, err = true, errNotQuiet
		var b [1]byte
		if _, errno := read(fd, b[:]); errno == syscall.EAGAIN {
			err = send()
		}
		return err != nil
	})
	if !isChecked {
		return readErr
	}
	return err // the next read reports readErr
}
