package relay

import (
	"crypto/tls"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// tlsOrigin starts an RTSPS origin and returns its URL with a ca= option that trusts it.
func tlsOrigin(t testing.TB) (o *origintest.Origin, origin string) {
	t.Helper()
	host := proxytest.Host()
	cert := proxytest.Certificate(t, host)
	o = edgetest.Origin(t, origintest.Options{
		Addr: host + ":0", TLS: &tls.Config{Certificates: []tls.Certificate{cert}},
	})
	ca := filepath.Join(t.TempDir(), "ca.pem")
	proxytest.WriteCertificate(t, ca, cert)
	return o, o.URL() + "#ca=" + ca
}

// Each failover between RTSPS origins verifies the certificate again, and skips an untrusted origin.
func TestFailoverTLSTrust(t *testing.T) {
	proxytest.Slow(t)
	t.Parallel()
	one, first := tlsOrigin(t)
	two, second := tlsOrigin(t)
	stranger, _ := tlsOrigin(t)
	if !strings.HasPrefix(first, "rtsps://") {
		t.Fatalf("the origin is %s", first)
	}
	_, ca, _ := strings.Cut(first, "#")
	e := newEdge(t, testOptions, first, stranger.URL()+"#"+ca, second)
	p := e.dial("/live/clock").WatchBoth()
	fs := newCheckers(t)
	for kill := range 2 {
		n, m := fs[0].packets, fs[2].packets
		receiveUntil(p, fs, func() bool { return fs[0].packets > n+20 && fs[2].packets > m+10 })
		at, other := findPlaying(t, one, two)
		fs[0].gap = 0
		at.Die()
		n, m = fs[0].packets, fs[2].packets
		receiveUntil(p, fs, func() bool {
			return fs[0].packets > n+20 && fs[2].packets > m+10 && other.Counts().Playing == 1
		})
		t.Logf("kill %d: video after %v", kill, fs[0].gap)
		if err := at.Revive(); err != nil {
			t.Fatal(err)
		}
	}
	if n := fs[0].lost + fs[2].lost; n > 0 {
		t.Errorf("%d packets are missing", n)
	}
	if n := stranger.Counts().Playing; n > 0 {
		t.Errorf("an untrusted origin has %d sessions", n)
	}
	if n := e.slotsInUse(); n != 1 {
		t.Errorf("%d slots, want 1", n)
	}
}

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

// If one of two sessions cannot fail over, neither does, and the partial setup is torn down.
func TestFailoverTwoSessionsIsAtomic(t *testing.T) {
	f := func(what string, next func(*scriptedConn)) {
		t.Helper()
		one, two := newScriptedOrigin(t), newScriptedOrigin(t)
		e := newEdge(t, testOptions, one.url(), two.url())
		p, _, l := playTwoSessions(e, one)
		l.reset()
		l2 := two.accept()
		l2.describe(2)
		next(l2)
		l2.wantEnd()
		p.WantEnd()
		proxytest.WaitFor(t, what+": the slots are free", func() bool { return e.slotsInUse() == 0 })
	}
	f("the second is refused", func(l *scriptedConn) {
		l.setup("80")
		l.reply(l.request("SETUP"), 453, "")
		if got := l.request("TEARDOWN").Header.Get("Session"); got != "80" {
			t.Errorf("session %s is ended", got)
		}
	})
	f("both have one name", func(l *scriptedConn) {
		l.setup("80")
		l.setup("80")
		l.request("TEARDOWN")
	})
	f("the second does not play", func(l *scriptedConn) {
		l.setup("80")
		l.setup("81")
		l.play()
		l.reply(l.request("PLAY"), 453, "")
	})
}
