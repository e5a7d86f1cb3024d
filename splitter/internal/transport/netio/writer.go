package netio

import (
	"net"
	"slices"
	"syscall"
)

// A NonblockingWriter writes to a TCP socket without blocking. It keeps the bytes that the socket does not accept, and
// the caller must get them with TakeBacklog and send them.
type NonblockingWriter struct {
	raw   syscall.RawConn
	count func(n int) // counts the bytes that bypass the net.Conn

	backlog []byte

	b         []byte // the argument of the current write; n and err are its results
	n         int
	err       error
	writeFunc func(fd uintptr) bool // writeOnce, bound once to avoid an allocation per write
}

// NewNonblockingWriter returns nil if c supports only blocking writes, as under TLS.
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

// Write writes as much of b as the socket accepts, and copies the rest to the backlog. While there is a backlog, all of
// b joins it, which keeps the bytes in order.
func (d *NonblockingWriter) Write(b []byte) error {
	if d.HasBacklog() {
		d.backlog = append(d.backlog, b...)
		return nil
	}
	d.b, d.n, d.err = b, 0, nil
	err := d.raw.Write(d.writeFunc)
	d.b = nil
	if err != nil { // the socket is closed
		return err
	}
	d.count(d.n)
	if d.n < len(b) {
		d.backlog = slices.Clone(b[d.n:]) // the caller may reuse b
	}
	return d.err
}

func (d *NonblockingWriter) writeOnce(fd uintptr) (done bool) {
	d.n, d.err = WriteSocket(fd, d.b)
	return true
}

// HasBacklog reports whether a write was incomplete.
func (d *NonblockingWriter) HasBacklog() bool { return len(d.backlog) > 0 }

// TakeBacklog returns and clears the bytes that were not written.
func (d *NonblockingWriter) TakeBacklog() []byte {
	rest := d.backlog
	d.backlog = nil
	return rest
}
