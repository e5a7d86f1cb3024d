//go:build !portable

package tcp

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// A lineStream is a connection that a BatchReader serves. Its messages are lines.
type lineStream struct {
	reader         BatchReader
	client, server *net.TCPConn
	input          *bufio.Reader
	lines          chan string
	ended          chan error
	received       atomic.Int64 // by batched reads
}

// lateFrame is a video frame after which the next input counts as late.
const lateFrame = "frame\n"

// senderReport is a message without media.
const senderReport = "report\n"

func (s *lineStream) Read(b []byte) (int, error) { return s.client.Read(b) }
func (s *lineStream) TCP() *net.TCPConn          { return s.client }
func (s *lineStream) Received(n int)             { s.received.Add(int64(n)) }
func (s *lineStream) EndBatch()                  {}

func (s *lineStream) HandleMessage() error {
	line, err := s.input.ReadString('\n')
	if line == "panic\n" {
		panic("in the handler")
	}
	s.reader.pace.due = time.Time{}
	if line == "next frame in an hour\n" {
		s.reader.pace.due = time.Now().Add(time.Hour)
	}
	if line != senderReport {
		s.reader.NoteMedia()
	}
	if line == lateFrame {
		s.reader.EndFrame(0)
		s.reader.pace.endedAt = time.Now().Add(-quietInterval)
	}
	if err == nil {
		s.lines <- line
	}
	return err
}

func (s *lineStream) send(text string) { _, _ = io.WriteString(s.server, text) }

// startStreams returns n streams, once a line of each has arrived in a batched read.
func startStreams(t *testing.T, b *readBatcher, n int) (streams []*lineStream) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	proxytest.Must(t, err)
	defer l.Close()
	for range n {
		s := &lineStream{lines: make(chan string), ended: make(chan error, 2)}
		s.client, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
		proxytest.Must(t, err)
		s.server, err = l.AcceptTCP()
		proxytest.Must(t, err)
		t.Cleanup(func() { s.client.Close(); s.server.Close() })
		s.reader.Conn, s.input = s, bufio.NewReader(&s.reader)
		go func() {
			defer func() { s.ended <- fmt.Errorf("%v", recover()) }()
			s.ended <- s.reader.serve(b, s.input, s)
		}()
		streams = append(streams, s)
	}
	proxytest.WaitFor(t, "all are served", func() bool { return int(b.readers.Load()) == n })
	for _, s := range streams {
		for s.received.Load() == 0 {
			s.send("\n")
			<-s.lines
		}
	}
	return streams
}

// Every byte arrives, whether a message is far below SO_RCVLOWAT, fills the buffer exactly or exceeds both.
func TestBatchedReadsDeliverEverything(t *testing.T) {
	var wg sync.WaitGroup
	for i, s := range startStreams(t, new(readBatcher), minBatchClients) {
		wg.Go(func() {
			for _, size := range []int{2, batchBuffer, 2, 3 * batchLowWater, 100} {
				want, before := strings.Repeat(string(rune('a'+i)), size-1)+"\n", s.received.Load()
				wg.Go(func() { s.send(want) })
				got := <-s.lines
				if counted := s.received.Load() - before; got != want || counted != int64(size) {
					t.Errorf("stream %d got %d bytes and counted %d; want its own %d", i, len(got), counted, size)
				}
			}
		})
	}
	wg.Wait()
}

// A stream that stops within a message, and one whose handler blocks, do not hold up the others.
func TestBatchedStreamsAreIndependent(t *testing.T) {
	streams := startStreams(t, new(readBatcher), minBatchClients)
	streams[0].send("first ")
	streams[1].send("blocks\n")
	for range 2 {
		for _, s := range streams[2:] {
			s.send("other\n")
			<-s.lines
		}
	}
	streams[0].send("second\n")
	if got := <-streams[0].lines + <-streams[1].lines; got != "first second\nblocks\n" {
		t.Errorf("got %q", got)
	}
}

