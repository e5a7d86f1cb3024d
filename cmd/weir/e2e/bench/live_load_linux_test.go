//go:build e2e

package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A liveLoad is the publishers and viewers of one round of BenchmarkLive. They share no code with Weir, and parse as
// little as they can, because they compete with the server for the machine.
type liveLoad struct {
	ctx     context.Context
	fail    context.CancelCauseFunc
	clients sync.WaitGroup
	streams []*liveClient
	viewers []*liveClient

	mu     sync.Mutex
	delays []float64 // in ms
}

func newLiveLoad(ctx context.Context) *liveLoad {
	l := &liveLoad{}
	l.ctx, l.fail = context.WithCancelCause(ctx)
	return l
}

func (l *liveLoad) stop() {
	l.fail(nil)
	l.clients.Wait()
}

// start runs a client. Clients never end by themselves, so the first that returns fails the round.
func (l *liveLoad) start(url string, run func(c *liveClient, url string) error, c *liveClient) {
	c.load = l
	l.clients.Go(func() { l.fail(fmt.Errorf("%s: %w", url, run(c, url))) })
}

// publishRTMP starts n publishers, spread evenly over one GOP.
func (l *liveLoad) publishRTMP(pattern string, n int, clip string) error {
	tags, err := readFLV(clip)
	if err != nil {
		return err
	}
	for i := range spread(n, liveGOP) {
		c := &liveClient{sentAt: new(sync.Map)}
		l.streams = append(l.streams, c)
		l.start(fmt.Sprintf(pattern, i), func(c *liveClient, url string) error { return c.publish(url, tags) }, c)
	}
	return nil
}

// publishSRT starts one publisher, whose delay is not measured.
func (l *liveLoad) publishSRT(url, clip string) {
	l.streams = append(l.streams, &liveClient{})
	l.start(url, func(_ *liveClient, url string) error {
		out, err := exec.CommandContext(l.ctx, "ffmpeg", "-v", "error", "-re", "-i", clip, "-c", "copy",
			"-f", "mpegts", url).CombinedOutput()
		return fmt.Errorf("ffmpeg has ended: %w: %s", err, out)
	}, l.streams[0])
}

// view starts n viewers, and waits until all have video. Every tenth measures the delay.
func (l *liveLoad) view(protocol, pattern string, n int) {
	if strings.HasPrefix(pattern, "rtmp:") {
		protocol = "rtmp"
	}
	ramp := liveGOP / 2
	if strings.HasPrefix(protocol, "hls") {
		ramp = liveGOP // so that the requests are spread evenly
	}
	order := rand.Perm(n) // or each viewer would be in phase with its stream's keyframes
	for i := range spread(n, ramp) {
		c, stream := &liveClient{}, order[i]%len(l.streams)
		if i%10 == 0 {
			c.sentAt = l.streams[stream].sentAt
		}
		l.viewers = append(l.viewers, c)
		l.start(fmt.Sprintf(pattern, stream), livePlayers[protocol], c)
	}
	ctx, cancel := context.WithTimeout(l.ctx, 10*time.Second)
	defer cancel()
	for ctx.Err() == nil && slices.ContainsFunc(l.viewers, func(c *liveClient) bool { return c.frames.Load() == 0 }) {
		<-time.After(20 * time.Millisecond)
	}
}

// spread yields 0 to n-1 at even intervals over a duration.
func spread(n int, over time.Duration) func(func(int) bool) {
	return func(yield func(int) bool) {
		start := time.Now()
		for i := 0; i < n && yield(i); i++ {
			<-time.After(time.Until(start.Add(over * time.Duration(i+1) / time.Duration(n))))
		}
	}
}

// observe waits for liveDuration, and returns the delays in that time. It fails unless all viewers, or else all
// publishers, have had the stream's frame rate.
func (l *liveLoad) observe(fps int, isSegmented bool) (delays []float64, err error) {
	clients := l.viewers
	if len(clients) == 0 {
		clients = l.streams
	}
	l.takeDelays()
	for _, c := range clients {
		c.frames.Store(0)
	}
	select {
	case <-time.After(liveDuration):
	case <-l.ctx.Done():
		return nil, context.Cause(l.ctx)
	}
	var seconds []float64
	var mean float64
	for _, c := range clients {
		s := float64(c.frames.Load()) / float64(fps)
		seconds, mean = append(seconds, s), mean+s/float64(len(clients))
	}
	slack := max(0.8, 1/float64(fps)) // the ends of the measurement may cut off a frame, a merged write or a segment
	if isSegmented {
		slack = liveGOP.Seconds() + 0.1
	}
	want := liveDuration.Seconds()
	isSteady := mean > 0.9*want && mean < 1.1*want
	if !isSteady || slices.Min(seconds) < want-slack {
		return nil, fmt.Errorf("clients had %.1f to %.1f s of video in %v: this machine is too slow",
			slices.Min(seconds), slices.Max(seconds), liveDuration)
	}
	return l.takeDelays(), nil
}

func (l *liveLoad) takeDelays() (delays []float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delays, l.delays = l.delays, nil
	return delays
}

// A liveClient is a publisher or a viewer.
type liveClient struct {
	load   *liveLoad
	frames atomic.Int64 // of video
	sentAt *sync.Map    // the time.Time at which each frameID was published; nil if the delay is not measured
}

// A frameID is the last eight bytes of a frame, which no container changes.
type frameID uint64

// with returns the ID of a frame that continues with b.
func (id frameID) with(b []byte) frameID {
	if len(b) >= 8 {
		return frameID(binary.BigEndian.Uint64(b[len(b)-8:]))
	}
	for _, c := range b {
		id = id<<8 | frameID(c)
	}
	return id
}

// arrived records the delay of the frame that ends with id, if there is one.
func (c *liveClient) arrived(id frameID) {
	if c.sentAt == nil {
		return
	}
	if at, ok := c.sentAt.Load(id); ok {
		c.load.mu.Lock()
		defer c.load.mu.Unlock()
		c.load.delays = append(c.load.delays, time.Since(at.(time.Time)).Seconds()*1000)
	}
}

// dial returns a connection that is closed at the end of the round. Clients have many addresses, since one may only
// wait for a few streams at a time.
func (c *liveClient) dial(addr string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1+rand.N[byte](200))}}
	conn, err := dialer.Dial("tcp", addr)
	if err == nil {
		context.AfterFunc(c.load.ctx, func() { conn.Close() })
	}
	return conn, err
}

// A fieldReader reads without copying. After an error it returns zeros, so that a parser checks err once per message.
type fieldReader struct {
	*bufio.Reader
	err error
}

func newFieldReader(r io.Reader) *fieldReader {
	return &fieldReader{Reader: bufio.NewReaderSize(r, 128<<10)}
}

// take returns the next n bytes, which are valid until the next read.
func (r *fieldReader) take(n int) []byte {
	b, err := r.Peek(n)
	if err != nil {
		r.err = err
		return make([]byte, n)
	}
	r.Discard(n) //nolint:errcheck // they are buffered
	return b
}

func uint24(b []byte) int { return int(b[0])<<16 | int(b[1])<<8 | int(b[2]) }
