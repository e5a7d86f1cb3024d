package passthrough

import (
	"context"
	"crypto/tls"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// reset closes the connection with a TCP reset, as a crashed process does.
func (l *scriptedConn) reset() {
	l.c.(*net.TCPConn).SetLinger(0) //nolint:errcheck // fails only if already closed
	l.c.Close()
}

// Origins that fail before their first response are skipped transparently.
func TestRelayNextOrigin(t *testing.T) {
	closes, resets, good := newScriptedOrigin(t), newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, "rtsp://"+proxytest.ClosedAddr(t), closes.url(), resets.url(), good.url())
	p := e.dial("/cam")
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	closes.accept().c.Close()
	l := resets.accept()
	l.request("SETUP")
	l.reset()
	good.accept().setup("77")
	p.WantStatus(200)
	if n := e.slotsInUse(); n != 1 {
		t.Errorf("%d slots, want 1", n)
	}
}

// The edge authenticates again after retrying on another origin.
func TestRelayNextOriginAuth(t *testing.T) {
	bad := newScriptedOrigin(t)
	good := testOrigin(t, "u", "s3cret")
	e := newEdge(t, testOptions, strings.Replace(bad.url(), "//", "//u:s3cret@", 1),
		strings.Replace(good.URL(), "//", "//u:s3cret@", 1))
	p := e.dial("/live/clock")
	p.Send("DESCRIBE", "")
	l := bad.accept()
	l.reply(l.request("DESCRIBE"), 401, "", "WWW-Authenticate", `Basic realm="x"`)
	if got := l.request("DESCRIBE").Header.Get("Authorization"); !strings.HasPrefix(got, "Basic ") {
		t.Errorf("the origin gets Authorization %q", got)
	}
	l.reset()
	p.WantStatus(200)
}

// If the origin closes the connection between DESCRIBE and SETUP, the relay dials again.
func TestRelayIdleOrigin(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	l.describe(1)
	p.WantStatus(200)
	l.c.Close()
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	f.accept().setup("77")
	p.WantStatus(200)
}

// Control URLs learned on a connection that the origin closed remain valid on the next one.
func TestRelayIdleOriginKeepsNames(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	l.reply(l.request("DESCRIBE"), 200, strings.ReplaceAll(liveSDP(1), "trackID=0", f.url()+"/elsewhere/7"),
		"Content-Type", "application/sdp")
	p.WantStatus(200)
	l.c.Close()
	p.Send("SETUP", "rtsp://"+e.addr+"/elsewhere/7", "Transport", overTCP)
	l = f.accept()
	l.setup("77")
	p.SaveSession(p.WantStatus(200))
	if got := e.gate.Tickets()[0].Declared(); len(got) != 1 {
		t.Errorf("declared %v", got)
	}
	p.Conn.Close()
	if got := l.request("TEARDOWN").URL; got != p.URL {
		t.Errorf("the origin got TEARDOWN for %s, want %s", got, p.URL)
	}
}

// After a failed TLS handshake, the relay tries the next origin.
func TestRelayTLSFails(t *testing.T) {
	bad, good := newScriptedOrigin(t), newScriptedOrigin(t)
	up := &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		f, cfg := bad, &tls.Config{InsecureSkipVerify: true}
		if slices.Contains(w.Avoid, "bad") {
			f, cfg = good, nil
		}
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", f.addr)
		if err != nil {
			return nil, err
		}
		return &proxy.Link{
			Conn: c, URL: &url.URL{Scheme: "rtsp", Host: f.addr, Path: w.Path}, TLS: cfg, Origin: "bad",
			Fail: func(error) {},
		}, nil
	}}
	e := edgeWithUpstream(t, testOptions, "", up)
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	bad.accept().c.Close()
	good.accept().describe(1)
	p.WantStatus(200)
}

// The status code for the viewer depends on how the last origin failed.
func TestOriginFailureStatus(t *testing.T) {
	fake := newScriptedOrigin(t)
	f := func(what string, want int, origin string, does func(*scriptedConn)) *player {
		t.Helper()
		p := newEdge(t, testOptions, origin).dial("/cam")
		p.Send("DESCRIBE", "")
		if does != nil {
			l := fake.accept()
			l.request("DESCRIBE")
			does(l)
		}
		if res := p.ReadResponse(); res.Code != want || res.Header.Get("CSeq") != "1" ||
			want != 502 && res.Header.Get("Retry-After") == "" {
			t.Errorf("%s: status %d\n%swant %d", what, res.Code, headerText(res.Header), want)
		}
		return p
	}
	f("refused", 503, "rtsp://"+proxytest.ClosedAddr(t), nil)
	f("closed", 503, fake.url(), func(l *scriptedConn) { l.c.Close() })
	f("nonsense", 502, fake.url(), func(l *scriptedConn) { l.write([]byte("HTTP/1.1 200 OK\r\n\r\n")) })
	f("smuggling", 502, fake.url(), func(l *scriptedConn) {
		l.write([]byte("RTSP/1.0 200 OK\r\nCSeq: 1\r\nContent-Length: 0\r\nContent-Length: 5\r\n\r\n"))
	})
	p := f("truncated response", 503, fake.url(), func(l *scriptedConn) {
		l.write([]byte("RTSP/1.0 200 OK\r\nCSeq: 1\r\n"))
		l.c.Close()
	})
	p.Send("DESCRIBE", "") // the viewer can retry on the same connection
	fake.accept().describe(1)
	p.WantStatus(200)
}

// If the only origin dies during a session, the viewer is disconnected immediately.
func TestRelayOriginDies(t *testing.T) {
	o := testOptions
	o.FlushInterval = 40 * time.Millisecond
	live := testOrigin(t, "", "")
	e := newEdge(t, o, live.URL())
	p := e.dial("/live/clock").Watch()
	p.Frame()
	_, offer := udpPair(t, "127.0.0.1")
	q := e.dial("/live/clock")
	q.SaveSession(q.Request(200, "SETUP", "/trackID=0", "Transport", offer))
	q.Request(200, "PLAY", "")
	live.Die()
	p.WantEnd()
	q.WantEnd()
	proxytest.WaitFor(t, "the slots are free", func() bool { return e.slotsInUse() == 0 })
	if err := live.Revive(); err != nil {
		t.Fatal(err)
	}
	e.dial("/live/clock").Watch().Frame()
}

// A lack of media does not close the connection to the only origin, but a response timeout does.
func TestRelayOriginStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one")
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(time.Second)
			st.origins[0].setVideo(0, true)
			time.Sleep(time.Minute)
			s.Request(200, "GET_PARAMETER", "")
			st.origins[0].setVideo(0, false)
			s.receiveFor(time.Second)
			st.origins[0].setState(frozen)
			s.Request(504, "GET_PARAMETER", "")
			s.WantEnd()
		})
	})
}

// An origin that never responds causes a 504 after Options.Timeout.
func TestRelaySilentOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one")
		st.origins[0].setState(frozen)
		withMemEdge(t, st, func(h *memEdge) {
			began := time.Now()
			if res := h.dial("/cam").Request(504, "DESCRIBE", ""); res.Header.Get("Retry-After") == "" {
				t.Errorf("status\n%s", headerText(res.Header))
			}
			if d := time.Since(began); d < h.relay.opts.Timeout || d > h.relay.opts.Timeout+teardownTimeout {
				t.Errorf("responded after %v", d)
			}
		})
	})
}
