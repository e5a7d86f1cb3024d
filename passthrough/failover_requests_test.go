package passthrough

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// Requests that were pending or that arrive during a failover are sent to the new origin in order.
func TestFailoverReplaysRequests(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, l := playCamera(e, one, overTCP)
	p.Send("GET_PARAMETER", "", "x-n", "1")
	p.Send("SET_PARAMETER", "", "x-n", "2")
	l.request("GET_PARAMETER")
	l.request("SET_PARAMETER")
	l.reset()
	l2 := two.accept()
	req := l2.request("DESCRIBE")
	p.Send("OPTIONS", "", "x-n", "3")
	p.Send("PAUSE", "", "x-n", "4")
	p.Send("PLAY", "", "x-n", "5")
	l2.reply(req, 200, liveSDP(1), "Content-Type", "application/sdp")
	l2.setup("88")
	l2.play()
	for n, method := range []string{"GET_PARAMETER", "SET_PARAMETER", "OPTIONS", "PAUSE", "PLAY"} {
		req := l2.request(method)
		if got, want := req.Header.Get("x-n"), string(rune('1'+n)); got != want || req.Header.Get("Session") != "88" {
			t.Errorf("request %s of session %s arrived as number %s", got, req.Header.Get("Session"), want)
		}
		l2.reply(req, 200, "", "x-n", req.Header.Get("x-n"), "Session", "88")
	}
	for n := range 5 {
		res := p.ReadResponse()
		if got, want := res.Header.Get("x-n"), string(rune('1'+n)); got != want || res.Code != 200 ||
			!strings.HasPrefix(res.Header.Get("Session"), p.Session) {
			t.Errorf("response %s, code %d, session %s; want response %s", got, res.Code,
				res.Header.Get("Session"), want)
		}
	}
}

// If the new origin also dies, its pending requests are replayed in order on a third origin.
func TestFailoverReplaysRequestsTwice(t *testing.T) {
	for range 10 { // repeat, because the origin may die during any of the requests
		one, two, three := newScriptedOrigin(t), newScriptedOrigin(t), newScriptedOrigin(t)
		e := newEdge(t, testOptions, one.url(), two.url(), three.url())
		p, l := playCamera(e, one, overTCP)
		l.reset()
		l2 := two.accept()
		l2.describe(1)
		l2.setup("88")
		play := l2.request("PLAY")
		const requested = 10
		for n := range requested {
			p.Send("GET_PARAMETER", "", "x-n", strconv.Itoa(n))
		}
		proxytest.WaitFor(t, "all wait", func() bool {
			l := e.upstream()
			l.mu.Lock()
			defer l.mu.Unlock()
			return len(l.parked) == requested
		})
		l2.reply(play, 200, "", "Session", "88")
		l2.request("GET_PARAMETER")
		l2.reset()
		l3, _ := three.acceptFailover(true)
		for n := range requested {
			req := l3.request("GET_PARAMETER")
			if got := req.Header.Get("x-n"); got != strconv.Itoa(n) {
				t.Errorf("request %s arrived as number %d", got, n)
			}
			l3.reply(req, 200, "", "x-n", req.Header.Get("x-n"))
		}
		for n := range requested {
			if res := p.ReadResponse(); res.Code != 200 || res.Header.Get("x-n") != strconv.Itoa(n) {
				t.Errorf("response %d is %d of request %s", n, res.Code, res.Header.Get("x-n"))
			}
		}
	}
}

// The request that found the new origin dead may return to the queue before or after those that were pending there.
func TestRequeueKeepsOrder(t *testing.T) {
	tx := []*originTransaction{{number: 1}, {number: 2}, {number: 3}, {number: 4}}
	pending, unsent := tx[:2], tx[2:3]
	for _, returned := range [][2][]*originTransaction{{pending, unsent}, {unsent, pending}} {
		uc := &upstreamConn{migrationState: migrationState{migrating: true, parked: slices.Clone(tx[3:])}}
		uc.requeue(returned[0])
		uc.requeue(returned[1])
		if !slices.Equal(uc.parked, tx) {
			t.Errorf("out of order when request %d returns first", returned[0][0].number)
		}
	}
}

