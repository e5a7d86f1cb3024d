package passthrough

import (
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"weir/passthrough/origin"
	"weir/proxy"
)

// A subpath is a different stream that admission control has not authorized, so requesting it closes the connection.
func TestSubpathNeedsNewConnection(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/live")
	p.Send("DESCRIBE", "")
	l := f.accept()
	l.reply(l.request("DESCRIBE"), 404, "")
	p.WantStatus(404)
	p.Send("DESCRIBE", "/private")
	p.WantEnd()
	l.wantEnd() // the request never reaches the origin
}

// A request with two Session headers is rejected, because the edge and the origin might pick different ones.
func TestDuplicateSessionHeader(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	p.Request(400, "PAUSE", "", "Session", "another")
	l.request("TEARDOWN")
}

// Session and Transport headers that the relay has not set do not reach the origin.
func TestStrayHeadersAreDropped(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "", "Session", "", "Transport", "RTP/AVP;client_port=1-2", "X-Kept", "yes")
	l := f.accept()
	req := l.request("DESCRIBE")
	if n := req.Header.Count("Session") + req.Header.Count("Transport"); n > 0 || req.Header.Get("X-Kept") != "yes" {
		t.Errorf("the origin received\n%s", req.Raw)
	}
	l.reply(req, 404, "")
	p.WantStatus(404)
}

// One session cannot take more than maxTracks tracks.
func TestTracksPerSessionAreBounded(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	for n := 1; n < maxTracks; n++ {
		p.Send("SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP;unicast")
		l.setup("77")
		p.WantStatus(200)
	}
	p.Request(453, "SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP;unicast")
}

// Some cameras accept an interleaved SETUP without repeating the channels.
func TestRelayNoChannels(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP;unicast;interleaved=6-7")
	l := f.accept()
	l.reply(l.request("SETUP"), 200, "", "Session", "77", "Transport", "RTP/AVP/TCP;unicast")
	if got := p.WantStatus(200).Header.Get("Transport"); !strings.Contains(got, "interleaved=6-7") {
		t.Errorf("Transport %s", got)
	}
}

// A session continues if the origin rejects its TEARDOWN.
func TestRelayRefusedTeardown(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	p.Send("TEARDOWN", "/trackID=0")
	l.reply(l.request("TEARDOWN"), 405, "")
	p.WantStatus(405)
	if n := e.slotsInUse(); n != 1 {
		t.Errorf("%d slots are taken, want 1", n)
	}
	p.Send("TEARDOWN", "")
	l.reply(l.request("TEARDOWN"), 200, "")
	p.WantStatus(200)
	if n := e.slotsInUse(); n != 0 {
		t.Errorf("%d slots are taken", n)
	}
}

// An upstream connection without sessions is closed after one idle period. The viewer's next request dials a new one.
func TestIdleUpstreamIsClosed(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	l.describe(1)
	p.WantStatus(200)
	legs := func() (all []*upstreamConn) {
		e.relay.mu.Lock()
		defer e.relay.mu.Unlock()
		for c := range e.relay.conns {
			all = append(all, c.upstream.Load())
		}
		return all
	}
	legs()[0].closeIfIdle() // not idle: a response arrived since the last check
	p.Send("DESCRIBE", "")
	l.describe(1)
	p.WantStatus(200)
	legs()[0].closeIfIdle()
	legs()[0].closeIfIdle()
	l.wantEnd()
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l = f.accept()
	l.setup("77")
	p.WantStatus(200)
}

// Spontaneous failures and timeouts count against an origin. A disconnect during a viewer's request does not.
func TestUpstreamFailureReporting(t *testing.T) {
	f := func(want bool, err error, waiting ...*originTransaction) {
		t.Helper()
		var blamed atomic.Bool
		l := &upstreamConn{link: &proxy.Link{Fail: func(error) { blamed.Store(true) }}}
		l.reportFailure(err, waiting)
		if blamed.Load() != want {
			t.Errorf("%v with %d waiting: blamed %v", err, len(waiting), !want)
		}
	}
	f(true, net.ErrClosed)
	f(true, net.ErrClosed, &originTransaction{}) // a request of the relay's own
	f(false, net.ErrClosed, &originTransaction{conn: &viewerConn{}})
	f(true, &proxy.Refusal{Reason: proxy.OriginSlow, Err: errors.New("no answer")},
		&originTransaction{conn: &viewerConn{}})
}

// A request on which every origin disconnects counts against none of them. A disconnect does count if another origin
// accepts the request.
func TestPoisonRequestDoesNotEject(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	struck := func() (n int) {
		for _, o := range status(e.relay.Env.Upstream.(*origin.Balancer)) {
			if o.LastError != "" {
				n++
			}
		}
		return n
	}
	hangUp := func(f *scriptedOrigin) {
		l := f.accept()
		l.request("DESCRIBE")
		l.c.Close()
	}
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	hangUp(one)
	hangUp(two)
	p.WantStatus(503)
	if n := struck(); n != 0 {
		t.Errorf("%d failures counted", n)
	}
	p.Send("DESCRIBE", "")
	hangUp(two) // next in round-robin order
	one.accept().describe(1)
	p.WantStatus(200)
	if n := struck(); n != 1 {
		t.Errorf("%d failures counted, want 1", n)
	}
}

// Once maxTracks+1 RTCP BYE packets are held back, the next one passes to the viewer.
func TestHeldByesAreBounded(t *testing.T) {
	l := &upstreamConn{}
	l.handover.byes = make([]withheldRTCPBye, maxTracks+1)
	if l.holdBye(&channelRoute{}, nil) {
		t.Error("held back one more BYE")
	}
}

func TestInterleavedChannelsAreBounded(t *testing.T) {
	var used [256]bool
	for n := range 129 {
		if _, ok := claimPair(&used, [2]int{0, 1}); ok != (n < 128) {
			t.Fatalf("pair %d: reserved = %v", n+1, ok)
		}
	}
}
