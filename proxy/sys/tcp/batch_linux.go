//go:build !portable

package tcp

import (
	"io"
	"net"
	"syscall"
)

// pollableSocket returns the socket of a connection, or nil if it exposes none or is closed.
func pollableSocket(conn io.Reader) (socket syscall.RawConn) {
	if c, ok := conn.(interface{ TCP() *net.TCPConn }); ok {
		conn = c.TCP()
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

// setLowWater sets SO_RCVLOWAT. It fails only on a closed connection, which the next read reports.
func (r *BatchReader) setLowWater(bytes int) {
	_ = r.socket.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, bytes)
	})
}