// A stall-check interrupt does not corrupt a response that arrives in two TCP segments.
func TestInterruptDuringResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one")
		st.origins[0].splitDelay = 200 * time.Millisecond
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(time.Second)
			st.origins[0].setVideo(0, true) // otherwise a frame would land between the two halves
			s.Send("GET_PARAMETER", "")
			time.Sleep(100 * time.Millisecond)
			onlyUpstream(t, s.relay).reader.interrupt()
			s.WantStatus(200)
			st.origins[0].setVideo(0, false)
			s.receiveFor(time.Second)
		})
	})
}

// A TEARDOWN during a failover succeeds immediately, and the session on the new origin is torn down too.
func TestFailoverTeardown(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, l := playCamera(e, one, overTCP)
	l.reset()
	l2 := two.accept()
	l2.describe(1)
	l2.setup("88")
	l2.request("PLAY")
	p.Request(200, "TEARDOWN", "")
	if got := l2.request("TEARDOWN").Header.Get("Session"); got != "88" {
		t.Errorf("the next origin got TEARDOWN for session %s", got)
	}
	l2.wantEnd()
	proxytest.WaitFor(t, "the slot is free", func() bool { return e.slotsInUse() == 0 })
	p.Session = ""
	p.Send("DESCRIBE", "") // the connection is still usable
	two.accept().describe(1)
	p.WantStatus(200)
}

// If the viewer disconnects during a failover, the new connection is closed and the slot is freed.
func TestFailoverViewerDisconnects(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, l := playCamera(e, one, overTCP)
	l.reset()
	l2 := two.accept()
	l2.request("DESCRIBE")
	p.Conn.Close()
	l2.wantEnd()
	proxytest.WaitFor(t, "the slot is free", func() bool { return e.slotsInUse() == 0 })
}

// A session that is not playing yet fails over on its next request, without a PLAY from the relay.
func TestFailoverBeforePlay(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := one.accept()
	l.describe(2)
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l.setup("77")
	p.SaveSession(p.WantStatus(200))
	p.Send("SETUP", "/trackID=1", "Transport", "RTP/AVP/TCP;unicast;interleaved=2-3")
	l.request("SETUP")
	l.reset()
	l2 := two.accept()
	l2.describe(2)
	l2.setup("88")
	if got := l2.setup("88"); !strings.HasSuffix(got.URL, "/trackID=1") || got.Header.Get("Session") != "88" {
		t.Errorf("the next origin got a request for %s in session %s", got.URL, got.Header.Get("Session"))
	}
	p.WantStatus(200)
	p.Send("PLAY", "")
	l2.play()
	p.WantStatus(200)
	l2.write(interleavedFrame(2, rtpPacket(1, 2, 3, nalIDR)))
	p.WantFrame(2, rtpPacket(1, 2, 3, nalIDR))
}

// After a REDIRECT, the relay leaves the origin only once another one has set up the session.
func TestFailoverRedirect(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, l := playCamera(e, one, overTCP)
	l.write([]byte("REDIRECT rtsp://x/cam RTSP/1.0\r\nCSeq: 9\r\nLocation: rtsp://y/\r\n\r\n"))
	l.response()
	l2 := two.accept()
	req := l2.request("DESCRIBE")
	l.write(interleavedFrame(0, rtpPacket(1, 2, 3, nalIDR))) // the old origin keeps playing in the meantime
	p.WantPacket(1, 2)
	l2.reply(req, 200, liveSDP(1), "Content-Type", "application/sdp")
	l2.setup("88")
	l2.play()
	l.request("TEARDOWN")
	l.wantEnd()
	l2.write(interleavedFrame(0, rtpPacket(7, 8, 9, nalIDR)))
	p.WantPacket(1, 3)
}

