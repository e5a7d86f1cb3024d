//go:build e2e

package passthrough

import (
	"context"
	"crypto/tls"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// twoOrigins starts two origins that serve the same clip.
func twoOrigins(t testing.TB) (one, two *origintest.Origin) {
	return testOrigin(t, "", ""), testOrigin(t, "", "")
}

// A live viewer survives the repeated death of its origin without losing sequence numbers.
func TestFailoverLive(t *testing.T) {
	t.Parallel()
	one, two := twoOrigins(t)
	e := newEdge(t, testOptions, one.URL(), two.URL())
	p := e.dial("/live/clock").WatchBoth()
	fs := newCheckers(t)
	for kill := range 3 {
		n := fs[0].packets
		receiveUntil(p, fs, func() bool { return fs[0].packets > n+30 && fs[2].packets > 20 })
		at, other := findPlaying(t, one, two)
		fs[0].gap, fs[2].gap = 0, 0
		at.Die()
		n, m := fs[0].packets, fs[2].packets
		receiveUntil(p, fs, func() bool {
			return fs[0].packets > n+20 && fs[2].packets > m+20 && other.Counts().Playing == 1
		})
		t.Logf("kill %d: video after %v, audio after %v, steps %d and %d", kill, fs[0].gap, fs[2].gap,
			fs[0].jump, fs[2].jump)
		if err := at.Revive(); err != nil {
			t.Fatal(err)
		}
	}
	if fs[0].lost+fs[2].lost > 0 {
		t.Errorf("%d and %d packets are missing", fs[0].lost, fs[2].lost)
	}
	if n := e.slotsInUse(); n != 1 {
		t.Errorf("%d slots, want 1", n)
	}
	p.Request(200, "GET_PARAMETER", "")
	p.Request(200, "TEARDOWN", "")
	proxytest.WaitFor(t, "the slot is free", func() bool { return e.slotsInUse() == 0 })
}

// A session moves to another origin when its origin stalls.
func TestFailoverOnStall(t *testing.T) {
	t.Parallel()
	one, two := twoOrigins(t)
	e := newEdge(t, testOptions, one.URL(), two.URL())
	p := e.dial("/live/clock").WatchBoth()
	fs := newCheckers(t)
	receiveUntil(p, fs, func() bool { return fs[0].packets > 30 })
	at, other := findPlaying(t, one, two)
	at.Stall(true)
	stalled := e.upstream()
	proxytest.WaitFor(t, "the session has moved", func() bool {
		stalled.checkHandover(time.Now())
		return e.upstream() != stalled
	})
	n, m := fs[0].packets, fs[2].packets
	receiveUntil(p, fs, func() bool {
		return other.Counts().Playing == 1 && fs[0].packets > n+30 && fs[2].packets > m+20
	})
	t.Logf("video after %v, audio after %v", fs[0].gap, fs[2].gap)
	proxytest.WaitFor(t, "the stalled origin has no session", func() bool { return at.Counts().Playing == 0 })
	if n := fs[0].lost + fs[2].lost; n > 0 {
		t.Errorf("%d packets are missing", n)
	}
}

// A viewer stays connected through a stall of the only origin.
func TestStallWithoutOtherOrigin(t *testing.T) {
	t.Parallel()
	only := testOrigin(t, "", "")
	e := newEdge(t, testOptions, only.URL())
	p := e.dial("/live/clock").WatchBoth()
	fs := newCheckers(t)
	receiveUntil(p, fs, func() bool { return fs[0].packets > 30 })
	only.Stall(true)
	l := e.upstream()
	proxytest.WaitFor(t, "another origin is looked for", func() bool {
		e.relay.checkHandovers(time.Now())
		return l.nextStallCheck.Load().After(time.Now().Add(minSearchDelay / 2))
	})
	only.Stall(false)
	n := fs[0].packets
	receiveUntil(p, fs, func() bool { return fs[0].packets > n+50 })
	p.Request(200, "GET_PARAMETER", "")
	if n := only.Counts().Connections; n != 1 {
		t.Errorf("%d connections, want 1", n)
	}
}

// UDP sessions fail over, both with and without an open control connection.
func TestFailoverUDP(t *testing.T) {
	t.Parallel()
	for _, gone := range []bool{false, true} {
		one, two := twoOrigins(t)
		e := newEdge(t, testOptions, one.URL(), two.URL())
		p := e.dial("/live/clock")
		pair, offer := udpPair(t, "127.0.0.1")
		p.Request(200, "DESCRIBE", "")
		p.SaveSession(p.Request(200, "SETUP", "/trackID=0", "Transport", offer))
		p.Request(200, "PLAY", "")
		f := &continuityChecker{t: t, what: "video"}
		take := func(more int, done func() bool) {
			for n := f.packets; f.packets < n+more || !done(); {
				b := make([]byte, 2048)
				n, err := pair.RTP.Read(b)
				if err != nil {
					t.Fatal(err)
				}
				f.packet(b[:n])
			}
		}
		take(30, func() bool { return true })
		at, other := findPlaying(t, one, two)
		if gone {
			p.Conn.Close()
		}
		f.gap = 0
		at.Die()
		take(30, func() bool { return other.Counts().Playing == 1 })
		t.Logf("gone %v: video after %v", gone, f.gap)
		if f.lost > 0 {
			t.Errorf("%d packets are missing", f.lost)
		}
		if gone {
			q := e.dial("/live/clock")
			q.Session = p.Session
			q.Request(200, "TEARDOWN", "")
		} else {
			p.Request(200, "TEARDOWN", "")
		}
		proxytest.WaitFor(t, "the slot is free", func() bool { return e.slotsInUse() == 0 })
	}
}

// A VOD session fails over between real origins and plays to the end.
func TestFailoverVODClip(t *testing.T) {
	t.Parallel()
	one, two := twoOrigins(t)
	e := newEdge(t, testOptions, one.URL(), two.URL())
	p := e.dial("/vod/clip")
	p.Request(200, "DESCRIBE", "")
	p.SaveSession(p.Request(200, "SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP;unicast;interleaved=0-1"))
	p.Request(200, "SETUP", "/trackID=1", "Transport", "RTP/AVP/TCP;unicast;interleaved=2-3")
	p.Request(200, "PLAY", "", "Range", "npt=1-")
	fs := newCheckers(t)
	receiveUntil(p, fs, func() bool { return fs[0].packets > 20 })
	at, other := findPlaying(t, one, two)
	at.Die()
	n := fs[0].packets
	receiveUntil(p, fs, func() bool { return other.Counts().Playing == 1 && fs[0].packets > n+20 })
	t.Logf("video after %v, audio after %v", fs[0].gap, fs[2].gap)
	for range 4000 { // the final BYE must reach the viewer
		m, err := p.In.Next()
		if err != nil {
			t.Fatal(err)
		}
		if isBye(m) {
			return
		}
	}
	t.Error("no RTCP BYE at the end of the clip")
}

// Failover skips a blackholed origin when the real balancer dials.
func TestFailoverBlackholeWithBalancer(t *testing.T) {
	one, two, three := newScriptedOrigin(t), newScriptedOrigin(t), newScriptedOrigin(t)
	b := balancer(t, roundRobin, "-origin.timeout", "1s", "-origin", one.url(), "-origin", two.url(),
		"-origin", three.url())
	dial := new(net.Dialer).DialContext
	b.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == two.addr {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(context.WithoutCancel(ctx), network, addr) // only the blackholed dial may time out
	}
	e := edgeWithUpstream(t, testOptions, "", b)
	p, l := playCamera(e, one, overTCP)
	l.write(interleavedFrame(0, rtpPacket(1, 2, 3, nalIDR)))
	p.WantPacket(1, 2)
	l.reset()
	l3, _ := three.acceptFailover(true)
	l3.write(interleavedFrame(0, rtpPacket(7, 8, 9, nalIDR)))
	p.WantPacket(1, 3)
	two.wantNoDial()
}

// Failover works with the edge's credentials, and with a viewer's Basic credentials.
func TestFailoverCredentials(t *testing.T) {
	t.Parallel()
	one, two := testOrigin(t, "u", "s3cret"), testOrigin(t, "u", "s3cret")
	with := func(o string) string { return strings.Replace(o, "//", "//u:s3cret@", 1) }
	e := newEdge(t, testOptions, with(one.URL()), with(two.URL()))
	p := e.dial("/live/clock").WatchBoth()
	fs := newCheckers(t)
	receiveUntil(p, fs, func() bool { return fs[0].packets > 20 })
	at, other := findPlaying(t, one, two)
	at.Die()
	n := fs[0].packets
	receiveUntil(p, fs, func() bool { return fs[0].packets > n+20 && other.Counts().Playing == 1 })

	first, second := newScriptedOrigin(t), newScriptedOrigin(t)
	e = newEdge(t, testOptions, first.url(), second.url())
	q := e.dial("/cam")
	basic := []string{"Authorization", "Basic dTpw"}
	q.Send("DESCRIBE", "", basic...)
	l := first.accept()
	l.describe(1)
	q.WantStatus(200)
	q.Send("SETUP", "/trackID=0", append([]string{"Transport", overTCP}, basic...)...)
	l.setup("77")
	q.SaveSession(q.WantStatus(200))
	q.Send("PLAY", "", basic...)
	l.play()
	q.WantStatus(200)
	l.reset()
	l2 := second.accept()
	for _, method := range []string{"DESCRIBE", "SETUP", "PLAY"} {
		req := l2.request(method)
		if got := req.Header.Get("Authorization"); got != basic[1] {
			t.Errorf("%s has Authorization %q", method, got)
		}
		l2.reply(req, 200, liveSDP(1), "Content-Type", "application/sdp", "Session", "88", "Transport",
			req.Header.Get("Transport"))
	}
}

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

// Media is relayed from an RTSPS origin, whose socket cannot be polled for batching.
func TestRelayTLS(t *testing.T) {
	cert := proxytest.Certificate(t)
	o := edgetest.Origin(t, origintest.Options{TLS: &tls.Config{Certificates: []tls.Certificate{cert}}})
	addr := strings.TrimPrefix(o.URL(), "rtsps://")
	up := &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return &proxy.Link{
			Conn: c, URL: &url.URL{Scheme: "rtsps", Host: addr, Path: w.Path},
			TLS: &tls.Config{InsecureSkipVerify: true}, Origin: addr, Fail: func(error) {},
		}, nil
	}}
	e := edgeWithUpstream(t, testOptions, "", up)
	p := e.dial("/live/clock").Watch()
	for range 50 {
		p.Frame()
	}
	p.Request(200, "TEARDOWN", "")
	if strings.Contains(p.Texts.String(), "rtsps") {
		t.Errorf("the viewer received\n%s", p.Texts.String())
	}
}

