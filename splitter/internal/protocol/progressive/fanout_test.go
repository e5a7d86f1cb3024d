package progressive

import (
	"bytes"
	"context"
	"io"
	"net"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/chain"
	"weir/splitter/flow"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/netio"
)

// A block is a piece of a made-up file.
type testChunk struct {
	chain.Link[testChunk]
	bytes []byte
}

// all is a packager that has nobody skip anything.
type noSkip struct{}

func (noSkip) Skip(b *testChunk) *testChunk { return b }

// counted is a connection as the front has them.
type countingConn struct {
	*net.TCPConn
	bypassed int // bytes that went past it
}

func (c *countingConn) TCP() *net.TCPConn { return c.TCPConn }
func (c *countingConn) Sent(n int)        { c.bypassed += n }

// A viewer gets all in its order, whoever writes it: a worker while they take it at once, their own goroutine while they do not.
func TestOrderAcrossWorkerHandover(t *testing.T) {
	t.Parallel()
	pool := flow.NewPool(2, 0)
	proxytest.Background(t, func(ctx context.Context) error {
		pool.Run(ctx, func() flow.Batch { return livetest.NoBatch() })
		return nil
	})
	group := pool.NewGroup()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	defer l.Close()
	viewer, err := net.Dial("tcp", l.Addr().String())
	proxytest.Must(t, err)
	defer viewer.Close()
	accepted, err := l.Accept()
	proxytest.Must(t, err)
	conn := &countingConn{TCPConn: accepted.(*net.TCPConn)}

	first := &testChunk{chain.New[testChunk](), []byte("first")}
	out := &httpWriter{conn: conn, nonblocking: netio.NewNonblockingWriter(conn), lag: proxytest.Timeout, cancel: func() {}}
	done := make(chan error, 1)
	go func() {
		err := streamChunks(t.Context(), &httpViewer{group: group, out: out}, noSkip{}, first, func(b *testChunk) error { return out.send(b.bytes) })
		accepted.Close()
		done <- err
	}()

	want := bytes.NewBufferString("first")
	tail := first
	add := func(size int) {
		next := &testChunk{chain.New[testChunk](), bytes.Repeat([]byte{byte(want.Len())}, size)}
		want.Write(next.bytes)
		tail.Add(next)
		tail = next
		group.Publish()
	}
	some := make([]byte, 5+100*1000)
	for range 100 { // the viewer takes each
		add(1000)
	}
	_, err = io.ReadFull(viewer, some)
	proxytest.Must(t, err)
	for range 40 { // and now nothing, until more waits than a socket holds
		add(256 << 10)
		<-time.After(time.Millisecond)
	}
	rest := make(chan []byte, 1)
	go func() {
		b, _ := io.ReadAll(viewer) // what is missing shows
		rest <- b
	}()
	for range 100 {
		add(1000)
	}
	tail.End()
	group.Flush()
	if err := <-done; err != nil {
		t.Errorf("the file has ended with %v", err)
	}
	if got := append(some, <-rest...); !bytes.Equal(got, want.Bytes()) {
		t.Errorf("%d bytes came, and not the %d that were sent", len(got), want.Len())
	}
	if conn.bypassed == 0 {
		t.Error("no worker has written anything")
	}
}
