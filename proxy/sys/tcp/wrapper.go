package tcp

import (
	"io"
	"net"
	"net/http"
)

// CloseWrite half-closes a TCP or TLS connection. It returns [http.ErrNotSupported] if c has no such method.
func CloseWrite(c io.Writer) error {
	if w, ok := c.(interface{ CloseWrite() error }); ok {
		return w.CloseWrite()
	}
	return http.ErrNotSupported
}

// SocketOf returns the socket of a wrapper that allows reads which bypass it, or nil.
func SocketOf(wrapper io.Reader) *net.TCPConn {
	if c, ok := wrapper.(interface{ TCP() *net.TCPConn }); ok {
		return c.TCP()
	}
	return nil
}
