package rtspclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// startSilentServer starts an in-memory server that ignores the given methods, and returns the options to reach it.
func startSilentServer(t *testing.T, methods ...string) (*scriptedServer, Options) {
	l := proxytest.NewPipeListener()
	s := serveScripted(t, l, func(_ net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
		if slices.Contains(methods, req.Method) {
			return nil
		}
		return res
	})
	return s, Options{URL: "rtsp://" + s.addr + "/cam", Dial: l.DialContext}
}

// Open fails with a timeout if the server does not respond to one of its requests.
func TestSilentServer(t *testing.T) {
	for _, method := range []string{"DESCRIBE", "SETUP", "PLAY"} {
		synctest.Test(t, func(t *testing.T) {
			_, o := startSilentServer(t, method)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := Open(ctx, o); !proxytest.TimedOut(err) {
				t.Errorf("Open with a context, at a server silent on %s = %v", method, err)
			}
			o.Timeout = time.Second
			if _, err := Open(t.Context(), o); !proxytest.TimedOut(err) || !contains(err, method) {
				t.Errorf("Open at a server silent on %s = %v", method, err)
			}
		})
	}
}

// During Run, a request without a response does not end the session, and an ignored TEARDOWN does not block Run.
func TestUnansweredRequestKeepsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, o := startSilentServer(t, "PAUSE", "TEARDOWN")
		v := mustOpen(t, o)
		stop := startRun(t, v)
		proxytest.WaitFor(t, "Run reading", func() bool { return len(v.conn.reading) == 1 })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := v.Pause(ctx); !proxytest.TimedOut(err) {
			t.Fatalf("Pause = %v, want that time ran out", err)
		}
		if _, err := v.Request(t.Context(), "GET_PARAMETER", "", nil, []byte("position")); err != nil {
			t.Fatalf("GET_PARAMETER after that = %v", err)
		}
		if err := stop(); err != nil {
			t.Errorf("Run = %v, want nil", err)
		}
		if r := s.requests("GET_PARAMETER")[0]; string(r.Body) != "position" || r.Header.Get("Session") != "abc" {
			t.Errorf("sent %q", r.Raw)
		}
	})
}

func TestStatusError(t *testing.T) {
	t.Parallel()
	s := newScriptedServer(t, func(_ net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
		if req.Method == "SETUP" {
			res.Code, res.Phrase = 453, "Capacity Reached"
			res.Header = wire.Header{{Name: "Retry-After", Value: "7"}} // also drops CSeq
		}
		return res
	})
	_, err := Open(t.Context(), Options{URL: "rtsp://" + s.addr + "/cam", Timeout: proxytest.Timeout})
	var e *StatusError
	if !errors.As(err, &e) || e.Method != "SETUP" || e.Code != 453 || e.Phrase != "Capacity Reached" ||
		e.RetryAfter != 7*time.Second {
		t.Errorf("Open = %v (%+v)", err, e)
	}
	if want := "SETUP: 453 Capacity Reached"; e.Error() != want {
		t.Errorf("Error() = %q, want %q", e.Error(), want)
	}
}

func TestRedirect(t *testing.T) {
	t.Parallel()
	to := func(location string) *scriptedServer { return newScriptedServer(t, movedTo(location)) }
	last := newScriptedServer(t, func(_ net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
		if req.Method == "DESCRIBE" && req.Header.Get("Authorization") == "" {
			res.Code = 401
			res.Header.Add("WWW-Authenticate", `Basic realm="x"`)
		}
		return res
	})
	first := to("rtsp://" + last.addr + "/cam")

	_, err := Open(t.Context(), Options{URL: "rtsp://joe:pass@" + first.addr + "/x", Timeout: proxytest.Timeout})
	var e *StatusError
	if !errors.As(err, &e) || e.Code != 401 {
		t.Errorf("redirected to another host: %v, want 401 because credentials are not forwarded", err)
	}
	v := mustOpen(t, Options{URL: "rtsp://" + to("rtsp://joe:pass@"+last.addr+"/cam").addr + "/x"})
	if want := "rtsp://" + last.addr + "/cam"; v.URL() != want {
		t.Errorf("URL() = %q, want %q", v.URL(), want)
	}

	loop := to("/again")
	if _, err := Open(t.Context(),
		Options{URL: "rtsp://" + loop.addr + "/x", Timeout: proxytest.Timeout}); !contains(err, "over 3 redirects") {
		t.Errorf("a loop: %v", err)
	}
	if n := len(loop.requests("DESCRIBE")); n != 4 {
		t.Errorf("a redirect loop got %d requests, want 4", n)
	}
}

