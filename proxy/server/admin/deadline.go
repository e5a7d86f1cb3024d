package admin

import (
	"errors"
	"net"
	"os"
	"time"
)

// writeTimeout is how long a write to an admin API client may go without progress before it fails.
const writeTimeout = 15 * time.Second

// A deadlineListener wraps each accepted connection in a deadlineConn, so that stalled writes time out.
type deadlineListener struct{ net.Listener }

// Accept implements [net.Listener].
func (l deadlineListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return deadlineConn{c}, nil
}

// A deadlineConn fails a write that makes no progress for writeTimeout. Unlike [http.Server.WriteTimeout], it does not
// limit the duration of a response, such as a profile.
type deadlineConn struct{ net.Conn }

// Write implements [net.Conn].
func (c deadlineConn) Write(b []byte) (n int, err error) {
	for {
		c.SetWriteDeadline(time.Now().Add(writeTimeout)) //nolint:errcheck // the write reports it
		m, err := c.Conn.Write(b[n:])
		if n += m; m == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
}

// CloseWrite lets net/http deliver an error response before it closes a connection with unread input.
func (c deadlineConn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}