// The rest of a message does not wait until the next frame is due, but its polls become rarer.
func TestRestOfMessage(t *testing.T) {
	b := new(readBatcher)
	s := startStreams(t, b, minBatchClients)[0]
	s.send("next frame in an hour\nfirst ")
	<-s.lines
	proxytest.WaitFor(t, "a poll that skips a round", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return slices.ContainsFunc(b.waiting, func(r waitingReader) bool {
			wait := time.Until(r.due)
			return wait > batchInterval && wait <= IdleInterval
		})
	})
	s.send("second\n")
	if got := <-s.lines; got != "first second\n" {
		t.Errorf("got %q", got)
	}
}

// makeQuiet sends frames until the stream waits for the next without being polled.
func (s *lineStream) makeQuiet(t *testing.T) {
	for range 2 {
		s.send(lateFrame)
		<-s.lines
	}
	proxytest.WaitFor(t, "the socket wakes its reader", func() bool { return s.lowWater(t) == 1 })
}

func (s *lineStream) lowWater(t *testing.T) (bytes int) {
	socket, err := s.client.SyscallConn()
	proxytest.Must(t, err)
	proxytest.Must(t, socket.Control(func(fd uintptr) {
		bytes, err = syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT)
	}))
	proxytest.Must(t, err)
	return bytes
}

// A stream that is silent between its frames needs no polls, also with RTCP and with frames in a few parts, until it
// keeps sending other media, such as audio.
func TestQuietStreamIsNotPolled(t *testing.T) {
	b := new(readBatcher)
	b.setThreshold(1)
	s := startStreams(t, b, 1)[0]
	isPolling := func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.timer != nil
	}
	for _, other := range []string{"audio\n", strings.Repeat("a", 3*batchLowWater) + "\n"} {
		s.makeQuiet(t)
		proxytest.WaitFor(t, "polling stops", func() bool { return !isPolling() })
		for range 100 { // the next may arrive before the reader waits
			for _, message := range []string{senderReport, "SPS\n", "PPS\n", lateFrame} {
				s.send(message)
				<-s.lines
				if isPolling() {
					t.Fatalf("%q has started the polls", message)
				}
			}
		}
		s.send(other[:2])
		proxytest.WaitFor(t, "polls for the rest of the message", isPolling)
		go s.send(other[2:])
		if got := <-s.lines; got != other {
			t.Errorf("got %d bytes, want %d", len(got), len(other))
		}
		proxytest.WaitFor(t, "the socket no longer wakes its reader", func() bool {
			s.send("audio\n")
			<-s.lines
			return s.lowWater(t) > 1
		})
	}
}

func TestBatchedReadEndsWithItsConnection(t *testing.T) {
	for _, before := range []string{"", "part of a message", lateFrame} {
		ends := map[error]func(*lineStream){
			io.EOF:                 func(s *lineStream) { s.server.Close() },
			net.ErrClosed:          func(s *lineStream) { s.client.Close() },
			syscall.ECONNRESET:     func(s *lineStream) { _ = s.server.SetLinger(0); s.server.Close() },
			os.ErrDeadlineExceeded: func(s *lineStream) { _ = s.client.SetDeadline(time.Unix(1, 0)) },
		}
		streams := startStreams(t, new(readBatcher), minBatchClients+len(ends))
		for want, end := range ends {
			s := streams[0]
			if before == lateFrame {
				s.makeQuiet(t)
			} else {
				total := s.received.Load() + int64(len(before))
				s.send(before)
				proxytest.WaitFor(t, "the bytes are read", func() bool { return s.received.Load() == total })
			}
			end(s)
			if err := <-s.ended; !errors.Is(err, want) {
				t.Errorf("after %q: %v, want %v", before, err, want)
			}
			streams = streams[1:]
		}
	}
}

func TestPanicOfHandlerReachesTheCallerOfServe(t *testing.T) {
	s := startStreams(t, new(readBatcher), minBatchClients)[0]
	s.send("panic\n")
	got := (<-s.ended).Error()
	if !strings.HasPrefix(got, "in the handler") || !strings.Contains(got, "HandleMessage") {
		t.Errorf("recovered %q, want the value and the stack", got)
	}
}

// With too few readers left, polling stops, and a single byte must wake a reader again.
func TestBatchingEndsWithFewReaders(t *testing.T) {
	b := new(readBatcher)
	streams := startStreams(t, b, minBatchClients)
	streams[1].server.Close()
	proxytest.WaitFor(t, "polling stops", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.timer == nil && !b.isCrowded()
	})
	streams[0].send("\n")
	<-streams[0].lines
}

