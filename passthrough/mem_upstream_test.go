package passthrough

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// A memUpstream is an upstream with in-memory origins, for tests with a fake clock. It imitates the balancer's dialing.
type memUpstream struct {
	proxy.NoOrigins
	origins []*memOrigin
	first   atomic.Int32  // index of the origin to try first
	gone    bool          // Gone reports unhealthy origins as dead
	offer   string        // the viewer's Transport header; empty means overTCP
	header  []string      // extra request headers, as alternating names and values
	lag     time.Duration // Options.WriteTimeout; 0 means 10 s
	work    sync.WaitGroup
	wrap    func(proxy.Upstream) proxy.Upstream // optional decorator
	log     *zap.Logger                         // optional; replaces the observed log
}

// dialTimeout is the dial timeout of a memUpstream. It equals the default of -origin.timeout.
const dialTimeout = 3 * time.Second

// describeDelay is how long a slow origin takes to respond to DESCRIBE.
const describeDelay = 2 * time.Second

// A memOrigin is an in-memory RTSP server that sends one packet per gap.
type memOrigin struct {
	name string
	gap  time.Duration
	ssrc uint32
	sdp  string
	edit func(req *wire.Request, res *wire.Response) // optional; modifies each response
	tls  *tls.Config                                 // nil for plaintext
	// splitDelay, if not zero, splits each response into two writes this far apart.
	splitDelay time.Duration
	failDelay  time.Duration // how long Link.Fail blocks

	mu     sync.Mutex
	load   setupLoad
	health originHealth
	dieAt  string // method on which it crashes
	mute   bool   // sends no media
	gop    int    // frames per GOP; 0 sends only keyframes
	links  []net.Conn
	dials  int
	failed int // calls of Link.Fail
}

// An originHealth is the simulated fault of a memOrigin.
type originHealth int

const (
	healthy    originHealth = iota
	slow                    // delays DESCRIBE by describeDelay
	frozen                  // accepts data but sends nothing, as after SIGSTOP
	blackholed              // dials hang, and open connections are frozen
	dead                    // has closed all connections, and refuses new ones
)

// setupLoad counts an origin's clients that are not playing yet, from the dial on and from DESCRIBE on, along with the
// peaks of both.
type setupLoad struct{ connecting, describing, maxConnecting, maxDescribing int }

func (c *setupLoad) add(coming, asking int) {
	c.connecting, c.describing = c.connecting+coming, c.describing+asking
	c.maxConnecting, c.maxDescribing = max(c.maxConnecting, c.connecting), max(c.maxDescribing, c.describing)
}

var _ proxy.Upstream = (*memUpstream)(nil)

// newMemUpstream returns an upstream with the named origins, each of which sends one packet per gap.
func newMemUpstream(gap time.Duration, names ...string) *memUpstream {
	st := &memUpstream{}
	for n, name := range names {
		st.origins = append(st.origins, &memOrigin{name: name, gap: gap, ssrc: uint32(n + 1), sdp: liveSDP(1)})
	}
	return st
}

// DialRTSP implements [proxy.Upstream]. It returns the first reachable origin that is not in w.Avoid.
func (st *memUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	for n := range st.origins {
		a := st.origins[(n+int(st.first.Load()))%len(st.origins)]
		if slices.Contains(w.Avoid, a.name) {
			continue
		}
		switch a.state() {
		case dead:
			continue
		case blackholed:
			dctx, cancel := context.WithTimeout(ctx, dialTimeout)
			<-dctx.Done()
			cancel()
			if ctx.Err() != nil {
				return nil, &proxy.Refusal{Reason: proxy.OriginSlow, Err: ctx.Err()}
			}
			continue
		}
		return st.link(a), nil
	}
	return nil, &proxy.Refusal{Reason: proxy.OriginDown}
}

func (st *memUpstream) link(a *memOrigin) *proxy.Link {
	near, addrs := net.Pipe()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.dials++
	a.links = append(a.links, addrs)
	a.load.add(1, 0)
	st.work.Go(func() { a.serve(&st.work, addrs) })
	link := &proxy.Link{
		Conn: near, URL: &url.URL{Scheme: "rtsp", Host: a.name, Path: "/cam"}, Origin: a.name, Fail: a.countFailure,
	}
	if a.tls != nil {
		link.TLS = &tls.Config{InsecureSkipVerify: true}
	}
	return link
}

// RoundTrip implements [proxy.Upstream].
func (st *memUpstream) Fetch(*http.Request, proxy.FetchOptions) (*http.Response, error) {
	return nil, &proxy.Refusal{Reason: proxy.NoOrigin}
}

// Others implements [proxy.Origins]. Like the balancer, it cannot detect frozen origins.
func (st *memUpstream) Others(_ string, than ...string) bool {
	return slices.ContainsFunc(st.origins, func(a *memOrigin) bool {
		return !slices.Contains(than, a.name) && a.state() != dead
	})
}

