package pull

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// A fakeOrigin is a configurable RTSP server on pipes, for use under synctest. Set its fields before the first dial.
type fakeOrigin struct {
	sdp           string
	delay         time.Duration  // before each response
	wakeAt        string         // the method, or "media", that takes wakeDelay
	codes         map[string]int // status by method; 0 means 200, -1 no response, and hangUp a close
	header        map[string]string
	refusedTrack  string      // SETUP of a URL with this suffix gets 404
	redirectTo    string      // DESCRIBE of any other path is redirected here
	sendsNothing  bool        // send no media after PLAY
	paused        atomic.Bool // send no media for now
	authorization string      // the required Authorization header, if any
	frameInterval time.Duration
	firstKey      uint32 // how many other frames precede the keyframes of a connection

	mu       sync.Mutex // guards the fields below
	down     bool       // dials fail
	dials    []time.Time
	requests map[string]int
	conns    []net.Conn
	failures []error // arguments of Link.Fail
	wg       sync.WaitGroup
}

func newFakeOrigin() *fakeOrigin {
	return &fakeOrigin{
		sdp: sdpVideoAudio, frameInterval: 40 * time.Millisecond, requests: map[string]int{}, codes: map[string]int{},
		header: map[string]string{},
	}
}

const wakeDelay = 7 * time.Second

// hangUp is a value of fakeOrigin.codes that closes the connection instead of responding.
const hangUp = -2

// dial implements proxy.Upstream.DialRTSP.
func (o *fakeOrigin) dial(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dials = append(o.dials, time.Now())
	if o.down {
		return nil, &proxy.Refusal{Reason: proxy.OriginDown}
	}
	near, far := net.Pipe()
	o.conns = append(o.conns, far)
	o.wg.Go(func() { o.serve(far) })
	return &proxy.Link{
		Conn: near, URL: &url.URL{Scheme: "rtsp", Host: "origin:554", Path: w.Path}, Origin: "one",
		Fail: o.recordFailure,
	}, nil
}

func (o *fakeOrigin) recordFailure(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.failures = append(o.failures, err)
}

// kill closes all connections. If down is set, later dials fail.
func (o *fakeOrigin) kill(down bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.down = down
	for _, c := range o.conns {
		c.Close()
	}
	o.conns = nil
}

// close stops the origin, and waits for its goroutines.
func (o *fakeOrigin) close() {
	o.kill(true)
	o.wg.Wait()
}

// count returns the number of requests with a method.
func (o *fakeOrigin) count(method string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.requests[method]
}

// serve handles one connection.
func (o *fakeOrigin) serve(c net.Conn) {
	defer c.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	gone := make(chan struct{})
	defer close(gone)
	r := wire.NewReader(bufio.NewReader(c))
	for setups := 0; ; {
		m, err := r.Next()
		if err != nil {
			return
		}
		req, ok := m.(*wire.Request)
		if !ok {
			continue
		}
		o.mu.Lock()
		o.requests[req.Method]++
		code := o.codes[req.Method]
		o.mu.Unlock()
		if o.delay > 0 {
			<-time.After(o.delay)
		}
		if req.Method == o.wakeAt {
			<-time.After(wakeDelay)
		}
		if code == hangUp {
			return
		}
		if code < 0 {
			continue
		}
		res := o.response(req, setups, code)
		if req.Method == "SETUP" {
			setups++
		}
		if _, err := c.Write(res.Append(nil)); err != nil {
			return
		}
		if req.Method == "PLAY" && res.Code == 200 && !o.sendsNothing {
			wg.Go(func() { o.play(c, gone) })
		}
	}
}

