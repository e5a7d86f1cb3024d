//go:build !portable

package tcp

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"syscall"
	"testing"

	"weir/proxy/proxytest"
)

func rawConn(t *testing.T, c net.Conn) syscall.RawConn {
	raw, err := c.(syscall.Conn).SyscallConn()
	proxytest.Must(t, err)
	return raw
}

// randomMedia returns more bytes than any send buffer holds.
func randomMedia() []byte {
	b := make([]byte, 10<<20+17)
	rand.NewChaCha8([32]byte{}).Read(b) //nolint:errcheck // it never fails
	return b
}

// readAllLater reads c to its end on another goroutine. An error shows as missing bytes.
func readAllLater(c net.Conn) <-chan []byte {
	got := make(chan []byte, 1)
	go func() {
		b, _ := io.ReadAll(c)
		got <- b
	}()
	return got
}

func TestPipe(t *testing.T) {
	media := randomMedia()
	in, origin := connPair(t)
	viewer, out := connPair(t)
	go func() {
		origin.Write(media) //nolint:errcheck // the output is checked
		origin.Close()
	}()
	got := readAllLater(viewer)

	p := GetPipe()
	skipped, err := p.Receive(rawConn(t, in), 10)
	proxytest.Must(t, err)
	p.Release() // its next user must not get these bytes
	p = GetPipe()
	defer p.Release()
	for i := 0; ; i++ {
		if _, err := p.Receive(rawConn(t, in), 1<<40); err == io.EOF {
			break
		}
		if i%2 == 0 {
			_, err = p.Send(out.(*net.TCPConn))
		} else {
			_, err = io.Copy(out, p)
		}
		proxytest.Must(t, err)
	}
	out.Close()
	if b := <-got; skipped > 10 || !bytes.Equal(b, media[skipped:]) {
		t.Errorf("%d bytes skipped, and %d of %d arrived, or others", skipped, len(b), len(media))
	}
}

func checkWritePages(t *testing.T) {
	t.Helper()
	media := randomMedia()
	ours, other := connPair(t)
	got := readAllLater(other)
	v := net.Buffers{media[:100], media[100:5000], nil, media[5000:]}
	n, err := WritePages(ours, &v)
	ours.Close()
	if b := <-got; err != nil || n != int64(len(media)) || len(v) > 0 || !bytes.Equal(b, media) {
		t.Errorf("%d bytes written, %v, %d buffers left, %d bytes arrived", n, err, len(v), len(b))
	}
	if _, err := WritePages(ours, &net.Buffers{media[:1], media}); err == nil {
		t.Error("no error after Close")
	}
}

func TestWritePages(t *testing.T) { checkWritePages(t) }

// At the bound, bytes are copied. Unused pipes are closed.
func TestPipesAreBounded(t *testing.T) {
	var pipes []*Pipe
	for p := GetPipe(); p != nil && len(pipes) <= maxPipes; p = GetPipe() {
		pipes = append(pipes, p)
	}
	if len(pipes) > maxPipes {
		t.Errorf("more than %d pipes", maxPipes)
	}
	checkWritePages(t)
	for _, p := range pipes {
		p.Release()
	}
	proxytest.WaitFor(t, "all pipes are closed", func() bool {
		runtime.GC()
		return openPipes.Load() == 0
	})
}