// Gone implements [proxy.Origins].
func (st *memUpstream) Gone(origin string) bool {
	return st.gone && slices.ContainsFunc(st.origins, func(a *memOrigin) bool {
		return a.name == origin && a.state() != healthy
	})
}

func (a *memOrigin) countFailure(error) {
	time.Sleep(a.failDelay)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.failed++
}

func (a *memOrigin) state() originHealth {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.health
}

// setState changes the origin's simulated fault. The state dead closes its connections.
func (a *memOrigin) setState(into originHealth) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.health = into
	if into == dead {
		a.closeLinks()
	}
}

// restart closes the origin's connections. No dial finds it dead, however the goroutines are scheduled.
func (a *memOrigin) restart() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closeLinks()
}

func (a *memOrigin) closeLinks() {
	for _, c := range a.links {
		c.Close()
	}
	a.links = nil
}

// setVideo sets the GOP length, where 0 means only keyframes, and whether media is muted.
func (a *memOrigin) setVideo(group int, mute bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.gop, a.mute = group, mute
}

// nalType returns the NAL unit type of the frame that follows n others, or 0 to send nothing.
func (a *memOrigin) nalType(n uint16) byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.health > slow || a.mute:
		return 0
	case a.gop > 0 && (int(n)+1)%a.gop != 0:
		return nalSlice
	}
	return nalIDR
}

// crashOn makes the origin die on the next request with the given method.
func (a *memOrigin) crashOn(method string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.dieAt = method
}

func (a *memOrigin) crashesOn(method string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.dieAt == method
}

// counts returns the numbers of dials and of reported failures.
func (a *memOrigin) counts() (dials, failed int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.dials, a.failed
}

// endSetup records that a client has started playing, or has disconnected before that.
func (a *memOrigin) endSetup(requested bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.load.connecting--; requested {
		a.load.describing--
	}
}

func (a *memOrigin) beginDescribe() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.load.add(0, 1)
}

func (a *memOrigin) serve(work *sync.WaitGroup, c net.Conn) {
	defer c.Close()
	if a.tls != nil && a.state() > slow {
		io.Copy(io.Discard, c) //nolint:errcheck // runs until the peer closes
		a.endSetup(false)
		return
	} else if a.tls != nil {
		c = tls.Server(c, a.tls)
	}
	done := make(chan struct{})
	defer close(done)
	in, requested, plays, paused := wire.NewReader(bufio.NewReader(c)), false, false, atomic.Bool{}
	defer func() {
		if !plays {
			a.endSetup(requested)
		}
	}()
	for {
		m, err := in.Next()
		if err != nil {
			return
		}
		req, ok := m.(*wire.Request)
		if !ok || a.state() > slow {
			continue
		}
		if req.Method == "DESCRIBE" && !requested {
			requested = true
			a.beginDescribe()
		}
		if req.Method == "DESCRIBE" && a.state() == slow {
			time.Sleep(describeDelay)
		}
		if a.crashesOn(req.Method) {
			a.setState(dead)
			return
		}
		paused.Store(req.Method == "PAUSE" || req.Method != "PLAY" && paused.Load())
		out, first := a.response(req), req.Method == "PLAY" && !plays
		if first { // count first, because the response lets the next migration start
			plays = true
			a.endSetup(requested)
		}
		if a.splitDelay > 0 {
			c.Write(out[:len(out)/2]) //nolint:errcheck // the read reports the error
			time.Sleep(a.splitDelay)
			out = out[len(out)/2:]
		}
		c.Write(out) //nolint:errcheck // the read reports the error
		if first {
			work.Go(func() { a.play(c, &paused, done) })
		}
	}
}

func (a *memOrigin) response(req *wire.Request) []byte {
	res := wire.Response{Code: 200, Phrase: "OK"}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	res.Header.Add("Session", "1")
	switch req.Method {
	case "DESCRIBE":
		res.Header.Add("Content-Type", "application/sdp")
		res.Body = []byte(a.sdp)
	case "SETUP":
		res.Header.Add("Transport", req.Header.Get("Transport"))
	}
	if a.edit != nil {
		a.edit(req, &res)
	}
	return res.Append(nil)
}

// play sends packets until the connection ends.
func (a *memOrigin) play(c net.Conn, paused *atomic.Bool, done <-chan struct{}) {
	tick := time.NewTicker(a.gap)
	defer tick.Stop()
	for n := uint16(1); ; {
		if unit := a.nalType(n); unit != 0 && !paused.Load() {
			n++
			pkt := rtpPacket(a.ssrc, n, uint32(n)*3600, unit)
			c.Write(interleavedFrame(0, pkt)) //nolint:errcheck // done ends the loop
		}
		select {
		case <-tick.C:
		case <-done:
			return
		}
	}
}
