package pull

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
)

// A channelFormat generates a continuous stream.
type channelFormat struct {
	name, header string // the header ends with the start of the body
	frameTime    time.Duration
	frame        func(n int) []byte
}

var (
	tsChannel    = channelFormat{"MPEG-TS", "\r\n", 40 * time.Millisecond, tsKeyframe}
	radioChannel = channelFormat{"MP3", "Content-Type: audio/mpeg\r\n\r\n", 24 * time.Millisecond, mp3Frame}
)

// tsKeyframe returns a PAT, a PMT and an H.264 keyframe.
func tsKeyframe(n int) (ts []byte) {
	at := time.Duration(n) * 40 * time.Millisecond
	pts := tsrtp.Ticks(at)
	video := []byte("\x47\x41\x00\x30\x07\x50" + string(pcrPacket(at)[6:12]) + "\x00\x00\x01\xe0\x00\x00\x80\x80\x05")
	video = append(video, 0x21|byte(pts>>29), byte(pts>>22), byte(pts>>14)|1, byte(pts>>7), byte(pts<<1)|1)
	for _, start := range []string{
		"\x47\x40\x00\x10\x00\x00\xb0\x0d\x00\x01\xc1\x00\x00\x00\x01\xf0\x00\x2a\xb1\x04\xb2",
		"\x47\x50\x00\x10\x00\x02\xb0\x12\x00\x01\xc1\x00\x00\xe1\x00\xf0\x00\x1b\xe1\x00\xf0\x00\x15\xbd\x4d\x56",
		string(video) + "\x00\x00\x01\x67\x42\xc0\x1e\x95\xa7\x90\x00\x00\x01\x68\xce\x38\x80\x00\x00\x01\x65\x88\x80",
	} {
		p := []byte(start)
		p[3] |= byte(n & 15)
		for len(p) < tsrtp.PacketSize {
			p = append(p, 0xff)
		}
		ts = append(ts, p...)
	}
	return ts
}

// mp3Frame returns a frame of 32 kbit/s at 48 kHz.
func mp3Frame(n int) []byte {
	f := make([]byte, 96)
	copy(f, "\xff\xfb\x14\xc4")
	binary.BigEndian.PutUint32(f[40:], uint32(n))
	return f
}

// A liveChannel is an HTTP server of a stream that runs whether or not it is pulled.
type liveChannel struct {
	channelFormat
	backlog time.Duration // how far in the past a connection starts
	// next returns the pause before a write, and how much media that has. If it is nil, writes are 200 ms apart.
	next func(write int) (pause, media time.Duration)

	hung  atomic.Int32 // the connections up to this one send nothing more
	dials atomic.Int32
}

func everySegment(pause, media time.Duration) func(int) (_, _ time.Duration) {
	return func(int) (_, _ time.Duration) { return pause, media }
}

func (c *liveChannel) serve(ctx context.Context, conn net.Conn, id int32, position time.Duration) {
	if _, err := http.ReadRequest(bufio.NewReader(conn)); err != nil {
		return
	}
	b, due := []byte("HTTP/1.1 200 OK\r\nConnection: close\r\n"+c.header), time.Now()
	n := int((position - c.backlog) / c.frameTime)
	for i := 0; proxy.Sleep(ctx, time.Until(due)) && c.hung.Load() < id; i++ {
		for ; n < int(position/c.frameTime); n++ {
			b = append(b, c.frame(n)...)
		}
		if _, err := conn.Write(b); err != nil {
			return
		}
		pause, media := c.next(i)
		b, due, position = b[:0], due.Add(pause), position+media
	}
	io.Copy(io.Discard, conn) // until the edge disconnects
}

