//go:build !race && !portable

package tcp

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Limits of one raw write.
const (
	maxWriteSize = 256 << 10 // bytes; takes about 50 µs
	maxIovecs    = 8
)

type conn struct {
	*net.TCPConn
	raw syscall.RawConn
}

// Of wraps a *net.TCPConn so that it uses raw system calls. It returns any other connection unchanged.
func Of(c net.Conn) net.Conn {
	tcpConn, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcpConn.SyscallConn()
	if err != nil {
		return c // already closed, which the next call on c reports
	}
	return &conn{tcpConn, raw}
}

// TCP returns the socket, for a BatchReader.
func (c *conn) TCP() *net.TCPConn { return c.TCPConn }

// A syscallArgs holds the arguments and results of a read or write system call.
type syscallArgs struct {
	trap     uintptr // system call number
	ptr      unsafe.Pointer
	size     int  // bytes at ptr, or iovecs for writev
	blocking bool // wait for the socket after EAGAIN

	n     int
	errno syscall.Errno
	iovs  [maxIovecs]syscall.Iovec
	try   func(fd uintptr) bool // c.attempt, bound once to avoid an allocation per call
}

var callPool = sync.Pool{New: func() any {
	c := &syscallArgs{}
	c.try = c.attempt
	return c
}}

// attempt makes the system call. If it returns false, the poller calls it again when the socket is ready.
func (a *syscallArgs) attempt(fd uintptr) (done bool) {
	a.n, a.errno = 0, syscall.EINTR
	for a.errno == syscall.EINTR {
		// Only sendto has a fourth argument.
		n, _, errno := syscall.RawSyscall6(a.trap, fd, uintptr(a.ptr), uintptr(a.size), syscall.MSG_MORE, 0, 0)
		a.n, a.errno = int(n), errno
	}
	if a.errno != 0 {
		a.n = 0
	}
	return !a.blocking || a.errno != syscall.EAGAIN
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return c.TCPConn.Read(b)
	}
	x := callPool.Get().(*syscallArgs)
	x.trap, x.ptr, x.size, x.blocking = syscall.SYS_READ, unsafe.Pointer(&b[0]), len(b), true
	err := c.raw.Read(x.try)
	x.ptr = nil
	n := x.n
	if err != nil || n == 0 {
		n, err = 0, c.readError(err, x.errno)
	}
	callPool.Put(x)
	return n, err
}

// readError returns why a read has no bytes. It is separate to keep the stack frame of Read small.
func (c *conn) readError(err error, errno syscall.Errno) error {
	switch {
	case err != nil:
		if failed, ok := errors.AsType[*net.OpError](err); ok {
			failed.Op = "read" // net/http checks Op
		}
		return err
	case errno != 0:
		return &net.OpError{
			Op: "read", Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError("read", errno),
		}
	}
	return io.EOF
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (n int, err error) {
	if len(b) > 0 && len(b) <= maxWriteSize {
		x := callPool.Get().(*syscallArgs)
		x.trap, x.ptr, x.size = syscall.SYS_WRITE, unsafe.Pointer(&b[0]), len(b)
		if n = c.write(x); n == len(b) {
			return n, nil
		}
	}
	m, err := c.TCPConn.Write(b[n:]) // blocks, or reports the error
	return n + m, err
}

// write makes one non-blocking system call, and returns the number of bytes written.
func (c *conn) write(x *syscallArgs) int {
	defer callPool.Put(x)
	x.blocking = false
	err := c.raw.Write(x.try)
	x.ptr = nil
	clear(x.iovs[:]) // do not keep the buffers alive
	if err != nil {  // closed, or past the deadline
		return 0
	}
	return x.n
}

// WriteAhead writes as much of b as c accepts without blocking, and returns that length. The kernel holds those bytes
// back for the next write, which must follow at once (MSG_MORE).
func WriteAhead(c net.Conn, b []byte) int {
	socket, ok := c.(*conn)
	if !ok || len(b) == 0 {
		return 0
	}
	x := callPool.Get().(*syscallArgs)
	x.trap = unix.SYS_SENDTO
	x.ptr, x.size = unsafe.Pointer(&b[0]), len(b)
	return socket.write(x)
}

// WriteBuffers writes v to c, and removes the written bytes from v.
func WriteBuffers(c net.Conn, v *net.Buffers) (n int64, err error) {
	if c, ok := c.(*conn); ok && len(*v) <= maxIovecs {
		n = c.writev(v)
	}
	if len(*v) == 0 {
		return n, nil
	}
	m, err := v.WriteTo(c) // blocks, or reports the error
	return n + m, err
}

// writev writes as much of v as the socket accepts without blocking. It writes nothing if v exceeds maxWriteSize.
func (c *conn) writev(v *net.Buffers) (taken int64) {
	size := 0
	for _, b := range *v {
		size += len(b)
	}
	if size == 0 || size > maxWriteSize {
		return 0
	}
	x := callPool.Get().(*syscallArgs)
	x.trap, x.ptr, x.size = syscall.SYS_WRITEV, unsafe.Pointer(&x.iovs[0]), 0
	for _, b := range *v {
		if len(b) > 0 {
			x.iovs[x.size].Base = &b[0]
			x.iovs[x.size].SetLen(len(b))
			x.size++
		}
	}
	n := c.write(x)
	consume(v, n)
	return int64(n)
}

// Write writes b to the non-blocking socket fd.
func Write(fd uintptr, b []byte) (int, error) { return transfer(syscall.SYS_WRITE, fd, b) }

func read(fd uintptr, b []byte) (int, error) { return transfer(syscall.SYS_READ, fd, b) }

func transfer(trap, fd uintptr, b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
