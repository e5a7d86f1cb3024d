package relay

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
	"weir/proxy/wire"
)

// A stage is an upstream whose origins are in memory, so that time can be made up. It
// dials as the balancer does.
type memUpstream struct {
	proxy.NoOrigins
	origins []*memOrigin
	first   atomic.Int32  // of the origins, for who is not there yet
	gone    bool          // those that are frozen are believed to be dead
	offer   string        // the viewer's Transport; "" for overTCP
	header  []string      // of his requests: names and values by turns
	lag     time.Duration // for viewers who take nothing; 0: 10 s
	work    sync.WaitGroup
	wrap    func(proxy.Upstream) proxy.Upstream // optional decorator
	log     *zap.Logger                         // optional; replaces the observed log
}

// dialLimit is how long a stage waits for one dial: the default of -origin.timeout.
const dialTimeout = 3 * time.Second

// slowness is how long one that is slow takes.
const describeDelay = 2 * time.Second

// An actor is an origin of a stage, which plays a packet each gap.
type memOrigin struct {
	name string
	gap  time.Duration
	ssrc uint32
	sdp  string
	edit func(req *wire.Request, res *wire.Response) // of what it answers; nil: nothing
	tls  *tls.Config                                 // nil: none
	// halves is the time between the two pieces in which it answers; 0: at once.
	splitDelay time.Duration

	mu     sync.Mutex
	load   setupLoad
	health originHealth
	dieAt  string // the method that it dies of
	mute   bool   // it plays nothing
	gop    int    // pictures from one that can be decoded to the next; 0: each can
	links  []net.Conn
	dials  int
	failed int // how often it has been blamed
}

// A condition is what an origin suffers from.
type originHealth int

const (
	healthy    originHealth = iota
	slow                    // it takes its time to describe
	frozen                  // it takes what it is sent and answers nothing, as after SIGSTOP
	blackholed              // its dials do not come about, and what it has is frozen
	dead                    // it has closed all, and refuses
)

// A crush is who is at an origin and does not play yet: from the dial on, and from DESCRIBE
// on. Of both it knows the most that there were at once.
type setupLoad struct{ connecting, describing, maxConnecting, maxDescribing int }

func (c *setupLoad) add(coming, asking int) {
	c.connecting, c.describing = c.connecting+coming, c.describing+asking
	c.maxConnecting, c.maxDescribing = max(c.maxConnecting, c.connecting), max(c.maxDescribing, c.describing)
}

var _ proxy.Upstream = (*memUpstream)(nil)

// newStage is a stage of origins that play as often as this.
func newMemUpstream(gap time.Duration, names ...string) *memUpstream {
	st := &memUpstream{}
	for n, name := range names {
		st.origins = append(st.origins, &memOrigin{name: name, gap: gap, ssrc: uint32(n + 1), sdp: liveSDP(1)})
	}
	return st
}

// DialRTSP implements proxy.Upstream: the first that is not to be avoided, and the
// next where that one cannot be reached.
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
	near, far := net.Pipe()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.dials++
	a.links = append(a.links, far)
	a.load.add(1, 0)
	st.work.Go(func() { a.serve(&st.work, far) })
	link := &proxy.Link{Conn: near, URL: &url.URL{Scheme: "rtsp", Host: a.name, Path: "/cam"}, Origin: a.name, Fail: a.countFailure}
	if a.tls != nil {
		link.TLS = &tls.Config{InsecureSkipVerify: true}
	}
	return link
}

// RoundTrip implements proxy.Upstream.
func (st *memUpstream) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, &proxy.Refusal{Reason: proxy.NoOrigin}
}

// Others is as the balancer's, which does not know who is frozen.
func (st *memUpstream) Others(_ string, than ...string) bool {
	return slices.ContainsFunc(st.origins, func(a *memOrigin) bool { return !slices.Contains(than, a.name) && a.state() != dead })
}

// Gone is as the balancer's.
func (st *memUpstream) Gone(origin string) bool {
	return st.gone && slices.ContainsFunc(st.origins, func(a *memOrigin) bool { return a.name == origin && a.state() != healthy })
}

func (a *memOrigin) countFailure(error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.failed++
}

func (a *memOrigin) state() originHealth {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.health
}

// falls puts an origin into a condition.
func (a *memOrigin) setState(into originHealth) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.health = into
	if into != dead {
		return
	}
	for _, c := range a.links {
		c.Close()
	}
	a.links = nil
}

// shows has it play so many pictures for each that can be decoded, 0 for only such; or
// nothing.
func (a *memOrigin) setVideo(group int, mute bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.gop, a.mute = group, mute
}

// unit is the picture that it plays after n others, 0 for none.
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

// diesOf has it die of the next request with a method.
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

// counts is how often it was dialled, and blamed.
func (a *memOrigin) counts() (dials, failed int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.dials, a.failed
}

// settles notes that somebody plays, or has gone before that.
func (a *memOrigin) endSetup(asked bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.load.connecting--; asked {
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
		io.Copy(io.Discard, c) //nolint:errcheck // until the other side has enough
		a.endSetup(false)
		return
	} else if a.tls != nil {
		c = tls.Server(c, a.tls)
	}
	done := make(chan struct{})
	defer close(done)
	in, asked, plays, paused := wire.NewReader(bufio.NewReader(c)), false, false, atomic.Bool{}
	defer func() {
		if !plays {
			a.endSetup(asked)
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
		if req.Method == "DESCRIBE" && !asked {
			asked = true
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
		if first { // who has the answer makes room for the next
			plays = true
			a.endSetup(asked)
		}
		if a.splitDelay > 0 {
			c.Write(out[:len(out)/2]) //nolint:errcheck // the read says it
			time.Sleep(a.splitDelay)
			out = out[len(out)/2:]
		}
		c.Write(out) //nolint:errcheck // the read says it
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

// play plays until its connection has ended.
func (a *memOrigin) play(c net.Conn, paused *atomic.Bool, done <-chan struct{}) {
	tick := time.NewTicker(a.gap)
	defer tick.Stop()
	for n := uint16(1); ; {
		if unit := a.nalType(n); unit != 0 && !paused.Load() {
			n++
			c.Write(interleavedFrame(0, rtpPacket(a.ssrc, n, uint32(n)*3600, unit))) //nolint:errcheck // done says it
		}
		select {
		case <-tick.C:
		case <-done:
			return
		}
	}
}
