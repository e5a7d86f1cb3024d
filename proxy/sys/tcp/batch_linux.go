//go:build !portable

package tcp

import (
	"io"
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// pollableSocket returns the socket of a connection, or nil if it exposes none or is closed.
func pollableSocket(conn io.Reader) (socket syscall.RawConn) {
	if c := SocketOf(conn); c != nil {
		conn = c
	}
	if c, _ := conn.(*net.TCPConn); c != nil {
		socket, _ = c.SyscallConn()
	}
	return socket
}

func (r *BatchReader) readSocket(fd uintptr) (done bool) {
	r.n, r.err = read(fd, r.buf)
	r.n = max(r.n, 0)
	return true
}

// awaitInput blocks until a read would return bytes or an error. It may return sooner.
func (r *BatchReader) awaitInput() {
	hasWaited := false
	_ = r.socket.Read(func(fd uintptr) (done bool) { // the next read reports a failure
		if hasWaited {
			return true
		}
		hasWaited = true
		return isReadable(fd) // the network poller reports only what arrives from now on
	})
}

// isReadable reports whether a read of a non-blocking socket would return anything but EAGAIN.
func isReadable(fd uintptr) bool {
	var b [1]byte
	_, _, errno := syscall.RawSyscall6(unix.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&b[0])), 1, unix.MSG_PEEK, 0, 0)
	return errno != syscall.EAGAIN
}

// setLowWater sets SO_RCVLOWAT.
func (r *BatchReader) setLowWater(bytes int) {
	r.setOption(unix.SOL_SOCKET, unix.SO_RCVLOWAT, int32(bytes))
}

// acknowledge sends a delayed ACK now. Under Nagle's algorithm, the rest of a frame would wait 40 ms for it.
func (r *BatchReader) acknowledge() { r.setOption(unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) }

// setOption fails only on a closed connection, which the next read reports. The call cannot block, so it is a raw one,
// like the reads.
func (r *BatchReader) setOption(level, name uintptr, value int32) {
	_ = r.socket.Control(func(fd uintptr) {
		_, _, _ = syscall.RawSyscall6(unix.SYS_SETSOCKOPT, fd, level, name,
			uintptr(unsafe.Pointer(&value)), unsafe.Sizeof(value), 0)
	})
}
