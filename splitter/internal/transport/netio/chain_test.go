package netio

import (
	"bytes"
	"context"
	"io"
	"net"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/media/backlog"
	"weir/splitter/internal/media/flow"
)

// A testChunk is one chunk of a synthetic stream.
type testChunk struct {
	backlog.Link[testChunk]
	bytes []byte
}

// A countingConn is like a connection of the front, which allows direct writes to its socket.
type countingConn struct {
	*net.TCPConn
	bypassed int // bytes written directly to the socket
}

func (c *countingConn) TCP() *net.TCPConn { return c.TCPConn }
func (c *countingConn) Sent(n int)        { c.bypassed += n }

// A viewer gets all bytes in order, while writing moves between the fan-out workers and its own goroutine.
func TestOrderAcrossWorkerHandover(t *testing.T) {
	t.Parallel()
	pool := flow.NewFanoutPool(2, 0)
	proxytest.Background(t, func(ctx context.Context) error {
		pool.Run(ctx, func() flow.DatagramBatch { return NewBatch(nil) })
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

	first := &testChunk{backlog.NewLink[testChunk](), []byte("first")}
	out := NewStreamConn(conn, proxytest.Timeout)
	v := ChainViewer[*testChunk]{
		Group: group, Conn: &out, Write: func(b *testChunk) error { return out.Send(b.bytes) },
		Skip: func(b *testChunk) *testChunk { return b },
	}
	done := make(chan error, 1)
	go func() {
		err := v.Stream(t.Context(), first)
		accepted.Close()
		done <- err
	}()

	want := bytes.NewBufferString("first")
	tail := first
	add := func(size int) {
		next := &testChunk{backlog.NewLink[testChunk](), bytes.Repeat([]byte{byte(want.Len())}, size)}
		want.Write(next.bytes)
		tail.Add(next)
		tail = next
		group.Publish()
	}
	some := make([]byte, 5+100*1000)
	for range 100 { // the viewer keeps up
		add(1000)
	}
	_, err = io.ReadFull(viewer, some)
	proxytest.Must(t, err)
	for range 40 { // the viewer stalls, and its socket fills
		add(256 << 10)
		<-time.After(time.Millisecond)
	}
	rest := make(chan []byte, 1)
	go func() {
		b, _ := io.ReadAll(viewer) // the comparison reports it
		rest <- b
	}()
	for range 100 {
		add(1000)
	}
	tail.End()
	group.Flush()
	if err := <-done; err != nil {
		t.Errorf("Stream = %v", err)
	}
	if got := append(some, <-rest...); !bytes.Equal(got, want.Bytes()) {
		t.Errorf("the %d bytes received differ from the %d sent", len(got), want.Len())
	}
	if conn.bypassed == 0 {
		t.Error("no bytes were written by a worker")
	}
}
