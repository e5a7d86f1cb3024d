package rtmp

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/sys/tcp"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
)

// A fixedSink always reports the same from IsIdle.
type fixedSink struct {
	live.Sink
	isIdle bool
}

func (s fixedSink) IsIdle() bool         { return s.isIdle }
func (fixedSink) NoteEstimatedArrivals() {}

// Connections that share their buffers get their own tags, whole, with and without viewers.
func TestBatchedStreams(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	defer l.Close()
	type tag struct {
		body   []byte
		isLate bool
	}
	var readers, senders sync.WaitGroup
	defer readers.Wait()
	for i := range 16 {
		sender, err := net.Dial("tcp", l.Addr().String())
		proxytest.Must(t, err)
		defer sender.Close()
		c, err := l.Accept()
		proxytest.Must(t, err)
		defer c.Close()
		var batched atomic.Int64
		r := &mediaReader{conn: newConn(&proxy.ClientConn{
			Conn: c, Socket: c.(*net.TCPConn), OnReceived: func(n int) { batched.Add(int64(n)) },
		}, serverChunkSize)}
		r.conn.expectMedia()
		tags, isIdle := make(chan tag, 1), i%2 == 0
		readers.Go(func() {
			_ = r.serve(nil, fixedSink{isIdle: isIdle}, func() error {
				m, err := r.ReadTag()
				r.arrival(m)
				tags <- tag{bytes.Clone(m.Body), r.isLate}
				return err
			})
		})
		pass := func(body []byte) tag {
			_, _ = sender.Write(encode(streamID, initialChunkSize, []message{{Type: flv.Video, Body: body}}))
			return <-tags
		}
		senders.Go(func() {
			for isSettled := false; !isSettled; {
				isSettled = pass([]byte{1}).isLate == isIdle && batched.Load() > 0
			}
			for n, size := range []int{5000, 3 * mediaBuffer, 10} {
				want := bytes.Repeat([]byte{byte(4*i + n)}, size)
				if got := pass(want); !bytes.Equal(got.body, want) || got.isLate && !isIdle {
					t.Errorf("stream %d: tag %d has %d bytes, and has waited: %t", i, n, len(got.body), got.isLate)
				}
			}
		})
	}
	senders.Wait()
}

// Tags that have waited are dated by their DTS, within the time of the wait.
func TestArrivalOfLateTags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r mediaReader
		began := r.arrival(message{Type: flv.Video, Time: 1000})
		<-time.After(tcp.IdleInterval)
		r.isLate = true
		for _, c := range []struct {
			typ  flv.TagType
			dts  uint32
			want time.Duration
		}{
			{flv.Video, 1040, 40 * time.Millisecond},
			{flv.Audio, 1030, 40 * time.Millisecond},
			{flv.Audio, 1060, 60 * time.Millisecond},
			{flv.Video, 1080, 80 * time.Millisecond},
			{flv.Video, 9000, tcp.IdleInterval},
		} {
			if got := r.arrival(message{Type: c.typ, Time: c.dts}).Sub(began); got != c.want {
				t.Errorf("DTS %d arrives at %v, want %v", c.dts, got, c.want)
			}
		}
	})
}
