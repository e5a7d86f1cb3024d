package pull

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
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
	"weir/proxy/proxytest"
	"weir/proxy/wire"
)

// A fakeOrigin answers as it is told, over pipes, so that time can be faked. Its
// fields are set before it is used.
type fakeOrigin struct {
	sdp           string
	delay         time.Duration  // before each answer
	codes         map[string]int // answers by method that are not 200; -1: none; hangsUp
	header        map[string]string
	refusedTrack  string      // the end of a URL that is not to be set up
	redirectTo    string      // the path that a DESCRIBE of any other one is sent to
	sendsNothing  bool        // plays nothing
	paused        atomic.Bool // the same, for a while
	authorization string      // the Authorization it wants; "" for none
	frameInterval time.Duration

	mu       sync.Mutex // guards what follows, and each write
	down     bool       // refuses to be dialled
	dials    []time.Time
	requests map[string]int
	conns    []net.Conn
	failures []error // what links were told
	wg       sync.WaitGroup
}

func newFakeOrigin() *fakeOrigin {
	return &fakeOrigin{sdp: sdpVideoAudio, frameInterval: 40 * time.Millisecond, requests: map[string]int{}, codes: map[string]int{}, header: map[string]string{}}
}

// hangsUp is an answer by the end of the connection.
const hangUp = -2

// dial is a proxy.Upstream's DialRTSP.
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
	return &proxy.Link{Conn: near, URL: &url.URL{Scheme: "rtsp", Host: "origin:554", Path: w.Path}, Origin: "one", Fail: o.recordFailure}, nil
}

func (o *fakeOrigin) recordFailure(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.failures = append(o.failures, err)
}

// kill closes all connections; down says whether new ones are refused.
func (o *fakeOrigin) kill(down bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.down = down
	for _, c := range o.conns {
		c.Close()
	}
	o.conns = nil
}

// close ends all that the origin does.
func (o *fakeOrigin) close() {
	o.kill(true)
	o.wg.Wait()
}

// count is how often a method was asked.
func (o *fakeOrigin) count(method string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.requests[method]
}

// serve answers until the connection ends.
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
	res := &wire.Response{Code: code, Phrase: "So It Is"}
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

// play writes a key frame of one packet now and then.
func (o *fakeOrigin) play(c net.Conn, gone <-chan struct{}) {
	tick := time.NewTicker(o.frameInterval)
	defer tick.Stop()
	for n := uint32(0); ; n++ {
		if !o.paused.Load() {
			if _, err := c.Write(keyframePacket(n)); err != nil {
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

// keyFrame is an interleaved frame of the video track.
func keyframePacket(n uint32) []byte {
	b := []byte{'$', 0, 0, 16, 0x80, 0x80 | 96}
	b = binary.BigEndian.AppendUint16(b, uint16(n))
	b = binary.BigEndian.AppendUint32(b, n*3600)
	b = binary.BigEndian.AppendUint32(b, 42)
	return append(b, 0x65, 0x88, 0x84, 0x00)
}

// pause has it send nothing until that is over.
func (o *fakeOrigin) pause(on bool) { o.paused.Store(on) }

// upstream makes the origin the only one there is.
func (o *fakeOrigin) upstream() proxy.Upstream { return &proxytest.Upstream{DialFunc: o.dial} }

func (o *fakeOrigin) supervisor() *supervisor {
	return newTestSupervisor(o.upstream())
}

// strange plays n packets of another SSRC beside its own.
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

// conn is the newest connection to the origin.
func (o *fakeOrigin) lastConn() io.Writer {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.conns[len(o.conns)-1]
}

func (o *fakeOrigin) isDown() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.down
}

// several is an upstream of some origins, called 0, 1 and so on: who is asked is the first
// that is not down, nor to be avoided.
type originPool struct {
	proxy.NoOrigins
	proxy.Upstream
	origins           []*fakeOrigin
	avoided           [][]string // by each dial
	firstIsOldProcess bool       // the first one is the process before this one, and ends as it is asked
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
				o.mu.Lock()
				o.down = true
				o.mu.Unlock()
			}
			return link, err
		}
	}
	return nil, &proxy.Refusal{Reason: proxy.OriginDown}
}

// Others is as the balancer's.
func (s *originPool) Others(_ string, than ...string) bool {
	if s.firstIsOldProcess {
		return false // the process before may have the stream from the only one
	}
	for i, o := range s.origins {
		if !o.isDown() && !slices.Contains(than, strconv.Itoa(i)) {
			return true
		}
	}
	return false
}

// playing opens a feed of this upstream, with one viewer.
func (s *originPool) openFeed(t *testing.T, opt testOptions) *openedFeed {
	for _, o := range s.origins {
		t.Cleanup(o.close)
	}
	f := newNode(t, opt, s).open(t, "/cam")
	f.addViewer()
	return f
}

// sayAll has all origins describe a stream, which they play this often.
func (s *originPool) setStream(sdp string, interval time.Duration) {
	for _, o := range s.origins {
		o.sdp, o.frameInterval = sdp, interval
	}
}

// elsewhere knows whether there is another origin.
type fakeOrigins struct {
	proxy.Upstream
	proxy.NoOrigins
	hasOther, gone bool
}

func (e *fakeOrigins) Gone(string) bool { return e.gone }

func (e *fakeOrigins) Others(string, ...string) bool { return e.hasOther }
