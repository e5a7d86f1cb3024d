//go:build !portable

package rtsp

import (
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// isProgressing reports false once the peer has acknowledged none of the pending data for lag.
//
// TCP_USER_TIMEOUT is not a substitute. It also ends clients with small buffers that read a little all the time,
// because their window never opens for a full segment.
func (t *tcpAckProgress) isProgressing(raw syscall.RawConn, now time.Time, lag time.Duration) bool {
	q := tcpInfoQueries.Get().(*tcpInfoQuery)
	defer tcpInfoQueries.Put(q)
	if err := raw.Control(q.run); err != nil || q.errno != 0 {
		return true // the write timeout remains as a fallback
	}
	if info := &q.info; t.since.IsZero() || info.Bytes_acked != t.acked ||
		info.Unacked == 0 && info.Notsent_bytes == 0 {
		*t = tcpAckProgress{info.Bytes_acked, now}
	}
	return now.Sub(t.since) < lag
}

// A tcpInfoQuery is unix.GetsockoptTCPInfo without allocations, since it runs for every viewer each second.
type tcpInfoQuery struct {
	info  unix.TCPInfo
	errno syscall.Errno
	run   func(fd uintptr)
}

var tcpInfoQueries = sync.Pool{New: func() any {
	q := &tcpInfoQuery{}
	q.run = func(fd uintptr) {
		size := uint32(unsafe.Sizeof(q.info))
		_, _, q.errno = unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_INFO,
			uintptr(unsafe.Pointer(&q.info)), uintptr(unsafe.Pointer(&size)), 0)
	}
	return q
}}