// A pacedSource is a stream on simulated time.
type pacedSource struct {
	interval, jitter time.Duration
	order            []int         // of presentation, within a group of frames
	stall            time.Duration // delays frame 100 and those that are due meanwhile
	waitsForRead     bool          // a frame is sent only after a read, as under Nagle's algorithm
}

// run returns the mean number of polls per frame and the mean delay, once the pacer has settled, and the longest delay.
func (s pacedSource) run() (polls float64, mean, longest time.Duration) {
	const frames, settled = 400, 50
	var p framePacer
	start, random := time.Unix(1, 0), rand.New(rand.NewPCG(1, 2))
	now, arrival := start, start
	for n := range frames {
		sent := start.Add(time.Duration(n)*s.interval + time.Duration(random.Int64N(int64(s.jitter)+1)))
		if n == 100 {
			sent = sent.Add(s.stall)
		}
		if sent.After(arrival) {
			arrival = sent
		}
		for isRead := !now.Before(arrival); !isRead; {
			if now = now.Add(batchInterval); !now.Before(p.due) {
				p.polls++
				isRead = !now.Before(arrival) && (p.polls > 1 || !s.waitsForRead)
			}
		}
		if n >= settled {
			polls, mean = polls+float64(p.polls), mean+now.Sub(arrival)
		}
		longest = max(longest, now.Sub(arrival))
		position := n - n%len(s.order) + s.order[n%len(s.order)]
		p.endFrame(now, time.Hour+time.Duration(position)*s.interval)
	}
	return polls / (frames - settled), mean / (frames - settled), longest
}

// A regular stream takes little more than one poll per frame, and no stream is delayed by much.
func TestFramePacer(t *testing.T) {
	const ms = time.Millisecond
	inOrder := []int{0}
	for _, c := range []struct {
		pacedSource
		maxPolls float64
	}{
		{pacedSource{interval: 40 * ms, jitter: ms, order: inOrder}, 1.2},
		{pacedSource{interval: time.Second / 30, jitter: 3 * ms, order: inOrder}, 1.2},
		{pacedSource{interval: time.Second / 60, jitter: ms, order: inOrder}, 1.2},
		{pacedSource{interval: 40 * ms, jitter: ms, order: []int{3, 1, 0, 2}}, 1.2},
		{pacedSource{interval: 40 * ms, jitter: 15 * ms, order: inOrder}, 1.3},
		{pacedSource{interval: 40 * ms, jitter: ms, order: inOrder, stall: 300 * ms}, 1.4},
		{pacedSource{interval: 40 * ms, jitter: ms, order: inOrder, waitsForRead: true}, 3},
		{pacedSource{interval: 100 * ms, jitter: ms, order: inOrder}, 8},
	} {
		polls, mean, longest := c.run()
		if polls > c.maxPolls || mean > 2*batchInterval+c.jitter/2 || longest > 5*batchInterval+c.jitter {
			t.Errorf("%+v: %.2f polls per frame, a mean delay of %v, and at most %v", c, polls, mean, longest)
		}
	}
}

// The backlog after a pause is read as it arrives. A stream that goes on at a usual frame rate is polled again.
func TestStreamStaysQuietThroughBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p framePacer
		isQuietAfter := func(silence time.Duration) bool {
			<-time.After(silence)
			p.endSilence()
			p.endFrame(time.Now(), 0)
			return p.isQuiet()
		}
		isQuietAfter(0)
		for i, silence := range []time.Duration{2 * time.Second, 0, time.Millisecond, 40 * time.Millisecond} {
			if !isQuietAfter(silence) {
				t.Errorf("frame %d of the backlog starts the polls", i)
			}
		}
		for range 2 {
			isQuietAfter(40 * time.Millisecond)
		}
		if isQuietAfter(40 * time.Millisecond) {
			t.Error("a stream of 25 frames per second is not polled")
		}
	})
}

func TestBatchThreshold(t *testing.T) {
	b := new(readBatcher)
	b.setThreshold(1)
	startStreams(t, b, 1)
	b.setThreshold(0)
	b.readers.Add(minBatchClients)
	if b.isCrowded() {
		t.Error("reads are batched although that is off")
	}
}
