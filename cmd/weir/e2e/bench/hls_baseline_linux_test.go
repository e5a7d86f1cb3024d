//go:build e2e

package bench

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weir/splitter/splittertest"
)

// A baselineHLS is the cheapest possible LL-HLS server: one thread, one read per request, and one write of a prebuilt
// response. Its playlists and parts match Weir's for the benchmark source. It parses only the request target, and
// blocks on slow clients.
type baselineHLS struct {
	muxer  *splittertest.Muxer
	camera fragmentSource
	list   []byte            // the playlist response, with headers
	number int               // of the playlist
	ready  map[string][]byte // all other responses, by request target

	poll, listener int         // file descriptors
	seen           map[int]int // by connection, the number of the last playlist sent
	waiting        []int       // connections blocked on the next playlist
}

// baselineHLSMain runs a baselineHLS. It prints its address, and returns when stdin is closed.
func baselineHLSMain(stdin io.Reader, stdout io.Writer) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	admin, err := l.(*net.TCPListener).File()
	if err != nil {
		return err
	}
	defer admin.Close()
	s := &baselineHLS{ready: map[string][]byte{}, seen: map[int]int{}, listener: int(admin.Fd())}
	if s.poll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return os.NewSyscallError("epoll_create1", err)
	}
	s.muxer = splittertest.NewMuxer(splittertest.Options{
		Date: func(f *splittertest.Fragment) time.Time { return s.camera.began.Add(f.Begins) },
	})
	s.muxer.Add(s.camera.backlog()...)
	s.updatePlaylist()
	if err := s.watch(s.listener); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- s.serve() }()
	fmt.Fprintln(stdout, l.Addr())
	go func() {
		_, err := io.Copy(io.Discard, stdin)
		ended <- err
	}()
	return <-ended
}

func (s *baselineHLS) watch(fd int) error {
	return os.NewSyscallError("epoll_ctl",
		unix.EpollCtl(s.poll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}))
}

func (s *baselineHLS) serve() error {
	events, buf := make([]unix.EpollEvent, 256), make([]byte, 4096)
	for {
		n, err := unix.EpollWait(s.poll, events, int(time.Until(s.camera.due())/time.Millisecond)+1)
		if err != nil && err != unix.EINTR { //nolint:errorlint // always a plain number
			return os.NewSyscallError("epoll_wait", err)
		}
		for _, e := range events[:max(n, 0)] {
			if err := s.handle(int(e.Fd), buf); err != nil {
				return err
			}
		}
		for !time.Now().Before(s.camera.due()) {
			s.muxer.Add(s.camera.next())
			s.updatePlaylist()
		}
	}
}

// handle accepts a connection, or serves one request.
func (s *baselineHLS) handle(fd int, buf []byte) error {
	if fd == s.listener {
		viewer, _, err := unix.Accept4(fd, unix.SOCK_CLOEXEC)
		if err != nil {
			return os.NewSyscallError("accept4", err)
		}
		unix.SetsockoptInt(viewer, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1) //nolint:errcheck // like package net
		return s.watch(viewer)
	}
	n, _ := unix.Read(fd, buf)
	if n <= 0 {
		delete(s.seen, fd)
		return os.NewSyscallError("close", unix.Close(fd))
	}
	line, _, _ := bytes.Cut(buf[:n], []byte(" HTTP/1.1\r\n"))
	wanted := strings.TrimPrefix(string(line), "GET /")
	switch {
	case !strings.HasPrefix(wanted, splittertest.LowLatencyPlaylist):
		writeAll(fd, s.file(wanted))
	case s.seen[fd] == s.number:
		s.waiting = append(s.waiting, fd)
	default:
		s.sendPlaylist(fd)
	}
	return nil
}

// sendPlaylist sends the current playlist.
func (s *baselineHLS) sendPlaylist(fd int) {
	s.seen[fd] = s.number
	writeAll(fd, s.list)
}

// writeAll writes all of b, which nearly always takes one system call.
func writeAll(fd int, b []byte) {
	for len(b) > 0 {
		n, err := unix.Write(fd, b)
		if err != nil && err != unix.EINTR { //nolint:errorlint // always a plain number
			return // the next read fails too
		}
		b = b[max(n, 0):]
	}
}

// updatePlaylist sends a changed playlist to the blocked connections.
func (s *baselineHLS) updatePlaylist() {
	list := s.get(splittertest.LowLatencyPlaylist)
	if bytes.Equal(list, s.list) {
		return
	}
	s.list = list
	s.number++
	clear(s.ready) // clients only request new parts from now on
	for _, fd := range s.waiting {
		s.sendPlaylist(fd)
	}
	s.waiting = s.waiting[:0]
}

func (s *baselineHLS) file(name string) []byte {
	b := s.ready[name]
	if b == nil {
		b = s.get(name)
		s.ready[name] = b
	}
	return b
}

// get returns a complete HTTP response for name.
func (s *baselineHLS) get(name string) []byte {
	a, err := s.muxer.Get(context.Background(), name, nil)
	if err != nil {
		return []byte("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
	}
	head := fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nContent-Type: %s\r\nContent-Length: "+
		"%d\r\nAccess-Control-Allow-Origin: *\r\nCache-Control: max-age=12\r\n\r\n", a.Type, a.Size())
	return bytes.Join(append([][]byte{head}, a.Pieces...), nil)
}

// A fragmentSource generates fMP4 fragments with the sizes of the benchmark source's stream.
type fragmentSource struct {
	began time.Time
	init  *splittertest.InitSegment
	n     int
}

const frameDuration = sourcePeriod / sourceGOP

// backlog returns the fragments that precede the first viewer: two GOPs and one more keyframe.
func (c *fragmentSource) backlog() (fs []*splittertest.Fragment) {
	c.init = &splittertest.InitSegment{
		Codecs: "avc1.42C028,mp4a.40.2", Bytes: make([]byte, 1000), Width: 1920, Height: 1080,
	}
	c.began = time.Now().Add(-2*sourcePeriod - frameDuration)
	for range 2*sourceGOP + 1 {
		fs = append(fs, c.next())
	}
	return fs
}

func (c *fragmentSource) next() *splittertest.Fragment {
	size, key := sourceFrameSize, c.n%sourceGOP == 0
	if key {
		size *= 5
	}
	const around = 2*sourceAudioSize + 200 // audio and box overhead
	f := &splittertest.Fragment{
		Head: c.init, Key: key, Bytes: make([]byte, size+around), Begins: time.Duration(c.n) * frameDuration,
		Lasts: frameDuration,
	}
	c.n++
	return f
}

// due returns when the next fragment is complete.
func (c *fragmentSource) due() time.Time { return c.began.Add(time.Duration(c.n+1) * frameDuration) }
