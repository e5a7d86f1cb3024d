package rtspclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bluenviron/gortsplib/v4/pkg/auth"
	"github.com/bluenviron/gortsplib/v4/pkg/base"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

// overTCPAndUDP runs test once for each transport, with a new server.
func overTCPAndUDP(t *testing.T, test func(l *realServer, transport string) error) {
	for _, transport := range []string{"tcp", "udp"} {
		if err := test(newRealServer(t, func(l *realServer) { l.interval = 10 * time.Millisecond }),
			transport); err != nil {
			t.Errorf("%s: %v", transport, err)
		}
	}
}

// A Client receives every packet of both tracks in order, and records its startup times.
func TestReceivesAllPackets(t *testing.T) {
	t.Parallel()
	overTCPAndUDP(t, func(l *realServer, transport string) error {
		proxytest.WaitFor(t, "a packet for RTP-Info", func() bool { return l.sent.Load() > 0 })
		last, gaps := [2]int{-1, -1}, 0
		v := mustOpen(t, Options{URL: l.url("/cam"), Transport: transport, OnPacket: func(track int, pkt []byte) {
			seq := int(rtp.Seq(pkt))
			if last[track] >= 0 && seq != (last[track]+1)&0xffff {
				gaps++
			}
			last[track] = seq
		}})
		stop := startRun(t, v)
		proxytest.WaitFor(t, "200 packets", func() bool { return v.Stats().Packets >= 200 }) // enough to wrap around
		if err := stop(); err != nil {
			t.Errorf("%s: Run = %v, want nil", transport, err)
		}
		s := v.Stats()
		if s.Lost != 0 || s.Reordered != 0 || gaps != 0 || s.Bytes < s.Packets*(12+32) {
			return fmt.Errorf("stats %+v, %d gaps, want none lost", s, gaps)
		}
		if s.PlayAfter <= 0 || s.FirstPacketAfter <= 0 || s.FirstKeyAfter < s.FirstPacketAfter {
			t.Errorf("%s: times %+v", transport, s)
		}
		checkTracks(t, l, v)
		proxytest.WaitFor(t, "TEARDOWN", func() bool { return l.hasReceived(base.Teardown) && l.sessions() == 0 })
		return nil
	})
}

func checkTracks(t *testing.T, l *realServer, v *Client) {
	t.Helper()
	tracks := v.Tracks()
	if len(tracks) != 2 || v.Session() == "" || len(v.SDP().Media) != 2 || v.PlayResponse().Code != 200 {
		t.Fatalf("%d tracks, session %q, %d media, PLAY %d", len(tracks), v.Session(), len(v.SDP().Media),
			v.PlayResponse().Code)
	}
	want := l.stream.Stats().Medias[l.video].Formats[l.video.Formats[0]].LocalSSRC
	video := tracks[0]
	if !v.DetectsKeyframes() {
		t.Error("H.264 without known keyframes")
	}
	if video.Media.Encoding != "H264" || video.Control != l.url("/cam")+"/trackID=0" {
		t.Errorf("track 0 is %+v", video)
	}
	if video.SSRC == nil || *video.SSRC != want {
		t.Errorf("SSRC = %v, want %d", video.SSRC, want)
	}
	if video.Seq == nil || video.RTPTime == nil {
		t.Errorf("RTP-Info %q read as %v, %v", v.PlayResponse().Header.Get("RTP-Info"), video.Seq, video.RTPTime)
	}
}

func TestCredentials(t *testing.T) {
	t.Parallel()
	f := func(userinfo string, methods []auth.VerifyMethod, want int) {
		t.Helper()
		l := newRealServer(t, func(l *realServer) { l.user, l.server.AuthMethods = "joe", methods })
		v, err := Open(t.Context(), Options{URL: "rtsp://" + userinfo + l.addr + "/cam", Timeout: proxytest.Timeout})
		var s *StatusError
		switch {
		case err == nil:
			v.Close()
			if want != 200 {
				t.Errorf("%q, %v: accepted, want a refusal", userinfo, methods)
			}
		case !errors.As(err, &s) || s.Code != want || s.Method != "DESCRIBE":
			t.Errorf("%q, %v: %v, want %d", userinfo, methods, err, want)
		}
	}
	f("joe:p%40ss@", []auth.VerifyMethod{auth.VerifyMethodDigestMD5}, 200)
	f("joe:p%40ss@", []auth.VerifyMethod{auth.VerifyMethodBasic}, 200)
	f("joe:p%40ss@", nil, 200)
	f("joe:wrong@", nil, 401)
	f("", nil, 401)
	f("joe:p%40ss@", []auth.VerifyMethod{auth.VerifyMethodDigestSHA256}, 200)
}

func TestRefused(t *testing.T) {
	t.Parallel()
	l := newRealServer(t, nil)
	_, err := Open(t.Context(), Options{URL: l.url("/none?token=secret"), Timeout: proxytest.Timeout})
	var s *StatusError
	if !errors.As(err, &s) || s.Method != "DESCRIBE" || s.Code != 404 || s.RetryAfter != 0 {
		t.Errorf("Open = %v, want 404", err)
	}
	if contains(err, "secret") {
		t.Errorf("Open = %v, which leaks the token", err)
	}
}

