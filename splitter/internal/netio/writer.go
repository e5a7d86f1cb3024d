package netio

import (
	"net"
	"slices"
	"syscall"
)

// A direct writes to a socket without waiting, and keeps what that does not take.
type NonblockingWriter struct {
	raw   syscall.RawConn
	count func(n int) // what goes past the connection

	backlog []byte

	b         []byte // that is being written, and how far
	n         int
	err       error
	writeFunc func(fd uintptr) bool // d.once, made once
}

// newDirect returns nil for connections that can only wait.
func NewNonblockingWriter(c net.Conn) *NonblockingWriter {
	open, ok := c.(interface {
		TCP() *net.TCPConn
		Sent(n int)
	})
	if !ok {
		return nil
	}
	raw := RawConn(open.TCP())
	if raw == nil {
		return nil
	}
	d := &NonblockingWriter{raw: raw, count: open.Sent}
	d.writeFunc = d.writeOnce
	return d
}

func (d *NonblockingWriter) Write(b []byte) error {
	if d.HasBacklog() {
		d.backlog = append(d.backlog, b...)
		return nil
	}
	d.b, d.n, d.err = b, 0, nil
	err := d.raw.Write(d.writeFunc)
	d.b = nil
	if err != nil { // it is closed
		return err
	}
	d.count(d.n)
	if d.n < len(b) {
		d.backlog = slices.Clone(b[d.n:]) // b may be lent
	}
	return d.err
}

func (d *NonblockingWriter) writeOnce(fd uintptr) (done bool) {
	d.n, d.err = WriteSocket(fd, d.b)
	return true
}

// full reports whether something is left.
func (d *NonblockingWriter) HasBacklog() bool { return len(d.backlog) > 0 }

// take returns what is left, which is the caller's then.
func (d *NonblockingWriter) TakeBacklog() []byte {
	rest := d.backlog
	d.backlog = nil
	return rest
}