// The UDP reader and the keep-alive check have goroutines of their own. The edge's cleanup verifies that ports and
// slots are released.
func TestPanicEndsUDPSession(t *testing.T) {
	for _, name := range []string{"RTCP reader", "keep-alive"} {
		t.Run(name, func(t *testing.T) {
			f, panics, up := newScriptedOrigin(t), proxytest.WatchPanics(t, proxy.ScopeRelay), &panicUpstream{}
			e := edgeWithUpstream(t, testOptions, "", up.wrap(balancer(t, "-origin", f.url())))
			e.relay.log = panics.Log
			pair, offer := udpPair(t, "127.0.0.1")
			p, _ := playOneTrack(e, f, "/cam", offer)
			s := e.onlySession()
			up.armed.Store("write")
			if name == "keep-alive" {
				s.keepalive.lastRequest.Store(time.Now().Add(-time.Hour))
			} else {
				send(t, pair.RTCP, receiverReport(9), e.host(), s.tracks[0].pair.Port()+1)
			}
			p.WantEnd()
			panics.Expect("panicConn.Write")
		})
	}
}

// isBye reports whether m is an interleaved RTCP packet that contains a BYE.
func isBye(m any) bool {
	f, ok := m.(*wire.Frame)
	return ok && f.Channel%2 == 1 && rtp.HasBye(f.Payload)
}
