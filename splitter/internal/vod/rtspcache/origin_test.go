package rtspcache

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/playout"
)

// Properties of the fake recording. Each frame is one packet that carries its number.
const (
	frameRate  = 20 // per second
	gopSeconds = 2
)

// fakeOrigin is an RTSP server that plays one recording over net.Pipe, for use in a synctest bubble.
type fakeOrigin struct {
	t       testing.TB
	seconds int

	mu            sync.Mutex
	actualSeconds int // if not 0, the real length, unlike the SDP
	maxSessions   int // 0 means no limit
	playing       int
	seekStatus    int // if not 0, the status for a PLAY with an offset
	isDown        bool
	sessions      int // total so far
	from          []string
	nextStall     time.Duration // a pause before the next frame
	frameOffset   time.Duration // added to the time of every frame
	startDelay    time.Duration // before the first frame
	omitsBye      bool
	isGStreamer   bool // after a seek, sends the rtptime of offset 0
	step          int  // if not 0, sends only every nth frame
	conns         map[net.Conn]struct{}
}

func (o *fakeOrigin) set(how func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	how()
}

// totalSessions returns the number of sessions so far, including those that have ended.
func (o *fakeOrigin) totalSessions() (n int) {
	o.set(func() { n = o.sessions })
	return n
}

func (o *fakeOrigin) activeSessions() (n int) {
	o.set(func() { n = o.playing })
	return n
}

// disconnect closes all connections and refuses new ones.
func (o *fakeOrigin) disconnect() {
	o.set(func() {
		o.isDown = true
		for c := range o.conns {
			c.Close() //nolint:errcheck // closing a pipe cannot fail
		}
	})
}

func (o *fakeOrigin) dial(ctx context.Context, opts rtspclient.Options) (_ *rtspclient.Client, err error) {
	opts.URL = "rtsp://origin/film"
	if opts.Conn, err = o.connect(); err != nil {
		return nil, err
	}
	return rtspclient.Describe(ctx, opts)
}

func (o *fakeOrigin) connect() (net.Conn, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.isDown {
		return nil, &proxy.Refusal{Reason: proxy.OriginDown}
	}
	near, far := net.Pipe()
	if o.conns == nil {
		o.conns = map[net.Conn]struct{}{}
	}
	o.conns[far] = struct{}{}
	go o.serve(far)
	return near, nil
}

func (o *fakeOrigin) serve(c net.Conn) {
	ctx, cancel := context.WithCancel(context.Background())
	var sending sync.WaitGroup
	defer sending.Wait()
	defer o.set(func() { delete(o.conns, c) })
	defer c.Close() //nolint:errcheck // closing a pipe cannot fail
	defer cancel()
	var lock sync.Mutex
	write := func(b []byte) error {
		lock.Lock()
		defer lock.Unlock()
		_, err := c.Write(b)
		return err
	}
	for r := wire.NewReader(bufio.NewReader(c)); ; {
		m, err := r.Next()
		if err != nil {
			return
		}
		req, ok := m.(*wire.Request)
		if !ok {
			continue
		}
		res, from := o.respond(req)
		if write(res.Append(nil)) != nil || req.Method == "TEARDOWN" {
			return
		}
		if req.Method == "PLAY" && res.Code == 200 {
			sending.Go(func() { o.play(ctx, from, write) })
		}
	}
}

func (o *fakeOrigin) respond(req *wire.Request) (res *wire.Response, from int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	res = &wire.Response{Code: 200, Phrase: "OK"}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	switch req.Method {
	case "DESCRIBE":
		res.Body = fmt.Appendf(nil, "v=0\r\na=range:npt=0-%d\r\nm=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\n",
			o.seconds)
	case "SETUP":
		if o.maxSessions > 0 && o.playing >= o.maxSessions {
			res.Code = 453
		}
		res.Header.Add("Transport", "RTP/AVP/TCP;unicast;interleaved=0-1")
		res.Header.Add("Session", "1")
	case "PLAY":
		span, err := rtsp.ParseNPTRange(req.Header.Get("Range"))
		proxytest.Must(o.t, err)
		if from = int(span.From/time.Second) / gopSeconds * gopSeconds; o.seekStatus != 0 && from > 0 {
			res.Code = o.seekStatus
			return res, 0
		}
		o.sessions++
		o.from = append(o.from, fmt.Sprint(from))
		res.Header.Add("Range", fmt.Sprintf("npt=%d-%d", from, o.seconds))
		rtptime := uint32(1000 * o.sessions)
		if o.isGStreamer {
			rtptime -= uint32(from * 90000)
		}
		res.Header.Add("RTP-Info", fmt.Sprintf("url=rtsp://origin/film;seq=1;rtptime=%d", rtptime))
		from = from<<32 | 1000*o.sessions - (o.sessions-1)%2*44 // every other session rounds differently
	}
	return res, from
}

// stall returns and clears the pending pause.
func (o *fakeOrigin) stall() (d time.Duration) {
	o.set(func() { d, o.nextStall = o.nextStall, 0 })
	return d
}

