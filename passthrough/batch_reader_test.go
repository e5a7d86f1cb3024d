package passthrough

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// tcpPair returns both ends of a loopback TCP connection.
func tcpPair(t testing.TB) (near, addrs net.Conn) {
	t.Helper()
	addr, conns := proxytest.Listen(t, "127.0.0.1")
	near, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	addrs = <-conns
	t.Cleanup(func() { near.Close(); addrs.Close() })
	near.SetDeadline(time.Now().Add(proxytest.Timeout))
	return near, addrs
}

func writeString(t testing.TB, c net.Conn, s string) {
	t.Helper()
	if _, err := io.WriteString(c, s); err != nil {
		t.Fatal(err)
	}
}

// withBatchReader runs do with a batchReader on a real socket and a fake clock, which makes ticks exact. Data must be
// written before it is read.
func withBatchReader(t *testing.T, interval time.Duration, do func(t *testing.T, g *batchReader, addrs net.Conn)) {
	t.Helper()
	near, addrs := tcpPair(t)
	synctest.Test(t, func(t *testing.T) {
		g := newBatchReader(near, interval, time.Now())
		g.isPlaying.Store(true)
		do(t, g, addrs)
	})
}

// wantRead checks that the next read returns want at the given time after the reader's epoch.
func wantRead(t testing.TB, g *batchReader, want string, at time.Duration) {
	t.Helper()
	b := make([]byte, 4)
	n, err := g.Read(b)
	if string(b[:n]) != want || (err != nil) != (want == "") || time.Since(g.epoch) != at {
		t.Errorf("read %q, %v after %v, want %q after %v", b[:n], err, time.Since(g.epoch), want, at)
	}
}

// During playback, everything that arrives between two ticks is returned by one read, and EOF is detected on the next
// tick.
func TestBatchReaderBatches(t *testing.T) {
	const interval = 40 * time.Millisecond
	withBatchReader(t, interval, func(t *testing.T, g *batchReader, addrs net.Conn) {
		writeString(t, addrs, "a")
		writeString(t, addrs, "b")
		wantRead(t, g, "ab", interval)
		writeString(t, addrs, "c")
		wantRead(t, g, "c", 2*interval)
		addrs.Close()
		wantRead(t, g, "", 3*interval)
	})
}

// Data that did not fit in the buffer is read without waiting for the next tick.
func TestBatchReaderFullBuffer(t *testing.T) {
	const interval = 40 * time.Millisecond
	withBatchReader(t, interval, func(t *testing.T, g *batchReader, addrs net.Conn) {
		writeString(t, addrs, "12345678")
		wantRead(t, g, "1234", interval)
		wantRead(t, g, "5678", interval)
	})
}

// Ticks are aligned to the shared epoch, so that all readers wake together and the CPU can sleep in between.
func TestBatchReaderSharedTick(t *testing.T) {
	const interval = 40 * time.Millisecond
	withBatchReader(t, interval, func(t *testing.T, g *batchReader, addrs net.Conn) {
		g.epoch = g.epoch.Add(-time.Hour)
		time.Sleep(interval / 3) // start between two ticks
		writeString(t, addrs, "x")
		wantRead(t, g, "x", time.Hour+interval)
	})
}

// An idle reader detects new data and EOF immediately.
func TestBatchReaderIdle(t *testing.T) {
	near, addrs := tcpPair(t)
	g := newBatchReader(near, time.Millisecond, time.Now())
	g.isPlaying.Store(true)
	read := make(chan string)
	go func() {
		b := make([]byte, 100)
		for {
			n, err := g.Read(b)
			if err != nil {
				close(read)
				return
			}
			read <- string(b[:n])
		}
	}()
	idle := time.NewTimer(3 * maxIdleTicks * time.Millisecond)
	<-idle.C
	writeString(t, addrs, "x") // a single byte must wake it, so SO_RCVLOWAT must have been reset
	if got := <-read; got != "x" {
		t.Errorf("read %q", got)
	}
	addrs.Close()
	if got, ok := <-read; ok {
		t.Errorf("read %q after the end", got)
	}
}

// Closing the connection unblocks the reader.
func TestBatchReaderClosed(t *testing.T) {
	near, _ := tcpPair(t)
	g := newBatchReader(near, time.Millisecond, time.Now())
	ended := make(chan error, 1)
	go func() { ended <- g.waitReadable() }()
	near.Close()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("ready, though closed")
		}
	case <-time.After(proxytest.Timeout):
		t.Error("it waits")
	}
}

// A connection without a socket is read without batching.
func TestBatchReaderWithoutSocket(t *testing.T) {
	near, addrs := net.Pipe()
	defer near.Close()
	g := newBatchReader(near, time.Hour, time.Now())
	g.isPlaying.Store(true)
	go func() {
		io.WriteString(addrs, "x") //nolint:errcheck // the read reports the error
		addrs.Close()
	}()
	b := make([]byte, 9)
	if n, err := g.Read(b); n != 1 || err != nil {
		t.Error(n, err)
	}
	if _, err := g.Read(b); err != io.EOF {
		t.Error(err)
	}
}