func (o *fakeOrigin) response(req *wire.Request, setups, code int) *wire.Response {
	res := &wire.Response{Code: code, Phrase: "Test"}
	if code == 0 {
		res.Code = 200
	}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	for k, v := range o.header {
		res.Header.Add(k, v)
	}
	switch {
	case res.Code != 200:
	case req.Method == "SETUP" && o.refusedTrack != "" && strings.HasSuffix(req.URL, o.refusedTrack):
		res.Code = 404
	case req.Method == "DESCRIBE" && o.redirectTo != "" && !strings.HasSuffix(req.URL, o.redirectTo):
		res.Code = 302
		res.Header.Add("Location", "rtsp://other:554"+o.redirectTo)
	case o.authorization != "" && req.Header.Get("Authorization") != o.authorization:
		res.Code = 401
		res.Header.Add("WWW-Authenticate", `Basic realm="camera"`)
	case req.Method == "OPTIONS":
		res.Header.Add("Public", "DESCRIBE, SETUP, PLAY, GET_PARAMETER, TEARDOWN")
	case req.Method == "DESCRIBE":
		res.Header.Add("Content-Base", req.URL+"/")
		res.Header.Add("Content-Type", "application/sdp")
		res.Body = []byte(o.sdp)
	case req.Method == "SETUP":
		res.Header.Add("Transport", fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", 2*setups, 2*setups+1))
		res.Header.Add("Session", "1;timeout=60")
	default:
		res.Header.Add("Session", "1")
	}
	return res
}

// play writes a keyframe every frameInterval.
func (o *fakeOrigin) play(c net.Conn, gone <-chan struct{}) {
	if o.wakeAt == "media" {
		<-time.After(wakeDelay)
	}
	tick := time.NewTicker(o.frameInterval)
	defer tick.Stop()
	for n := uint32(0); ; n++ {
		if !o.paused.Load() {
			b := keyframePacket(n)
			if n < o.firstKey {
				b[16] = 0x41
			}
			if _, err := c.Write(b); err != nil {
				return
			}
		}
		select {
		case <-tick.C:
		case <-gone:
			return
		}
	}
}

// keyframePacket returns an interleaved frame with the nth video frame, a keyframe of one packet.
func keyframePacket(n uint32) []byte {
	b := []byte{'$', 0, 0, 16, 0x80, 0x80 | 96}
	b = binary.BigEndian.AppendUint16(b, uint16(n))
	b = binary.BigEndian.AppendUint32(b, n*3600)
	b = binary.BigEndian.AppendUint32(b, 42)
	return append(b, 0x65, 0x88, 0x84, 0x00)
}

// pause stops or resumes the media.
func (o *fakeOrigin) pause(on bool) { o.paused.Store(on) }

// upstream returns an upstream with o as its only origin.
func (o *fakeOrigin) upstream() proxy.Upstream { return &proxytest.Upstream{DialFunc: o.dial} }

func (o *fakeOrigin) supervisor() *reconnectSupervisor {
	return newTestSupervisor(o.upstream())
}

// sendOtherSSRC writes n packets with a second SSRC to the first connection.
func (o *fakeOrigin) sendOtherSSRC(n uint32) {
	o.mu.Lock()
	c := o.conns[0]
	o.mu.Unlock()
	for i := range n {
		b := keyframePacket(i)
		b[15] = 43
		if _, err := c.Write(b); err != nil {
			return
		}
	}
}

func (o *fakeOrigin) isDown() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.down
}

// An originPool is an upstream of origins named 0, 1 and so on. It dials the first that is neither down nor avoided.
type originPool struct {
	proxy.NoOrigins
	proxy.Upstream
	origins           []*fakeOrigin
	avoided           [][]string // DialRequest.Avoid of each dial
	firstIsOldProcess bool       // origin 0 is the old process of an upgrade
}

func newOriginPool(n int) *originPool {
	s := &originPool{}
	for range n {
		s.origins = append(s.origins, newFakeOrigin())
	}
	return s
}

func (s *originPool) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	s.avoided = append(s.avoided, w.Avoid)
	for i, o := range s.origins {
		if name := strconv.Itoa(i); !o.isDown() && !slices.Contains(w.Avoid, name) {
			link, err := o.dial(ctx, w)
			link.Origin = name
			if s.firstIsOldProcess && i == 0 {
				link.Own, link.Mark = true, "borrowed"
			}
			return link, err
		}
	}
	return nil, &proxy.Refusal{Reason: proxy.OriginDown}
}

// Others implements proxy.Origins like the real balancer.
func (s *originPool) Others(_ string, than ...string) bool {
	if s.firstIsOldProcess {
		return false // the old process may be pulling from the only origin
	}
	for i, o := range s.origins {
		if !o.isDown() && !slices.Contains(than, strconv.Itoa(i)) {
			return true
		}
	}
	return false
}

// openFeed opens /cam from the pool, with one viewer.
func (s *originPool) openFeed(t *testing.T, opt testOptions) *openedFeed {
	for _, o := range s.origins {
		t.Cleanup(o.close)
	}
	f := newNode(t, opt, s).open(t, "/cam")
	f.addViewer()
	return f
}

// setStream sets the SDP and the frame interval of all origins.
func (s *originPool) setStream(sdp string, interval time.Duration) {
	for _, o := range s.origins {
		o.sdp, o.frameInterval = sdp, interval
	}
}

// fakeOrigins is an upstream with fixed results for Others and Gone.
type fakeOrigins struct {
	proxy.Upstream
	proxy.NoOrigins
	hasOther, gone bool
}

func (e *fakeOrigins) Gone(string) bool { return e.gone }

func (e *fakeOrigins) Others(string, ...string) bool { return e.hasOther }
