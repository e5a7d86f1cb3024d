package tcp

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// connPair returns both ends of a TCP connection. The first is wrapped by Of.
func connPair(t *testing.T) (ours, other net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	defer l.Close()
	other, err = net.Dial("tcp", l.Addr().String())
	proxytest.Must(t, err)
	c, err := l.Accept()
	proxytest.Must(t, err)
	ours = Of(c)
	t.Cleanup(func() { ours.Close(); other.Close() })
	return ours, other
}

// All bytes arrive from single and vectored writes, also when the send buffer fills up.
func TestWrite(t *testing.T) {
	t.Parallel()
	media := bytes.Repeat([]byte("media"), 2<<20) // larger than any send buffer
	f := func(what string, size int, write func(net.Conn, []byte) (int64, error)) {
		t.Helper()
		ours, other := connPair(t)
		got := make(chan []byte, 1)
		go func() {
			b, _ := io.ReadAll(other) // an error shows as missing bytes
			got <- b
		}()
		n, err := write(ours, media[:size])
		ours.Close()
		if b := <-got; err != nil || n != int64(size) || !bytes.Equal(b, media[:size]) {
			t.Errorf("%s of %d bytes: %d written, %v, %d arrived", what, size, n, err, len(b))
		}
	}
	one := func(c net.Conn, b []byte) (int64, error) {
		n, err := c.Write(b)
		return int64(n), err
	}
	many := func(c net.Conn, b []byte) (int64, error) {
		v := net.Buffers{b[:len(b)/3], nil, b[len(b)/3:]}
		n, err := WriteBuffers(c, &v)
		if len(v) > 0 {
			t.Errorf("%d pieces are left", len(v))
		}
		return n, err
	}
	again := func(c net.Conn, b []byte) (sum int64, err error) {
		for len(b) > 0 && err == nil {
			var n int64
			n, err = many(c, b[:min(len(b), 200<<10)])
			sum, b = sum+n, b[n:]
		}
		return sum, err
	}
	for _, size := range []int{1, 100 << 10, len(media)} {
		f("a write", size, one)
		f("a write in pieces", size, many)
	}
	f("many writes", len(media), again)
}

// Errors have the same types as those of package net, because net/http inspects them.
func TestErrorsMatchPackageNet(t *testing.T) {
	t.Parallel()
	f := func(what string, want error, disrupt func(ours, other net.Conn)) {
		t.Helper()
		ours, other := connPair(t)
		disrupt(ours, other)
		_, err := ours.Read(make([]byte, 9))
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
		if failed, ok := errors.AsType[*net.OpError](err); want != io.EOF && (!ok || failed.Op != "read") {
			t.Errorf("%s: %#v is not that of a read", what, err)
		}
	}
	f("the other end has closed", io.EOF, func(_, other net.Conn) { other.Close() })
	f("closed", net.ErrClosed, func(ours, _ net.Conn) { ours.Close() })
	f("too late", os.ErrDeadlineExceeded, func(ours, _ net.Conn) { ours.SetDeadline(time.Unix(1, 0)) })

	ours, _ := connPair(t)
	ours.SetWriteDeadline(time.Unix(1, 0)) //nolint:errcheck // the write reports it
	if n, err := ours.Write([]byte("late")); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a write that is too late: %d, %v", n, err)
	}
}