func TestServerCloseEndsRun(t *testing.T) {
	t.Parallel()
	f := func(transport string) {
		t.Helper()
		l := newRealServer(t, nil)
		v := mustOpen(t, Options{URL: l.url("/cam"), Transport: transport})
		done := make(chan error, 1)
		go func() { done <- v.Run(context.Background()) }()
		proxytest.WaitFor(t, "packets", func() bool { return v.Stats().Packets > 10 })
		l.server.Close()
		if err := <-done; !contains(err, "connection ended") {
			t.Errorf("%s: Run = %v, want that the connection ended", transport, err)
		}
		if err := v.Pause(t.Context()); !contains(err, "connection ended") {
			t.Errorf("%s: Pause after the end = %v", transport, err)
		}
	}
	f("tcp")
	f("udp")
}

// Packets that a live stream skips during a pause do not count as lost.
func TestPauseAndPlay(t *testing.T) {
	t.Parallel()
	overTCPAndUDP(t, func(l *realServer, transport string) error {
		v := mustOpen(t, Options{URL: l.url("/cam"), Transport: transport})
		stop := startRun(t, v)
		more := func(n uint64) func() bool {
			from := v.Stats().Packets
			return func() bool { return v.Stats().Packets >= from+n }
		}
		proxytest.WaitFor(t, "packets", more(20))
		if err := v.Pause(t.Context()); err != nil {
			t.Fatalf("%s: Pause = %v", transport, err)
		}
		paused := l.sent.Load()
		proxytest.WaitFor(t, "the stream going on", func() bool { return l.sent.Load() > paused+10 })
		if err := v.Play(t.Context(), ""); err != nil {
			t.Fatalf("%s: Play = %v", transport, err)
		}
		proxytest.WaitFor(t, "packets again", more(20))
		if err := stop(); err != nil || v.Stats().Lost != 0 {
			return fmt.Errorf("Run = %v, %d lost", err, v.Stats().Lost)
		}
		return nil
	})
}

// Close may be called from OnPacket.
func TestClose(t *testing.T) {
	t.Parallel()
	l := newRealServer(t, nil)
	var v *Client
	v = mustOpen(t, Options{URL: l.url("/cam"), OnPacket: func(int, []byte) { v.Close() }})
	if err := v.Run(t.Context()); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Run = %v, want that it was closed", err)
	}
}

// The server receives RTCP receiver reports with the client's statistics.
func TestServerReceivesReports(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{"udp", "tcp"} {
		l := newRealServer(t, nil)
		v := mustOpen(t, Options{URL: l.url("/cam"), Transport: transport})
		v.reportInterval = 10 * time.Millisecond
		startRun(t, v)
		proxytest.WaitFor(t, "a report over "+transport, func() bool { return l.lastReport() != nil })
		r := l.lastReport()
		if b := r.Reports[0]; b.TotalLost != 0 || b.FractionLost != 0 || b.LastSequenceNumber == 0 || r.SSRC != v.ssrc {
			t.Errorf("report %+v", r)
		}
	}
}

func TestBadOptions(t *testing.T) {
	f := func(o Options, want string) {
		t.Helper()
		v, err := Open(t.Context(), o)
		if err == nil {
			v.Close()
		}
		if !contains(err, want) || contains(err, "secret") {
			t.Errorf("Open(%+v) = %v, want %q", o, err, want)
		}
	}
	f(Options{URL: "rtsps://joe:secret@127.0.0.1/cam", Transport: "udp"}, "requires transport tcp")
	f(Options{URL: "http://joe:secret@127.0.0.1/cam"}, "not rtsp://")
	f(Options{URL: "rtsp:///cam"}, "not rtsp://")
	f(Options{URL: "rtsp://joe:secret@127.0.0.1:x/cam"}, "invalid port")
	f(Options{URL: "rtsp://jo%0Ae:secret@127.0.0.1/cam"}, "control character")
	f(Options{URL: "rtsp://127.0.0.1/cam", Transport: "smoke"}, "smoke")
	f(Options{URL: "rtsp://joe:secret@127.0.0.1:1/cam?secret"}, "refused")
}

func TestPanicEndsRun(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{"tcp", "udp"} {
		panics := proxytest.WatchPanics(t, proxy.ScopeSource)
		o := Options{URL: newRealServer(t, nil).url("/cam"), Transport: transport, Log: panics.Log}
		var isRunning atomic.Bool
		o.OnPacket = func(int, []byte) {
			if isRunning.Load() {
				panic("bad packet")
			}
		}
		v := mustOpen(t, o)
		isRunning.Store(true)
		if err := v.Run(t.Context()); !contains(err, "bad packet") {
			t.Errorf("%s: Run = %v, want the panic", transport, err)
		}
		panics.Expect("TestPanicEndsRun")
	}
}
