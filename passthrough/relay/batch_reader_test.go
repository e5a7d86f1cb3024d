package relay

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// tcpPair are the two ends of a connection.
func tcpPair(t testing.TB) (near, far net.Conn) {
	t.Helper()
	addr, conns := proxytest.Listen(t, "127.0.0.1")
	near, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	far = <-conns
	t.Cleanup(func() { near.Close(); far.Close() })
	near.SetDeadline(time.Now().Add(proxytest.Timeout))
	return near, far
}

func writeString(t testing.TB, c net.Conn, s string) {
	t.Helper()
	if _, err := io.WriteString(c, s); err != nil {
		t.Fatal(err)
	}
}

// gathering reads from a socket in made-up time, in which beats are exact: all that it reads has come
// before.
func withBatchReader(t *testing.T, beat time.Duration, do func(t *testing.T, g *batchReader, far net.Conn)) {
	t.Helper()
	near, far := tcpPair(t)
	synctest.Test(t, func(t *testing.T) {
		g := newBatchReader(near, beat, time.Now())
		g.isPlaying.Store(true)
		do(t, g, far)
	})
}

// wantRead fails the test unless this is read, at that time after the first beat.
func wantRead(t testing.TB, g *batchReader, want string, at time.Duration) {
	t.Helper()
	b := make([]byte, 4)
	n, err := g.Read(b)
	if string(b[:n]) != want || (err != nil) != (want == "") || time.Since(g.epoch) != at {
		t.Errorf("read %q, %v after %v, want %q after %v", b[:n], err, time.Since(g.epoch), want, at)
	}
}

// TestBeatReaderLumps: while media comes, what arrives between two beats is one read, and the end
// is noticed with the next.
func TestBatchReaderBatches(t *testing.T) {
	const beat = 40 * time.Millisecond
	withBatchReader(t, beat, func(t *testing.T, g *batchReader, far net.Conn) {
		writeString(t, far, "a")
		writeString(t, far, "b")
		wantRead(t, g, "ab", beat)
		writeString(t, far, "c")
		wantRead(t, g, "c", 2*beat)
		far.Close()
		wantRead(t, g, "", 3*beat)
	})
}

// TestBeatReaderFull: what did not fit is read without waiting for the next beat.
func TestBatchReaderFullBuffer(t *testing.T) {
	const beat = 40 * time.Millisecond
	withBatchReader(t, beat, func(t *testing.T, g *batchReader, far net.Conn) {
		writeString(t, far, "12345678")
		wantRead(t, g, "1234", beat)
		wantRead(t, g, "5678", beat)
	})
}

// TestBeatReaderBeats: all legs wake up at the same time, so that the processor may
// sleep between.
func TestBatchReaderSharedTick(t *testing.T) {
	const beat = 40 * time.Millisecond
	withBatchReader(t, beat, func(t *testing.T, g *batchReader, far net.Conn) {
		g.epoch = g.epoch.Add(-time.Hour)
		time.Sleep(beat / 3) // it begins between two
		writeString(t, far, "x")
		wantRead(t, g, "x", time.Hour+beat)
	})
}

// TestBeatReaderWaits: where nothing comes for long, it is noticed at once when
// something does, and the end as well.
func TestBatchReaderIdle(t *testing.T) {
	near, far := tcpPair(t)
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
	writeString(t, far, "x") // one byte wakes it up: it is not left at the mark of busy times
	if got := <-read; got != "x" {
		t.Errorf("read %q", got)
	}
	far.Close()
	if got, ok := <-read; ok {
		t.Errorf("read %q after the end", got)
	}
}

// TestBeatReaderClosed: a leg that is closed does not wait any more.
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

// TestBeatReaderPlain: what is no socket is read as it comes.
func TestBatchReaderWithoutSocket(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	g := newBatchReader(near, time.Hour, time.Now())
	g.isPlaying.Store(true)
	go func() {
		io.WriteString(far, "x") //nolint:errcheck // the read says it
		far.Close()
	}()
	b := make([]byte, 9)
	if n, err := g.Read(b); n != 1 || err != nil {
		t.Error(n, err)
	}
	if _, err := g.Read(b); err != io.EOF {
		t.Error(err)
	}
}
