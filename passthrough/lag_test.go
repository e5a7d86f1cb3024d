package passthrough

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// A viewer that stops reading is disconnected after Options.WriteTimeout, and its slot is freed. Until then the origin
// gets backpressure, so only the socket buffers fill up.
func TestStalledViewerIsClosed(t *testing.T) {
	t.Parallel()
	o := testOptions
	o.WriteTimeout = time.Second
	f := newScriptedOrigin(t)
	e := newEdge(t, o, f.url())
	_, l := playOneTrack(e, f, "/cam", overTCP)
	frame, longest := interleavedFrame(0, make([]byte, 60000)), time.Duration(0)
	sent, held := 0, 0 // bytes written by the origin in total, and before it first blocked
	last := time.Now()
	for err := error(nil); err == nil; sent += len(frame) {
		_, err = l.c.Write(frame)
		if longest < o.WriteTimeout/5 { // any later blocking is a pause of the machine during the teardown
			held = sent
		}
		now := time.Now()
		longest, last = max(longest, now.Sub(last)), now
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the origin's connection is not closed")
		}
	}
	if longest < o.WriteTimeout/5 { // a low threshold, because filling the sockets takes long on a busy machine
		t.Errorf("the origin is held back for %v only", longest)
	}
	if held > 64<<20 {
		t.Errorf("%d MiB wait for a viewer that does not read", held>>20)
	}
	proxytest.WaitFor(t, "the slot is free", func() bool { return e.slotsInUse() == 0 })
}

// A viewer that stops reading for a while loses no packets, and the delayed responses do not count against the origin.
func TestRelaySlowViewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one")
		st.lag = time.Hour
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(5 * time.Second)
			time.Sleep(packetInterval * 3 / 2)
			st.origins[0].setVideo(0, true) // one frame stays blocked in the write
			s.Send("GET_PARAMETER", "")
			time.Sleep(4 * s.relay.opts.Timeout)
			s.WantStatus(200)
			if len(s.Frames) != 1 {
				t.Errorf("%d frames, want 1", len(s.Frames))
			}
			st.origins[0].setVideo(0, false)
			s.receiveFor(time.Second)
			if dials, blamed := st.origins[0].counts(); dials != 1 || blamed != 0 {
				t.Errorf("the origin is dialed %d times, and blamed %d times", dials, blamed)
			}
		})
	})
}

// When the drain timeout expires, all sessions end and the origin receives a TEARDOWN for each.
func TestRelayDrain(t *testing.T) {
	o := testOrigin(t, "", "")
	e := edgeAwaitingTeardown(t, o)
	var players []*player
	for range 3 {
		players = append(players, e.dial("/live/clock").Watch())
	}
	_, offer := udpPair(t, "127.0.0.1")
	for _, gone := range []bool{false, true} {
		p := e.dial("/live/clock")
		p.SaveSession(p.Request(200, "SETUP", "/trackID=0", "Transport", offer))
		p.Request(200, "PLAY", "")
		if gone {
			p.Conn.Close()
		} else {
			players = append(players, p)
		}
	}
	e.drain()
	for _, p := range players {
		p.WantEnd()
	}
	if n := e.slotsInUse(); n != 0 {
		t.Errorf("%d slots are taken", n)
	}
	proxytest.WaitFor(t, "the origin has no sessions", func() bool { return o.Counts().Open == 0 })
	if n := o.Counts().Requests["TEARDOWN"]; n != 5 {
		t.Errorf("the origin got %d TEARDOWN requests, want 5", n)
	}
}

// A request that is waiting for an origin does not block shutdown.
func TestRelayStops(t *testing.T) {
	o := testOptions
	o.Timeout = time.Minute
	f := newScriptedOrigin(t)
	env := proxytest.Env(t)
	env.Upstream = balancer(t, "-origin", f.url())
	r, err := New(o, builtinEnv(env))
	if err != nil {
		t.Fatal(err)
	}
	stop := proxytest.Background(t, r.Run)
	client, rc := proxytest.RTSPConn(t, "DESCRIBE rtsp://edge/cam RTSP/1.0\r\nCSeq: 1\r\n\r\n")
	served := make(chan struct{})
	go func() {
		defer close(served)
		r.ServeRTSP(context.Background(), rc)
	}()
	f.accept().request("DESCRIBE")
	stop()
	<-served
	client.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports the error
	// An error response may precede the close.
	if _, err := io.ReadAll(client); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the viewer's connection is still open")
	}
	_, late := proxytest.RTSPConn(t, "DESCRIBE rtsp://edge/cam RTSP/1.0\r\nCSeq: 1\r\n\r\n")
	r.ServeRTSP(context.Background(), late) // must return immediately
}

// The relay stops reading from a viewer that has too many pipelined requests.
func TestPipelinedRequestsAreBounded(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	one := []byte("GET_PARAMETER " + p.URL + " RTSP/1.0\r\nCSeq: 1\r\nSession: " + p.Session + "\r\n\r\n")
	p.Write(string(bytes.Repeat(one, 2*maxPendingRequests)))
	for range maxPendingRequests {
		l.request("GET_PARAMETER")
	}
	l.c.SetReadDeadline(time.Now().Add(100 * time.Millisecond)) //nolint:errcheck // the read reports the error
	if m, err := l.in.Next(); err == nil {
		t.Errorf("one more: %+v", m)
	}
}
