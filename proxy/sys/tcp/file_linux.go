//go:build !portable

package tcp

import (
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"weir/proxy/sys/host"

	"golang.org/x/sys/unix"
)

const (
	// A body gets a file if it has such a size, and is sent minFileHits times within fileTTL. Making the file costs as
	// much as several responses save.
	minFileSize = 64 << 10
	maxFileSize = 16 << 20
	minFileHits = 8
	fileTTL     = 4 * time.Second

	// The bounds of the process. Each file counts as at least maxFileBytes/maxFiles.
	maxFileBytes = 64 << 20
	maxFiles     = 128
	maxBodies    = 4096

	// The kernel takes a reference to each page that it sends. In a huge page those share one counter, which saves a
	// cache miss per 4 KiB, and 13% of the CPU of 300 HLS viewers. A file is rounded up to huge pages if its body has
	// such a size, has had its minFileHits within hugeHitInterval, and half of maxFileBytes is free.
	hugePageSize    = 2 << 20
	minHugeSize     = 256 << 10
	hugeHitInterval = 500 * time.Millisecond

	maxSendfileSize = 1 << 20 // bytes; takes as long as a raw write
)

// A bodyKey identifies an immutable body. Its pointers keep that memory from being reused.
type bodyKey struct {
	first, last *byte
	size        int64
}

// A bodyFile is the copy of a body in a file in RAM (memfd_create(2)). Unlike memory that is lent by WritePages, it can
// be closed while sockets still refer to its pages.
type bodyFile struct {
	size       int64
	firstHit   time.Time
	isHuge     bool                    // set before fill
	hits, cost int64                   // guarded by bodies.mu
	file       atomic.Pointer[os.File] // nil until the copy is complete
}

var bodies = struct {
	mu     sync.Mutex
	recent map[bodyKey]*bodyFile
	bytes  int64 // the sum of their costs
}{recent: map[bodyKey]*bodyFile{}}

// BodyWriter returns a function like WriteBuffers, for a header followed by body, whose bytes must never change. If
// the same body has been sent often in the last seconds, the function sends it by sendfile(2), without a copy.
func BodyWriter(body net.Buffers) func(net.Conn, *net.Buffers) (int64, error) {
	size := sizeOf(body)
	if size < minFileSize || size > maxFileSize {
		return WriteBuffers
	}
	b, mustFill := countHit(bodyKey{unsafe.SliceData(body[0]), unsafe.SliceData(body[len(body)-1]), size})
	if mustFill {
		b.fill(body)
	}
	if b == nil || b.file.Load() == nil {
		return WriteBuffers
	}
	return b.write
}

func sizeOf(v net.Buffers) (size int64) {
	for _, b := range v {
		size += int64(len(b))
	}
	return size
}

// countHit returns the state of a body, or nil if there are too many.
func countHit(key bodyKey) (b *bodyFile, mustFill bool) {
	bodies.mu.Lock()
	defer bodies.mu.Unlock()
	if b = bodies.recent[key]; b == nil {
		if len(bodies.recent) == maxBodies {
			return nil, false
		}
		added := &bodyFile{size: key.size, firstHit: time.Now()}
		time.AfterFunc(fileTTL, func() { forget(key, added) })
		b, bodies.recent[key] = added, added
	}
	b.hits++
	if b.hits != minFileHits {
		return b, false
	}
	isHot := b.size >= minHugeSize && time.Since(b.firstHit) < hugeHitInterval
	b.isHuge = isHot && bodies.bytes < maxFileBytes/2
	cost := max(b.fileSize(), maxFileBytes/maxFiles)
	if int64(bodies.bytes+cost) > host.Budget(maxFileBytes) {
		return b, false
	}
	b.cost = cost
	bodies.bytes += cost
	return b, true
}

func (b *bodyFile) fileSize() int64 {
	if b.isHuge {
		return (b.size + hugePageSize - 1) &^ (hugePageSize - 1)
	}
	return b.size
}

// forget closes a body's file. Responses that are in progress copy their rest.
func forget(key bodyKey, b *bodyFile) {
	bodies.mu.Lock()
	delete(bodies.recent, key)
	bodies.bytes -= b.cost
	b.cost = 0
	bodies.mu.Unlock()
	if f := b.file.Load(); f != nil { // the garbage collector closes one that is still being filled
		f.Close()
	}
}

// fill creates the file. If that fails, the body is copied for each response.
func (b *bodyFile) fill(body net.Buffers) {
	fd, err := unix.MemfdCreate("body", unix.MFD_CLOEXEC)
	if err != nil {
		return
	}
	unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_NOATIME) //nolint:errcheck // it only saves time
	f := os.NewFile(uintptr(fd), "body")
	for _, piece := range body {
		if _, err := f.Write(piece); err != nil {
			f.Close()
			return
		}
	}
	if b.isHuge && f.Truncate(b.fileSize()) == nil {
		collapse(fd, int(b.fileSize()))
	}
	b.file.Store(f)
}

// collapse tries to move a file into huge pages, which needs Linux 6.1. That takes a mapping at an aligned address.
func collapse(fd, size int) {
	space, err := unix.Mmap(-1, 0, size+hugePageSize, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return
	}
	defer unix.Munmap(space) //nolint:errcheck // it is a whole mapping
	aligned := space[-uintptr(unsafe.Pointer(&space[0]))%hugePageSize:][:size]
	const flags = unix.MAP_SHARED | unix.MAP_FIXED
	if _, err := unix.MmapPtr(fd, 0, unsafe.Pointer(&aligned[0]), uintptr(size), unix.PROT_READ, flags); err == nil {
		unix.Madvise(aligned, unix.MADV_COLLAPSE) //nolint:errcheck // the file keeps its small pages
	}
}

// write sends v, which is the unsent end of a header and the body.
func (b *bodyFile) write(c net.Conn, v *net.Buffers) (int64, error) {
	before := sizeOf(*v)
	file, _ := b.file.Load().SyscallConn() // fails only for a nil file
	if socket, ok := c.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			raw.Write(func(to uintptr) bool { //nolint:errcheck // WriteBuffers reports it
				var errno syscall.Errno
				file.Control(func(from uintptr) { errno = b.send(to, from, v) }) //nolint:errcheck // it has expired
				return errno != unix.EAGAIN
			})
		}
	}
	_, err := WriteBuffers(c, v) // the rest, if the file has expired or sendfile is forbidden
	return before - sizeOf(*v), err
}

// send writes v to a socket without blocking, and returns why it has stopped early.
func (b *bodyFile) send(socket, file uintptr, v *net.Buffers) (errno syscall.Errno) {
	for n := uintptr(1); len(*v) > 0 && n > 0; consume(v, int(n)) {
		if offset := int(b.size - sizeOf(*v)); offset >= 0 { // off_t is a C long
			n, _, errno = unix.RawSyscall6(unix.SYS_SENDFILE, socket, file, uintptr(unsafe.Pointer(&offset)),
				uintptr(min(b.size-int64(offset), maxSendfileSize)), 0, 0)
		} else {
			header := (*v)[0]
			n, _, errno = unix.RawSyscall6(unix.SYS_SENDTO, socket, uintptr(unsafe.Pointer(unsafe.SliceData(header))),
				uintptr(len(header)), unix.MSG_MORE, 0, 0)
		}
		if errno != 0 {
			return errno
		}
	}
	return 0
}