func (c *liveChannel) open(t *testing.T) *openedFeed {
	if c.next == nil {
		c.next = everySegment(200*time.Millisecond, 200*time.Millisecond)
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	began := time.Now().Add(-time.Hour)
	return openWatched(t, defaultTimeouts, func(context.Context, proxy.DialRequest) (*proxy.Link, error) {
		id := c.dials.Add(1)
		near, far := net.Pipe()
		wg.Go(func() {
			defer far.Close()
			c.serve(t.Context(), far, id, time.Since(began))
		})
		return &proxy.Link{Conn: near, URL: &url.URL{Scheme: "http", Host: "tuner:80"}, Fail: func(error) {}}, nil
	}, false)
}

// wantTimeout hangs the connection after it has played, and checks the seconds from the last packet to the redial.
func (c *liveChannel) wantTimeout(t *testing.T, feed *openedFeed, plays time.Duration, want int) {
	t.Helper()
	id := c.dials.Load()
	proxy.Sleep(t.Context(), plays)
	if c.dials.Load() != id {
		t.Fatal("the edge has dropped a connection that works")
	}
	c.hung.Store(id)
	var last time.Time
	secondsUntil(t, func() bool {
		if c.dials.Load() > id {
			return true
		}
		last, _ = feed.LastMedia()
		return false
	})
	if got := int(time.Since(last).Seconds()); got != want {
		t.Errorf("connection %d: reconnect after %d s, want %d", id, got, want)
	}
}

func runChannel(t *testing.T, name string, c *liveChannel, test func(*testing.T, *liveChannel, *openedFeed)) {
	t.Run(c.name+" "+name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, c, c.open(t)) })
	})
}

func TestOnlySteadySourceGetsOrdinaryTimeout(t *testing.T) {
	const s = time.Second
	f := func(name string, c *liveChannel, plays time.Duration, want int) {
		runChannel(t, name, c, func(t *testing.T, c *liveChannel, feed *openedFeed) {
			c.wantTimeout(t, feed, plays, want)
		})
	}
	for _, format := range []channelFormat{tsChannel, radioChannel} {
		f("steady", &liveChannel{channelFormat: format}, 20*s, 5)
		f("too young", &liveChannel{channelFormat: format}, 14*s, 15)
		f("gaps of 0.9 s", &liveChannel{channelFormat: format, next: everySegment(s*9/10, s*9/10)}, 25*s, 5)
		f("gaps of 1.2 s", &liveChannel{channelFormat: format, next: everySegment(s*6/5, s*6/5)}, 60*s, 15)
	}
	segments := everySegment(6*s, 6*s)
	f("paced in real time", &liveChannel{channelFormat: tsChannel, backlog: 6 * s, next: segments}, 10*time.Minute, 15)
	f("paced start", &liveChannel{channelFormat: tsChannel, backlog: 90 * s, next: segments}, 16*s, 15)
	f("paced lead", &liveChannel{channelFormat: radioChannel, backlog: 60 * s, next: segments}, 60*s, 15)
}

func TestTimeoutAfterReconnect(t *testing.T) {
	const s = time.Second
	for _, format := range []channelFormat{tsChannel, radioChannel} {
		c := &liveChannel{channelFormat: format, backlog: s}
		runChannel(t, "stays steady", c, func(t *testing.T, c *liveChannel, feed *openedFeed) {
			c.wantTimeout(t, feed, 20*s, 5)
			c.wantTimeout(t, feed, 3*s, 5)
		})
		c = &liveChannel{channelFormat: format, backlog: 8 * s}
		runChannel(t, "replays", c, func(t *testing.T, c *liveChannel, feed *openedFeed) {
			c.wantTimeout(t, feed, 20*s, 5)
			c.wantTimeout(t, feed, 60*s, 15)
			c.wantTimeout(t, feed, 60*s, 15) // after 15 s, the backlog has repeated nothing
		})
	}
}