// The client verifies the server's certificate, and follows no redirect from TLS to plaintext.
func TestTLS(t *testing.T) {
	t.Parallel()
	s, tlsConfig := newScriptedTLSServer(t, afterPlay(frames(1, 2)))
	v := mustOpen(t, Options{URL: "rtsps://" + s.addr + "/cam", TLS: tlsConfig})
	startRun(t, v)
	proxytest.WaitFor(t, "2 packets", func() bool { return v.Stats().Packets == 2 })

	plain := newScriptedServer(t, nil)
	away, _ := newScriptedTLSServer(t, movedTo("rtsp://"+plain.addr+"/cam"))
	f := func(o Options, want string) {
		t.Helper()
		v, err := Open(t.Context(), o)
		if err == nil {
			v.Close()
		}
		if fmt.Sprint(err) != want && !contains(err, want) {
			t.Errorf("Open(%s) = %v, want %q", o.URL, err, want)
		}
	}
	f(Options{URL: "rtsps://" + s.addr + "/cam"}, "certificate")
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	f(Options{URL: "rtsps://" + silent.Addr().String() + "/cam", Timeout: 50 * time.Millisecond}, "deadline exceeded")
	f(Options{URL: "rtsps://" + away.addr + "/cam", TLS: tlsConfig}, "DESCRIBE: 302 Moved, to rtsp")
	to := newScriptedServer(t, movedTo("rtsps://"+s.addr+"/cam"))
	f(Options{URL: "rtsp://" + to.addr + "/cam", TLS: tlsConfig}, "<nil>")
	f(Options{URL: "rtsp://" + to.addr + "/cam", TLS: tlsConfig, Transport: "udp"}, "DESCRIBE: 302 Moved, to rtsps")
}

func movedTo(location string) respondFunc {
	return func(_ net.Conn, _ *wire.Request, res *wire.Response) *wire.Response {
		res.Code, res.Phrase = 302, "Moved"
		res.Header.Add("Location", location)
		return res
	}
}

// Missing packets count as lost until they arrive late. Frames on unknown channels and frames larger than the read
// buffer do no harm.
func TestLoss(t *testing.T) {
	t.Parallel()
	b := frames(65533, 65534, 1, 65535, 2, 2, 5) // 0, 3 and 4 are lost, 65535 is late, 2 is a duplicate
	b = append(b, frame(9, packet(77))...)
	b = append(b, frame(0, append(packet(6), make([]byte, 65535-16)...))...)
	b = append(b, frame(0, []byte{0x80, 96})...) // not RTP
	s := newScriptedServer(t, afterPlay(b))
	v := mustOpen(t, Options{URL: "rtsp://" + s.addr + "/cam"})
	startRun(t, v)
	proxytest.WaitFor(t, "8 packets", func() bool { return v.Stats().Packets == 8 })
	if s := v.Stats(); s.Lost != 3 || s.Reordered != 1 || s.Bytes != 7*16+65535 || s.FirstKeyAfter != 0 {
		t.Errorf("stats %+v, want 3 lost, 1 reordered, no keyframe", s)
	}
}

