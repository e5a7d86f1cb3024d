package pull

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/moment"
	"weir/proxy/proxytest"
	"weir/proxy/wire"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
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

// Another edge is held for bad when it does not answer in its time, not when nobody waits any more.
func TestPeerFailsOnlyAfterPeerTimeout(t *testing.T) {
	f := func(timeout time.Duration, blamed int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.codes["DESCRIBE"] = -1
			p := o.supervisor()
			p.cfg.Timeout = time.Minute
			p.feed.Upstream = &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
				link, err := o.dial(ctx, w)
				link.Mark = "of an edge"
				return link, err
			}}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if _, err := p.dial(ctx, false); err == nil || len(o.failures) != blamed {
				t.Errorf("after %v: %v, blamed %d times, want %d", timeout, err, len(o.failures), blamed)
			}
			o.close()
		})
	}
	f(defaultPeerTimeout/2, 0)
	f(2*defaultPeerTimeout, 1)
}

// What an origin answers reaches viewers as one of the edge's own reasons.
func TestOriginErrorsMapToReasons(t *testing.T) {
	f := func(what string, set func(o *fakeOrigin), want proxy.Reason, retry bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			set(o)
			start := time.Now()
			conn, err := o.supervisor().describe(t.Context())
			if err == nil {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // as feed.start does
				defer cancel()
				if err = conn.setUp(ctx); err == nil {
					err = conn.play(ctx, flow.NewPool(0, 0).New(conn.sdp))
				}
				conn.close()
			}
			var r *proxy.Refusal
			if !errors.As(err, &r) || r.Reason != want || (r.RetryAfter > 0) != retry {
				t.Errorf("%s: %v, want %s, to be tried again %v", what, err, want, retry)
			}
			if took := time.Since(start); took > 5*time.Second || want != proxy.OriginSlow && took > 0 {
				t.Errorf("%s: known after %v", what, took)
			}
			o.close()
		})
	}
	code := func(method string, code int) func(*fakeOrigin) {
		return func(o *fakeOrigin) { o.codes[method] = code }
	}
	f("no origin", func(o *fakeOrigin) { o.down = true }, proxy.OriginDown, false)
	f("DESCRIBE 404", code("DESCRIBE", 404), proxy.NotFound, false)
	f("DESCRIBE 410", code("DESCRIBE", 410), proxy.NotFound, false)
	f("DESCRIBE 401", code("DESCRIBE", 401), proxy.OriginRefused, false)
	f("DESCRIBE 403", code("DESCRIBE", 403), proxy.OriginRefused, false)
	f("DESCRIBE 453", code("DESCRIBE", 453), proxy.OriginDown, true)
	f("DESCRIBE 503", code("DESCRIBE", 503), proxy.OriginDown, true)
	f("DESCRIBE 500", code("DESCRIBE", 500), proxy.OriginBad, false)
	f("SETUP 461", code("SETUP", 461), proxy.OriginBad, false)
	f("PLAY 455", code("PLAY", 455), proxy.OriginBad, false)
	f("no answer to DESCRIBE", code("DESCRIBE", -1), proxy.OriginSlow, true)
	f("no answer to PLAY", code("PLAY", -1), proxy.OriginSlow, true)
	f("every answer slow", func(o *fakeOrigin) { o.delay = 900 * time.Millisecond }, proxy.OriginSlow, true)
	f("every answer late", func(o *fakeOrigin) { o.delay = 1500 * time.Millisecond }, proxy.OriginSlow, true)
	f("sent elsewhere", func(o *fakeOrigin) { o.codes["DESCRIBE"] = 302; o.header["Location"] = "rtsp://evil:554/cam" }, proxy.OriginBad, false)
}

func TestToRefusal(t *testing.T) {
	f := func(err error, want proxy.Reason, retry time.Duration) {
		t.Helper()
		if r := toRefusal(fmt.Errorf("describe: %w", err)); r.Reason != want || r.RetryAfter != retry || !errors.Is(r, err) && r.Err != nil {
			t.Errorf("refusal(%v) = %v after %v, want %v after %v", err, r.Reason, r.RetryAfter, want, retry)
		}
	}
	const later = 5 * time.Second
	f(&live.SourceError{Reason: proxy.NotFound, Err: io.EOF}, proxy.NotFound, 0)
	f(&live.SourceError{Reason: proxy.OriginDown, Err: io.EOF}, proxy.OriginDown, later)
	f(&live.SourceError{Reason: proxy.OriginBad, Err: io.EOF}, proxy.OriginBad, 0)
	f(os.ErrDeadlineExceeded, proxy.OriginSlow, later)
	f(context.DeadlineExceeded, proxy.OriginSlow, later)
	f(&net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}, proxy.OriginSlow, later)
	f(&net.OpError{Op: "dial", Err: errors.New("connection refused")}, proxy.OriginDown, later)
	f(errors.New("anything"), proxy.OriginDown, later)
	f(&proxy.Refusal{Reason: proxy.NoOrigin, RetryAfter: time.Minute}, proxy.NoOrigin, time.Minute)
}

// newPull makes a pull by hand, of a video, a sound and a metadata track.
func newIdleConnection(t *testing.T) *connection {
	return &connection{sdp: parseSDP(t, sdpThreeTracks), sup: newTestSupervisor(nil), lastPacket: make([]moment.Time, 3)}
}

