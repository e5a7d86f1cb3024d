package rtsp

import (
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// takes reports false once the far end has acknowledged nothing for lag of what waits for it.
//
// TCP_USER_TIMEOUT does not serve: it also ends viewers with small buffers who take a little all the
// time, as their window never opens for the whole of the next segment.
func (t *ackProgress) isProgressing(raw syscall.RawConn, now time.Time, lag time.Duration) bool {
	q := tcpInfoQueries.Get().(*tcpInfoQuery)
	defer tcpInfoQueries.Put(q)
	if err := raw.Control(q.run); err != nil || q.errno != 0 {
		return true // closed, or a full socket is what tells
	}
	if info := &q.info; t.since.IsZero() || info.Bytes_acked != t.acked || info.Unacked == 0 && info.Notsent_bytes == 0 {
		*t = ackProgress{info.Bytes_acked, now}
	}
	return now.Sub(t.since) < lag
}

// A question is what unix.GetsockoptTCPInfo asks, and kept: it is asked about each viewer again and again.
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