// The client sends keepalives, and Run fails when the server responds with 454.
func TestKeepAlive(t *testing.T) {
	t.Parallel()
	alive := 0
	s := newScriptedServer(t, func(_ net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
		if req.Method == "OPTIONS" {
			if alive++; alive == 2 {
				res.Code, res.Phrase = 454, "Session Not Found"
			}
		}
		return res
	})
	v := mustOpen(t, Options{URL: "rtsp://" + s.addr + "/cam"})
	var e *StatusError
	if err := v.Run(t.Context()); !errors.As(err, &e) || e.Code != 454 {
		t.Errorf("Run = %v, want 454", err)
	}
	for _, r := range s.requests("OPTIONS") {
		if r.Header.Get("Session") != "abc" {
			t.Errorf("sent %q, want the session", r.Raw)
		}
	}
}

func TestRespondsToServerRequests(t *testing.T) {
	t.Parallel()
	s := newScriptedServer(t,
		afterPlay([]byte("OPTIONS * RTSP/1.0\r\nCSeq: 70\r\n\r\nRECORD * RTSP/1.0\r\nCSeq: 71\r\n\r\n")))
	v := mustOpen(t, Options{URL: "rtsp://" + s.addr + "/cam"})
	startRun(t, v)
	proxytest.WaitFor(t, "two responses", func() bool { return len(s.responses()) == 2 })
	for i, want := range []int{200, 501} {
		if r := s.responses()[i]; r.Code != want || r.Header.Get("CSeq") != []string{"70", "71"}[i] {
			t.Errorf("got %q, want %d", r.Raw, want)
		}
	}
}

func TestBye(t *testing.T) {
	t.Parallel()
	b := append(frames(1, 2), frame(1, []byte{0x81, 203, 0, 1, 0, 0, 0, 9})...) // BYE of another SSRC
	b = append(b, frames(3)...)
	b = append(b, frame(1, []byte{0x81, 203, 0, 1, 0, 0, 0, 7})...)
	s := newScriptedServer(t, afterPlay(b))
	reports := 0
	v := mustOpen(t, Options{URL: "rtsp://" + s.addr + "/cam", OnRTCP: func(int, []byte) { reports++ }})
	if err := v.Run(t.Context()); !errors.Is(err, ErrBye) || v.Stats().Packets != 3 || reports != 2 {
		t.Errorf("Run = %v after %d packets and %d reports", err, v.Stats().Packets, reports)
	}
}

func TestBadServers(t *testing.T) {
	t.Parallel()
	f := func(what, want string, change respondFunc) {
		t.Helper()
		s := newScriptedServer(t, change)
		v, err := Open(t.Context(), Options{URL: "rtsp://" + s.addr + "/cam", Timeout: proxytest.Timeout})
		if err == nil {
			err = v.Run(t.Context())
		}
		if !contains(err, want) {
			t.Errorf("%s: %v, want %q", what, err, want)
		}
	}
	body := func(b string) respondFunc {
		return func(_ net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
			if req.Method == "DESCRIBE" {
				res.Body = []byte(b)
			}
			return res
		}
	}
	f("SDP without media", "no media", body("v=0\r\n"))
	f("a control with a blank", "unusable", body("v=0\r\nm=audio 0 RTP/AVP 0\r\na=control:a b\r\n"))
	f("another transport", "another transport", func(_ net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
		if req.Method == "SETUP" {
			res.Header = wire.Header{
				{Name: "CSeq", Value: req.Header.Get("CSeq")}, {Name: "Transport", Value: "RTP/AVP;multicast"},
			}
		}
		return res
	})
	f("cut in a frame", "unexpected EOF", func(c net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
		if req.Method == "PLAY" {
			c.Write(append(res.Append(nil), '$', 0, 1, 0, 1, 2)) //nolint:errcheck // Run reports it
			c.(*net.TCPConn).CloseWrite()                        //nolint:errcheck
			return nil
		}
		return res
	})
	f("nonsense", "malformed", afterPlay(bytes.Repeat([]byte("nonsense\r\n\r\n"), 100)))
}