func TestSteadySourceThatTurnsBurstyIsDroppedOnce(t *testing.T) {
	const s = time.Second
	for _, format := range []channelFormat{tsChannel, radioChannel} {
		var isBursty atomic.Bool
		c := &liveChannel{channelFormat: format, backlog: s, next: func(int) (_, _ time.Duration) {
			if isBursty.Load() {
				return 8 * s, 8 * s
			}
			return s / 5, s / 5
		}}
		runChannel(t, "", c, func(t *testing.T, c *liveChannel, feed *openedFeed) {
			proxy.Sleep(t.Context(), 20*s)
			isBursty.Store(true)
			proxy.Sleep(t.Context(), 3*time.Minute)
			if c.dials.Load() != 2 || feed.State() != live.Up {
				t.Errorf("%d connections, state %v", c.dials.Load(), feed.State())
			}
		})
	}
}

func TestDropoutFailsSteadySource(t *testing.T) {
	f := func(name string, dropout time.Duration, want bool) {
		c := &liveChannel{channelFormat: tsChannel, next: func(write int) (_, _ time.Duration) {
			if write == 100 {
				return dropout, dropout
			}
			return 200 * time.Millisecond, 200 * time.Millisecond
		}}
		runChannel(t, name, c, func(t *testing.T, _ *liveChannel, feed *openedFeed) {
			got := secondsUntil(t, func() bool { return feed.Progress.Status().State == stream.Failed })
			if (got >= 0) != want {
				t.Errorf("failed after %d s", got)
			}
		})
	}
	f("dropout", 12*time.Second, true)
	f("hiccup", 4500*time.Millisecond, false)
}

func TestSteadySourceAtPeer(t *testing.T) {
	for steady, want := range map[string]int{"1": 5, "": 15} { // this edge sees no gaps in either
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.header["Weir-Bursts"], o.header["Weir-Steady"] = "1", steady
			t.Cleanup(o.close)
			feed := openWatched(t, defaultTimeouts, o.dialAsPeer, true)
			proxy.Sleep(t.Context(), time.Minute)
			o.pause(true)
			since := feed.Since()
			got := secondsUntil(t, func() bool { return feed.State() != live.Up || feed.Since() != since })
			if got != want {
				t.Errorf("Weir-Steady %q: given up after %d s, want %d", steady, got, want)
			}
		})
	}
}

func (o *fakeOrigin) dialAsPeer(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	link, err := o.dial(ctx, w)
	if err == nil {
		link.Mark = "peer"
	}
	return link, err
}

func TestLagOfBurstySource(t *testing.T) {
	const s = time.Second
	f := func(name string, format channelFormat, segment time.Duration, pause func(int) time.Duration, want bool) {
		next := func(write int) (_, _ time.Duration) { return pause(write), segment }
		c := &liveChannel{channelFormat: format, backlog: segment, next: next}
		runChannel(t, segment.String()+" "+name, c, func(t *testing.T, c *liveChannel, feed *openedFeed) {
			isBehind := func() bool { return !feed.reg.Running()[0].Reception.BehindSince.IsZero() }
			got := secondsUntil(t, isBehind)
			latest := int(7 * pause(0) / s) // seven bursts
			if (got >= 0) != want || got > latest {
				t.Fatalf("behind after %d s", got)
			}
			if want && secondsUntil(t, func() bool { return !isBehind() }) >= 0 {
				t.Error("the alert clears while the source is slow")
			}
			if c.dials.Load() != 1 {
				t.Errorf("%d connections", c.dials.Load())
			}
		})
	}
	for _, format := range []channelFormat{tsChannel, radioChannel} {
		for _, segment := range []time.Duration{2 * s, 4 * s, 6 * s} {
			f("half speed", format, segment, func(int) time.Duration { return 2 * segment }, true)
		}
		for _, segment := range []time.Duration{2 * s, 4 * s, 6 * s, 10 * s} {
			for _, late := range []int{0, 1, 2, 5} {
				f("one late burst", format, segment, func(write int) time.Duration {
					if write == late {
						return 14 * s
					}
					return segment
				}, false)
			}
		}
	}
}
