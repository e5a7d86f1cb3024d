package passthrough

import (
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// playTwoSessions starts two sessions on one connection, with one track each on channels 0 and 2.
func playTwoSessions(e *edge, f *scriptedOrigin) (p *player, sessions [2]string, l *scriptedConn) {
	e.t.Helper()
	p = e.dial("/cam")
	p.Send("DESCRIBE", "")
	l = f.accept()
	l.describe(2)
	p.WantStatus(200)
	for n, offer := range []string{overTCP, "RTP/AVP/TCP;unicast;interleaved=2-3"} {
		p.Session = ""
		p.Send("SETUP", "/trackID="+string(rune('0'+n)), "Transport", offer)
		l.setup("7" + string(rune('0'+n)) + ";timeout=60")
		sessions[n], _, _ = strings.Cut(p.WantStatus(200).Header.Get("Session"), ";")
	}
	for n := range sessions {
		p.Session = sessions[n]
		p.Send("PLAY", "")
		if got := l.play().Header.Get("Session"); got != "7"+string(rune('0'+n)) {
			e.t.Errorf("session %d is played as %s", n, got)
		}
		p.WantStatus(200)
	}
	return p, sessions, l
}

// Both sessions of a connection fail over, each keeping its track, channel and numbering.
func TestFailoverTwoSessions(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, sessions, l := playTwoSessions(e, one)
	l.write(append(interleavedFrame(0, rtpPacket(1, 10, 3, nalIDR)),
		interleavedFrame(2, rtpPacket(2, 20, 3, nalIDR))...))
	p.WantFrame(0, rtpPacket(1, 10, 3, nalIDR))
	p.WantFrame(2, rtpPacket(2, 20, 3, nalIDR))
	l.reset()
	l2 := two.accept()
	l2.describe(2)
	ids, at := map[string]string{}, map[string]byte{} // session ID and channel of each track
	for n := range 2 {
		req := l2.setup("8" + string(rune('0'+n)))
		if req.Header.Get("Session") != "" {
			t.Errorf("a session is set up inside %s", req.Header.Get("Session"))
		}
		track := req.URL[strings.LastIndex(req.URL, "/"):]
		ids[track] = "8" + string(rune('0'+n))
		at[track] = byte(parseTransports(req.Header.Get("Transport"))[0].Channels[0])
	}
	if len(ids) != 2 {
		t.Fatalf("tracks %v are set up", ids)
	}
	for range 2 {
		l2.play()
	}
	l2.write(append(interleavedFrame(at["/trackID=0"], rtpPacket(5, 50, 3, nalIDR)),
		interleavedFrame(at["/trackID=1"], rtpPacket(6, 60, 3, nalIDR))...))
	for _, want := range []struct {
		channel byte
		ssrc    uint32
		seq     uint16
	}{{0, 1, 11}, {2, 2, 21}} {
		if ch, pkt := p.Frame(); ch != want.channel ||
			string(pkt[8:12]) != string(rtpPacket(want.ssrc, 0, 0, nalIDR)[8:12]) || pkt[3] != byte(want.seq) {
			t.Errorf("channel %d: %x, want %+v", ch, pkt, want)
		}
	}
	for n, s := range sessions {
		p.Session = s
		p.Send("TEARDOWN", "")
		req := l2.request("TEARDOWN")
		if want := ids["/trackID="+string(rune('0'+n))]; req.Header.Get("Session") != want {
			t.Errorf("session %d ends as %s, want %s", n, req.Header.Get("Session"), want)
		}
		l2.reply(req, 200, "")
		p.WantStatus(200)
	}
	proxytest.WaitFor(t, "the slots are free", func() bool { return e.slotsInUse() == 0 })
}