func TestMediaTimeout(t *testing.T) {
	start := time.Now()
	f := func(what string, after time.Duration, want bool, delivered ...time.Duration) {
		t.Helper()
		conn := newIdleConnection(t)
		for i, d := range delivered {
			if d > 0 {
				conn.lastPacket[i].Store(start.Add(d))
			}
		}
		if err := conn.checkTimeout(start, start.Add(after)); (err != nil) != want {
			t.Errorf("%s: %v", what, err)
		}
	}
	const s = time.Second // the silence of newPull
	f("nothing yet", s, false)
	f("nothing for too long", s+1, true)
	f("all flows", 100*s, false, 100*s, 100*s, 100*s)
	f("some tracks never came", 100*s, false, 100*s, 0, 0)
	f("all stopped", 100*s+1, true, 99*s, 99*s, 99*s)
	f("video stopped", 102*s+1, true, 100*s, 102*s, 102*s)
	f("video pauses", 102*s, false, 100*s, 102*s, 102*s)
	f("sound stopped", 102*s+1, true, 102*s, 100*s, 102*s)
	f("metadata stopped", 200*s, false, 200*s, 200*s, 1*s)
}

// A source that falls silent, or says nothing from the start, is lost in time.
func TestWatchDetectsLostSource(t *testing.T) {
	f := func(what string, set func(o *fakeOrigin), after func(o *fakeOrigin), soonest, latest time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.sdp = sdpHead + sdpH264
			set(o)
			conn, err := o.supervisor().describe(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			in := flow.NewPool(0, 0).New(conn.sdp)
			if err := errors.Join(conn.setUp(t.Context()), conn.play(t.Context(), in)); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			go after(o)
			err = conn.watch(t.Context())
			if took := time.Since(start); err == nil || took < soonest || took > latest {
				t.Errorf("%s: lost after %v (%v), want %v to %v", what, took, err, soonest, latest)
			}
			conn.close()
			in.End(time.Now())
			o.close()
		})
	}
	nothing := func(*fakeOrigin) {}
	f("mute", func(o *fakeOrigin) { o.sendsNothing = true }, nothing, time.Second, 1500*time.Millisecond)
	f("a picture every 10 s", func(o *fakeOrigin) { o.frameInterval = 10 * time.Second }, nothing, time.Second, 1500*time.Millisecond)
	f("plays for a minute and hangs up", nothing, func(o *fakeOrigin) { <-time.After(time.Minute); o.kill(true) }, time.Minute, time.Minute+time.Second)
	f("changes its SSRC, and plays on", nothing, func(o *fakeOrigin) {
		<-time.After(7 * time.Second)
		o.sendOtherSSRC(40)
		<-time.After(10 * time.Second)
		o.kill(true)
	}, 17*time.Second, 17100*time.Millisecond)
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

// One track that the origin refuses costs viewers that one only.
func TestRefusedAudioTrack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264 + sdpOpus
		o.refusedTrack = strings.TrimSpace(sdpOpus[strings.Index(sdpOpus, "a=control:")+len("a=control:"):])
		f := startFeed(t, o, testOptions{})
		if f.err != nil || strings.Contains(string(f.ViewerSDP), "audio") || !strings.Contains(string(f.ViewerSDP), "video") {
			t.Errorf("%v; viewers are told\n%s", f.err, f.ViewerSDP)
		}
	})
}

// The same with the picture: its sound is not held up by waiting for one.
func TestRefusedVideoTrack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264 + sdpOpus
		o.refusedTrack = strings.TrimSpace(sdpH264[strings.Index(sdpH264, "a=control:")+len("a=control:"):])
		f := startFeed(t, o, testOptions{})
		if r := f.Flow.NewReader(); f.err != nil || strings.Contains(string(f.ViewerSDP), "video") || !r.Ready() {
			t.Errorf("%v; viewers are told\n%s", f.err, f.ViewerSDP)
		}
	})
}

// An origin may send us on, with a query of its own, to another one that is known.
func TestRedirect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.redirectTo = "/real/1?token=abc"
		var asked []string
		p := o.supervisor()
		p.feed.Upstream = &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
			asked = append(asked, w.Origin)
			return o.dial(ctx, w)
		}}
		conn, err := p.describe(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		conn.close()
		if want := []string{"", "other:554"}; !slices.Equal(asked, want) {
			t.Errorf("origins %q are asked for, want %q", asked, want)
		}
		o.close()
	})
}

// A camera that knows Basic only is pulled with the URL's credentials.
func TestBasicCredentials(t *testing.T) {
	f := func(user *url.Userinfo, want bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) { checkLogin(t, user, want) })
	}
	f(url.UserPassword("cam", "s3cret"), true)
	f(url.UserPassword("cam", "wrong"), false)
	f(nil, false)
}

func checkLogin(t *testing.T, user *url.Userinfo, want bool) {
	o := newFakeOrigin()
	defer o.close()
	o.authorization = "Basic Y2FtOnMzY3JldA==" // cam:s3cret
	up := &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		link, err := o.dial(ctx, w)
		if err == nil {
			link.URL.User = user
		}
		return link, err
	}}
	p := newTestSupervisor(up)
	conn, err := p.describe(t.Context())
	if (err == nil) != want {
		t.Errorf("describe with %v: %v", user, err)
	}
	if err == nil {
		conn.close()
	} else if r := proxy.Refused(err); r.Reason != proxy.OriginRefused {
		t.Errorf("describe with %v: %v, want %s", user, err, proxy.OriginRefused)
	}
}
