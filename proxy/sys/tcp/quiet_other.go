//go:build !unix || portable

package tcp

import (
	"errors"
	"syscall"
)

// SendIfQuiet fails, because this system cannot poll a socket for its state.
func SendIfQuiet(syscall.RawConn, func() error) error { return errors.ErrUnsupported }