// play sends frames in real time. from holds the start second in its upper half, and the RTP timestamp below.
func (o *fakeOrigin) play(ctx context.Context, from int, write func([]byte) error) {
	from, timestamp := from>>32, uint32(from)
	following := time.Duration(0)
	o.set(func() { o.playing++; following = o.frameOffset })
	defer o.set(func() { o.playing-- })
	start := time.Now()
	end := 0
	o.set(func() { end = cmp.Or(o.actualSeconds, o.seconds) })
	step, silent := 1, false
	o.set(func() { step, silent, start = max(1, o.step), o.omitsBye, start.Add(o.startDelay) })
	for n := from * frameRate; n < end*frameRate; n += step {
		since := time.Duration(n-from*frameRate)*time.Second/frameRate + following
		select {
		case <-time.After(time.Until(start.Add(since))):
		case <-ctx.Done():
			return
		}
		if d := o.stall(); d > 0 {
			time.Sleep(d)
			start = start.Add(d)
		}
		if write(interleaved(0, videoPacket(n, timestamp+uint32(since*90000/time.Second)))) != nil {
			return
		}
	}
	if !silent {
		bye := rtp.AppendBye(rtp.SenderReport{SSRC: 7}.Append(nil, "origin"), 7)
		write(interleaved(1, bye)) //nolint:errcheck // the session is over anyway
	}
}

func videoPacket(n int, timestamp uint32) []byte {
	b := []byte{0x80, 0x80 | 96}
	b = binary.BigEndian.AppendUint16(b, uint16(n))
	b = binary.BigEndian.AppendUint32(b, timestamp)
	b = binary.BigEndian.AppendUint32(b, 7)
	kind := byte(0x41)
	if n%(gopSeconds*frameRate) == 0 {
		kind = 0x65
	}
	return append(binary.BigEndian.AppendUint32(append(b, kind), uint32(n)), make([]byte, 100)...)
}

func interleaved(channel byte, pkt []byte) []byte {
	return append([]byte{'$', channel, byte(len(pkt) >> 8), byte(len(pkt))}, pkt...)
}

// A fixture is a fake origin with a cache and an open recording.
type fixture struct {
	*fakeOrigin
	*Cache
	*Recording
}

func newFixture(t *testing.T, seconds int, size proxy.Bytes, window time.Duration) *fixture {
	t.Helper()
	c := &fixture{fakeOrigin: &fakeOrigin{t: t, seconds: seconds}, Cache: New(size, window, proxytest.Logger(t))}
	proxytest.Go(t, c.Run)
	var err error
	c.Recording, err = c.Open(t.Context(), c.fakeOrigin.dial)
	proxytest.Must(t, err)
	return c
}

// A player plays a recording, and checks the order and the timestamps of its frames.
type player struct {
	t            testing.TB
	program      *playout.RTPAsset
	pos          playout.Position
	start        time.Time
	next         int // the expected frame number
	frames       int // received so far
	firstFrameAt time.Time
	stalled      time.Duration
}

func (c *fixture) newPlayer(t testing.TB) *player {
	return &player{t: t, program: c.NewReader().Program(true)}
}

// watch seeks and plays for a duration, or to the end if that is 0.
func (p *player) watch(from, duration time.Duration) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if duration > 0 {
		ctx, cancel = context.WithTimeout(ctx, duration)
		defer cancel()
	}
	pos, at, err := p.program.Seek(ctx, from)
	if err != nil {
		return err
	}
	p.pos, p.next, p.start = pos, -1, p.program.StartTime(time.Now(), at)
	return p.run(ctx)
}

// run plays from the current position. Like an RTSP viewer, it pauses while a segment is late.
func (p *player) run(ctx context.Context) error {
	for {
		var err error
		if p.pos, err = p.program.Run(ctx, p.pos, p.start, p); err == nil || ctx.Err() != nil {
			return nil
		}
		stopped := time.Now()
		for err = p.program.Load(ctx, p.pos); err != nil; err = p.program.Load(ctx, p.pos) {
			if errors.Is(err, playout.ErrEnd) {
				return nil
			}
			if time.Since(stopped) > 20*time.Second || !strings.Contains(fmt.Sprintf("%T", err), "Refusal") {
				return err
			}
			time.Sleep(time.Second)
		}
		p.stalled += time.Since(stopped)
		p.start = p.start.Add(time.Since(stopped))
	}
}

// Packet implements playout.PacketSink.
func (p *player) Packet(_ int, pkt []byte) {
	if p.frames == 0 {
		p.firstFrameAt = time.Now()
	}
	n := int(binary.BigEndian.Uint32(rtp.Payload(pkt)[1:]))
	if n != p.next && p.next >= 0 {
		p.t.Errorf("got frame %d, want %d", n, p.next)
	}
	p.next = n + 1
	p.frames++
	if off := int32(rtp.Timestamp(pkt) - uint32(n*90000/frameRate)); off < -90 || off > 5000 {
		p.t.Errorf("frame %d has a timestamp error of %d", n, off)
	}
}

// Flush implements playout.PacketSink.
func (p *player) Flush(context.Context) error { return nil }
