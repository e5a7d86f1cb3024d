//go:build !race

package tcp

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// Bounds of one write.
const (
	maxWriteSize = 256 << 10 // bytes: some 50 µs
	maxIovecs    = 8
)

type conn struct {
	*net.TCPConn
	raw syscall.RawConn
}

// Of returns c, at less cost if it is a connection of TCP.
func Of(c net.Conn) net.Conn {
	tcpConn, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcpConn.SyscallConn()
	if err != nil {
		return c // closed already: it will say so
	}
	return &conn{tcpConn, raw}
}

// A call is one that a connection makes when its socket is ready.
type rawCall struct {
	trap     uintptr // of the system call
	ptr      unsafe.Pointer
	size     int  // of what is there, as the call counts it
	blocking bool // until the socket is ready

	n     int
	errno syscall.Errno
	iovs  [maxIovecs]syscall.Iovec
	try   func(fd uintptr) bool // c.once, made once
}

var callPool = sync.Pool{New: func() any {
	c := &rawCall{}
	c.try = c.attempt
	return c
}}

// once makes the call, and reports whether that was all: else it is called again when the socket is ready.
func (c *rawCall) attempt(fd uintptr) (done bool) {
	c.n, c.errno = 0, syscall.EINTR
	for c.errno == syscall.EINTR {
		n, _, errno := syscall.RawSyscall(c.trap, fd, uintptr(c.ptr), uintptr(c.size))
		c.n, c.errno = int(n), errno
	}
	if c.errno != 0 {
		c.n = 0
	}
	return !c.blocking || c.errno != syscall.EAGAIN
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return c.TCPConn.Read(b)
	}
	x := callPool.Get().(*rawCall)
	defer callPool.Put(x)
	x.trap, x.ptr, x.size, x.blocking = syscall.SYS_READ, unsafe.Pointer(&b[0]), len(b), true
	err := c.raw.Read(x.try)
	x.ptr = nil
	var failed *net.OpError
	switch {
	case errors.As(err, &failed):
		failed.Op = "read" // net/http looks at that
		return 0, err
	case err != nil:
		return 0, err
	case x.errno != 0:
		return 0, &net.OpError{Op: "read", Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError("read", x.errno)}
	case x.n == 0:
		return 0, io.EOF
	}
	return x.n, nil
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (n int, err error) {
	if len(b) > 0 && len(b) <= maxWriteSize {
		x := callPool.Get().(*rawCall)
		x.trap, x.ptr, x.size = syscall.SYS_WRITE, unsafe.Pointer(&b[0]), len(b)
		if n = c.write(x); n == len(b) {
			return n, nil
		}
	}
	m, err := c.TCPConn.Write(b[n:]) // it waits, or says what is wrong
	return n + m, err
}

// write makes a call once, and returns how many bytes the socket has taken.
func (c *conn) write(x *rawCall) int {
	defer callPool.Put(x)
	x.blocking = false
	err := c.raw.Write(x.try)
	x.ptr = nil
	clear(x.iovs[:]) // they keep what was written
	if err != nil {  // closed, or too late
		return 0
	}
	return x.n
}

// WriteBuffers writes v to c, and takes out of v what is written.
func WriteBuffers(c net.Conn, v *net.Buffers) (n int64, err error) {
	if c, ok := c.(*conn); ok && len(*v) <= maxIovecs {
		n = c.writev(v)
	}
	if len(*v) == 0 {
		return n, nil
	}
	m, err := v.WriteTo(c) // it waits, or says what is wrong
	return n + m, err
}

// writev writes what the socket takes at once, unless it is too much for one call.
func (c *conn) writev(v *net.Buffers) (taken int64) {
	size := 0
	for _, b := range *v {
		size += len(b)
	}
	if size == 0 || size > maxWriteSize {
		return 0
	}
	x := callPool.Get().(*rawCall)
	x.trap, x.ptr, x.size = syscall.SYS_WRITEV, unsafe.Pointer(&x.iovs[0]), 0
	for _, b := range *v {
		if len(b) > 0 {
			x.iovs[x.size].Base = &b[0]
			x.iovs[x.size].SetLen(len(b))
			x.size++
		}
	}
	taken = int64(c.write(x))
	left := taken
	for len(*v) > 0 && left >= int64(len((*v)[0])) {
		left -= int64(len((*v)[0]))
		(*v)[0] = nil
		*v = (*v)[1:]
	}
	if left > 0 {
		(*v)[0] = (*v)[0][left:]
	}
	return taken
}

// Write writes to a socket that does not block.
func Write(fd uintptr, b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	n, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