// A 503 response to a keep-alive triggers a handover, and the viewer receives the new origin's response instead.
func TestFailoverOn503(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, l := playCamera(e, one, overTCP)
	p.Send("GET_PARAMETER", "")
	l.reply(l.request("GET_PARAMETER"), 503, "")
	l2, _ := two.acceptFailover(true)
	l2.reply(l2.request("GET_PARAMETER"), 200, "", "Session", "88")
	p.WantStatus(200)
}

// Without another origin, the viewer receives the 503 and keeps playing.
func Test503WithoutOtherOrigin(t *testing.T) {
	one := newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url())
	p, l := playCamera(e, one, overTCP)
	p.Send("GET_PARAMETER", "")
	l.reply(l.request("GET_PARAMETER"), 503, "")
	p.WantStatus(503)
	l.write(interleavedFrame(0, rtpPacket(1, 2, 3, nalIDR)))
	p.WantPacket(1, 2)
}

// If a failover is disabled or unsafe, the viewer is disconnected.
func TestUnsafeFailoverDisconnects(t *testing.T) {
	f := func(what string, dials bool, o Options, describe, offer string, headers ...string) {
		t.Helper()
		one, two := newScriptedOrigin(t), newScriptedOrigin(t)
		e := newEdge(t, o, one.url(), two.url())
		p := e.dial("/cam")
		p.Send("DESCRIBE", "", headers...)
		l := one.accept()
		l.describeAs(describe)
		p.WantStatus(200)
		p.Send("SETUP", "/trackID=0", append([]string{"Transport", offer}, headers...)...)
		l.setup("77")
		p.SaveSession(p.WantStatus(200))
		p.Send("PLAY", "", headers...)
		l.play()
		p.WantStatus(200)
		l.reset()
		if dials {
			two.accept().describeAs(strings.Replace(describe, "H264", "H265", 1))
		}
		p.WantEnd()
		two.wantNoDial()
	}
	off, live := testOptions, testOptions
	off.Failover, live.Failover = "off", "live"
	cam := liveSDP(1)
	f("another stream", true, testOptions, cam, overTCP)
	f("off", false, off, cam, overTCP)
	f("vod off", false, live, vodSDP(1, "10"), overTCP)
	f("encrypted", false, testOptions, cam, "RTP/SAVP/TCP;unicast;interleaved=0-1")
	f("back channel", false, testOptions, cam+"m=audio 0 RTP/AVP 0\r\na=control:trackID=1\r\na=sendonly\r\n", overTCP)
	f("digest", false, testOptions, cam, overTCP, "Authorization", `Digest username="u", response="x"`)
	f("invalid Scale", false, testOptions, cam, overTCP, "Scale", "fast")
}

// The viewer is disconnected if the other origin's SDP differs in duration or tracks.
func TestFailoverSDPMismatch(t *testing.T) {
	f := func(had, has string) {
		t.Helper()
		one, two := newScriptedOrigin(t), newScriptedOrigin(t)
		e := newEdge(t, testOptions, one.url(), two.url())
		p := e.dial("/cam")
		p.Send("DESCRIBE", "")
		l := one.accept()
		l.describeAs(had)
		p.WantStatus(200)
		p.Send("SETUP", "/trackID=0", "Transport", overTCP)
		l.setup("77")
		p.SaveSession(p.WantStatus(200))
		p.Send("PLAY", "")
		l.play()
		p.WantStatus(200)
		l.reset()
		two.accept().describeAs(has)
		p.WantEnd()
	}
	f(vodSDP(1, "10"), vodSDP(1, "11"))
	f(liveSDP(1), strings.Replace(liveSDP(1), "a=control:trackID=0\r\n", "", 1)) // a track without a control URL
	f(liveSDP(1), liveSDP(2))
	f(liveSDP(1), "none")
}
