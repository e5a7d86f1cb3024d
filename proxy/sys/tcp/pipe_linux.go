//go:build !portable

package tcp

import (
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	pipeSize = 256 << 10
	// maxPipes bounds the pipes of the process. Together they take half of the kernel's default allowance for an
	// unprivileged user (fs.pipe-user-pages-soft), beyond which all of that user's new pipes are tiny.
	maxPipes = 128
)

// A Pipe moves bytes to a socket inside the kernel, by splice(2). It is not safe for concurrent use.
type Pipe struct {
	r, w     uintptr
	buffered int
}

var (
	openPipes atomic.Int32
	idlePipes sync.Pool // of *Pipe; the garbage collector closes those that it drops

	// devNull takes the bytes that are left in a released pipe.
	devNull = sync.OnceValues(func() (int, error) { return unix.Open(os.DevNull, unix.O_WRONLY|unix.O_CLOEXEC, 0) })
)

// GetPipe returns an empty pipe, which the caller must release. It returns nil if none is available.
func GetPipe() *Pipe {
	if p, ok := idlePipes.Get().(*Pipe); ok {
		return p
	}
	var fds [2]int
	_, err := devNull()
	if openPipes.Add(1) > maxPipes || err != nil || unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK) != nil {
		openPipes.Add(-1)
		return nil
	}
	p := &Pipe{r: uintptr(fds[0]), w: uintptr(fds[1])}
	if _, err := unix.FcntlInt(p.w, unix.F_SETPIPE_SZ, pipeSize); err != nil { // a tiny pipe costs more than copying
		closePipe(fds)
		return nil
	}
	runtime.AddCleanup(p, closePipe, fds)
	return p
}

func closePipe(fds [2]int) {
	unix.Close(fds[0]) //nolint:errcheck // nothing is lost
	unix.Close(fds[1]) //nolint:errcheck // as above
	openPipes.Add(-1)
}

// Release discards what is left in p, and makes it available again. p may be nil.
func (p *Pipe) Release() {
	if p == nil {
		return
	}
	if p.buffered > 0 {
		null, _ := devNull()      // GetPipe has checked it
		p.flush(uintptr(null), 0) //nolint:errcheck // p.buffered shows the result
	}
	if p.buffered == 0 {
		idlePipes.Put(p)
	}
}

// splice moves up to n bytes without blocking.
func splice(from, to uintptr, n int, flags uintptr) (int, syscall.Errno) {
	for {
		m, _, errno := unix.RawSyscall6(unix.SYS_SPLICE, from, 0, to, 0, uintptr(n), flags|unix.SPLICE_F_NONBLOCK)
		switch errno {
		case 0:
			return int(m), 0
		case unix.EINTR:
		default:
			return 0, errno
		}
	}
}

// flush moves bytes to fd until p is empty or that fails, such as with EAGAIN.
func (p *Pipe) flush(fd, flags uintptr) (errno syscall.Errno) {
	for p.buffered > 0 && errno == 0 {
		var n int
		n, errno = splice(p.r, fd, p.buffered, flags)
		p.buffered -= n
	}
	return errno
}

// Receive waits for bytes from a socket, and moves at most limit of them into p, which must be empty.
func (p *Pipe) Receive(socket syscall.RawConn, limit int64) (int, error) {
	var errno syscall.Errno
	err := socket.Read(func(fd uintptr) bool {
		p.buffered, errno = splice(fd, p.w, int(min(limit, pipeSize)), 0)
		return errno != unix.EAGAIN
	})
	switch {
	case err != nil:
		return 0, err
	case errno != 0:
		return 0, os.NewSyscallError("splice", errno)
	case p.buffered == 0:
		return 0, io.EOF
	}
	return p.buffered, nil
}

// Send moves all bytes from p to c. After a timeout, it may be called again.
func (p *Pipe) Send(c *net.TCPConn) (int, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var errno syscall.Errno
	before := p.buffered
	err = raw.Write(func(fd uintptr) bool {
		errno = p.flush(fd, 0)
		return errno != unix.EAGAIN
	})
	if err == nil && errno != 0 {
		err = os.NewSyscallError("splice", errno)
	}
	return before - p.buffered, err
}

// Read implements [io.Reader], for destinations other than a socket. It returns [io.EOF] when p is empty.
func (p *Pipe) Read(b []byte) (int, error) {
	if p.buffered == 0 {
		return 0, io.EOF
	}
	n, err := unix.Read(int(p.r), b)
	n = max(n, 0)
	p.buffered -= n
	return n, os.NewSyscallError("read", err)
}

// WritePages is like WriteBuffers, but gives the kernel references to the memory of v instead of copies, by
// vmsplice(2). The kernel reads that memory after WritePages has returned, and does not report when it has finished.
// The caller must therefore never write to those pages again; it may unmap them. The first buffer, which is usually a
// header, is copied.
//
// WritePages holds no pipe while it waits for the socket.
func WritePages(c net.Conn, v *net.Buffers) (sent int64, err error) {
	if socket, ok := c.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			w := pageWriter{rest: v, all: len(*v)}
			raw.Write(w.attempt) //nolint:errcheck // WriteBuffers reports it
			sent = w.sent
		}
	}
	n, err := WriteBuffers(c, v) // the rest, if there is no pipe or vmsplice is forbidden
	return sent + n, err
}

// A pageWriter is the state of one call of WritePages.
type pageWriter struct {
	rest *net.Buffers
	all  int // the number of buffers at the start
	sent int64
}

// attempt writes to the socket fd. It returns false if that would block.
func (w *pageWriter) attempt(fd uintptr) (done bool) {
	p := GetPipe()
	if p == nil {
		return true
	}
	defer p.Release()
	for len(*w.rest) > 0 {
		flags := uintptr(0)
		if !p.loadAll(*w.rest, len(*w.rest) == w.all) {
			flags = unix.SPLICE_F_MORE
		}
		loaded := p.buffered
		errno := p.flush(fd, flags)
		consume(w.rest, loaded-p.buffered)
		if w.sent += int64(loaded - p.buffered); errno != 0 || loaded == 0 {
			return errno != unix.EAGAIN
		}
	}
	return true
}

// loadAll puts as much of v as fits into the empty pipe p, and reports whether that was all.
func (p *Pipe) loadAll(v net.Buffers, copiesFirst bool) bool {
	for i, b := range v {
		if len(b) > 0 && p.load(b, i == 0 && copiesFirst) < len(b) {
			return false
		}
	}
	return true
}

// load puts as much of b as fits into p, as a copy or by reference, and returns that length.
func (p *Pipe) load(b []byte, mustCopy bool) int {
	var n uintptr
	var errno syscall.Errno
	if mustCopy {
		n, _, errno = unix.RawSyscall(unix.SYS_WRITE, p.w, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	} else {
		iov := unix.Iovec{Base: &b[0]}
		iov.SetLen(len(b))
		n, _, errno = unix.RawSyscall6(unix.SYS_VMSPLICE, p.w, uintptr(unsafe.Pointer(&iov)), 1, unix.SPLICE_F_NONBLOCK,
			0, 0)
	}
	if errno != 0 {
		return 0
	}
	p.buffered += int(n)
	return int(n)
}
