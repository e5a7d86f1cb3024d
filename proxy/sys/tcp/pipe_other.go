//go:build !linux || portable

package tcp

import (
	"errors"
	"net"
	"syscall"
)

// A Pipe moves bytes between sockets inside the kernel. Only Linux has them.
type Pipe struct{}

// GetPipe returns nil.
func GetPipe() *Pipe { return nil }

// Release does nothing.
func (*Pipe) Release() {}

// Read returns [errors.ErrUnsupported].
func (*Pipe) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

// Receive returns [errors.ErrUnsupported].
func (*Pipe) Receive(syscall.RawConn, int64) (int, error) { return 0, errors.ErrUnsupported }

// Send returns [errors.ErrUnsupported].
func (*Pipe) Send(*net.TCPConn) (int, error) { return 0, errors.ErrUnsupported }

// WritePages is WriteBuffers.
func WritePages(c net.Conn, v *net.Buffers) (int64, error) { return WriteBuffers(c, v) }

// BodyWriter returns WriteBuffers.
func BodyWriter(net.Buffers) func(net.Conn, *net.Buffers) (int64, error) { return WriteBuffers }
