//go:build e2e

package splitter_test

import (
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/proxy/server/origintest"
)

// A new viewer starts at the last keyframe without waiting for the next, and RTP-Info matches its first packets.
func TestStartsAtKeyframe(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	before := edgetest.Watch(t, e.url+clockPath, "tcp")
	waitPackets(t, 1, 1, before) // RTP-Info has no sequence number for a track that has not started
	for range 3 {
		waitNextKeyframe(t, before)
		origin.Stall(true) // the keyframe must come from the GOP cache
		viewers := map[string]*edgetest.Watcher{
			"tcp": edgetest.Watch(t, e.url+clockPath, "tcp"), "udp": edgetest.Watch(t, e.url+clockPath, "udp"),
		}
		for transport, w := range viewers {
			proxytest.WaitFor(t, transport+": a keyframe", func() bool { return w.Stats().FirstKeyAfter > 0 })
		}
		origin.Stall(false)
		for transport, w := range viewers {
			waitPackets(t, 1, 5, w)
			checkStart(t, w, transport)
			w.Leave()
		}
	}
}

// waitNextKeyframe waits until w has received another keyframe.
func waitNextKeyframe(t testing.TB, w *edgetest.Watcher) {
	t.Helper()
	known := len(w.Received(0))
	proxytest.WaitFor(t, "the next keyframe", func() bool {
		return slices.ContainsFunc(w.Received(0)[known:], func(p edgetest.Packet) bool {
			return rtp.H264.IsKey(p.Head)
		})
	})
}

// checkStart checks a viewer's first packets against its Transport, RTP-Info and Range headers.
func checkStart(t testing.TB, w *edgetest.Watcher, transport string) {
	t.Helper()
	first := w.Received(0)[0]
	if !startsKeyframe(first.Head) {
		t.Errorf("%s: the first packet has NAL unit type %d, want the start of a keyframe", transport, first.Head[0]&31)
	}
	for track, tr := range w.Tracks() {
		p := w.Received(track)[0]
		if tr.SSRC == nil || *tr.SSRC != p.SSRC {
			t.Errorf("%s track %d: SSRC %08x, but Transport has %v", transport, track, p.SSRC, tr.SSRC)
		}
		if tr.Seq == nil || *tr.Seq != p.Seq {
			t.Errorf("%s track %d: first sequence number %d, but RTP-Info has %v", transport, track, p.Seq, tr.Seq)
		}
	}
	if r := w.PlayResponse().Header.Get("Range"); r != "npt=now-" {
		t.Errorf("%s: the PLAY response has Range %q, want npt=now-", transport, r)
	}
	if tr := w.Tracks()[0]; tr.RTPTime == nil || *tr.RTPTime != first.Stamp {
		t.Errorf("%s: first timestamp %d, but RTP-Info has %v", transport, first.Stamp, tr.RTPTime)
	}
}

// The transports udp and auto pull over UDP. auto falls back to TCP if the origin refuses UDP.
func TestPullOverUDP(t *testing.T) {
	t.Parallel()
	f := func(transport string, offered bool) {
		t.Helper()
		origin := edgetest.Origin(t, origintest.Options{UDP: offered})
		o := edgeOptions()
		o.Transport = transport
		e := startEdge(t, o, newBalancer(t, origin.URL()))
		w := edgetest.Watch(t, e.url+clockPath, "tcp")
		waitPackets(t, 0, 40, w)
		waitPackets(t, 1, 20, w)
		checkContinuity(t, w.Received(0), 90000, !offered)
	}
	f("udp", true)
	f("auto", true)
	f("auto", false)
}

// A viewer that stops reading is closed after -splitter.write-timeout, and the other viewers lose nothing.
func TestStalledViewerAffectsNoOthers(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.WriteTimeout = 2 * time.Second // the other viewers' socket buffers add several seconds
	e := startEdge(t, o, newBalancer(t, origin.URL()))
	others := openViewers(t, 4, e.url+clockPath, "tcp")
	slow := dialStalledViewer(t, e)
	proxytest.WaitFor(t, "the stalled viewer is closed", func() bool {
		return len(e.feedStatus(clockPath).Viewers) == 4
	})
	slow.Close()
	edgetest.WaitForPackets(t, others, 0, 10)
	checkNoLoss(t, e, others...)
}

// dialStalledViewer returns a connection with minimal buffers that has sent PLAY and reads nothing more.
func dialStalledViewer(t testing.TB, e *edge) net.Conn {
	t.Helper()
	d := net.Dialer{Control: smallBuffers}
	c, err := d.Dial("tcp", strings.TrimPrefix(e.url, "rtsp://"))
	if err != nil {
		t.Fatal(err)
	}
	c.Write([]byte(formatRequest("SETUP", e.url+clockPath+"/trackID=0", "CSeq: 1",
		"Transport: RTP/AVP/TCP;unicast;interleaved=0-1"))) //nolint:errcheck
	a := readResponses(c, 1)[0]
	_, rest, _ := strings.Cut(a, "Session: ")
	id, _, _ := strings.Cut(rest, ";")
	c.Write([]byte(formatRequest("PLAY", e.url+clockPath, "CSeq: 2", "Session: "+id))) //nolint:errcheck
	return c
}

// When an origin hangs without closing its connection, viewers continue from another one. An edge with no alternative
// keeps its connection and waits.
func TestFailoverWhenOriginStalls(t *testing.T) {
	t.Parallel()
	origins := []*origintest.Origin{edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})}
	e := startEdge(t, edgeOptions(), newBalancer(t, origins[0].URL(), origins[1].URL()))
	watchers := openViewers(t, 5, e.url+clockPath, "tcp")
	edgetest.WaitForPackets(t, watchers, 0, 30)
	left, other := origins[0], origins[1]
	if other.Counts().Playing > 0 {
		left, other = other, left
	}
	alone := startEdge(t, edgeOptions(), newBalancer(t, left.URL()))
	waiting := edgetest.Watch(t, alone.url+clockPath, "tcp")
	waitPackets(t, 0, 100, waiting) // long enough to learn the usual gaps
	left.Mute(true)
	left.Stall(true)
	proxytest.WaitFor(t, "a pull from the other origin", func() bool { return other.Counts().Playing > 0 })
	edgetest.WaitForPackets(t, watchers, 0, 40)
	for _, w := range watchers {
		checkContinuity(t, w.Received(0), 90000, true)
		if err := w.Err(); err != nil {
			t.Errorf("viewer ended: %v", err)
		}
	}
	left.Mute(false)
	left.Stall(false)
	waitPackets(t, 0, 20, waiting)
	if f := alone.feedStatus(clockPath); f.Pulls != 1 {
		t.Errorf("the edge with one origin pulled %d times, want 1", f.Pulls)
	}
}

// An origin that accepts and closes connections, like a proxy without a backend, is skipped without an error for the
// viewer.
func TestFailoverWhenOriginHangsUp(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var dials atomic.Int64
	proxytest.Background(t, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, func() { l.Close() })()
		for {
			c, err := l.Accept()
			if err != nil {
				return nil
			}
			dials.Add(1)
			c.Close()
		}
	})
	good := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Linger = time.Millisecond
	e := startEdge(t, o, newBalancer(t, "rtsp://"+l.Addr().String(), good.URL()))
	for try := 0; dials.Load() == 0; try++ { // the balancer picks the first origin at random
		if try > 100 {
			t.Fatal("the failing origin is never tried")
		}
		w, err := edgetest.Open(rtspclient.Options{URL: e.url + clockPath})
		if err != nil {
			t.Fatalf("the viewer sees the failure: %v", err)
		}
		w.Leave()
		proxytest.WaitFor(t, "the end of the feed", func() bool { return good.Counts().Playing == 0 })
	}
}

// When a peer's source dies, the peer itself is not marked as failed, so it keeps serving other streams.
func TestDeadSourceIsNotBlamedOnPeer(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.ReconnectTimeout = 500 * time.Millisecond
	a := startPeer(t, o, newBalancer(t, origin.URL()), proxy.Alone)
	waitPackets(t, 0, 1, edgetest.Watch(t, a.url+clockPath, "tcp")) // with the feed running, a responds at once
	v := &peerUpstream{Upstream: newBalancer(t, origin.URL()), addr: a.rtspAddr()}
	b := startPeer(t, o, v, remoteOwner{proxy.Alone})
	w := edgetest.Watch(t, b.url+clockPath, "tcp")
	waitPackets(t, 0, 20, w)
	origin.Die()
	proxytest.WaitFor(t, "the viewer's end", func() bool { return w.Err() != nil })
	if n := v.failures.Load(); n != 0 {
		t.Errorf("the peer was blamed %d times, want 0", n)
	}
}

// The SETUP response states the session timeout. The front's idle timeout closes a paused viewer that is silent, but
// neither one that sends keepalives nor one that only receives media over TCP.
func TestIdleTimeout(t *testing.T) {
	t.Parallel()
	const idle = 8 * time.Second
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	others := edgetest.Watch(t, e.url+clockPath, "tcp")
	waitPackets(t, 0, 30, others) // fills the GOP cache
	shortIdle, _ := edgetest.Front(t, front.Options{IdleTimeout: idle}, e.Splitter, proxy.Open)
	short := *e
	short.url = "rtsp://" + shortIdle.RTSPAddr().String()
	play := func() (rawClient, string) {
		t.Helper()
		c := dialRaw(t, &short)
		res := c.roundTrip("SETUP", short.url+clockPath+"/trackID=0", overTCP)
		if s := res.Header.Get("Session"); !strings.HasSuffix(s, ";timeout=60") {
			t.Errorf("Session is %q, want timeout=60", s)
		}
		if res := c.roundTrip("PLAY", short.url+clockPath, sessionHeader(res)); res.Code != 200 {
			t.Fatalf("PLAY: status %d, want 200", res.Code)
		}
		return c, sessionHeader(res)
	}
	reads, _ := play()
	silent, id := play()
	paused := time.Now()
	silent.roundTrip("PAUSE", short.url+clockPath, id)
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		io.Copy(io.Discard, silent.Conn) //nolint:errcheck // returns when the edge closes the connection
		if d := time.Since(paused); d < idle/2 {
			t.Errorf("closed %v after its last request", d)
		}
	}()
	keeper, id := play()
	keeper.roundTrip("PAUSE", short.url+clockPath, id)
	tick := time.NewTicker(idle / 20)
	defer tick.Stop()
	for open, start := true, time.Now(); open || time.Since(start) < 3*idle/2; <-tick.C {
		select {
		case <-gone:
			open = false
		default:
		}
		if res := keeper.roundTrip("GET_PARAMETER", short.url+clockPath, id); res.Code != 200 {
			t.Fatalf("keepalive of a paused viewer: status %d", res.Code)
		}
	}
	proxytest.WaitFor(t, "the silent session ends", func() bool { return len(e.feedStatus(clockPath).Viewers) == 3 })
	newest := others.Received(0)
	for last := newest[len(newest)-1].Seq; ; {
		if ch, pkt := reads.Frame(); ch == 0 && int16(rtp.Seq(pkt)-last) >= 0 {
			break // it still received media after the silent viewer was closed
		}
	}
}

// smallBuffers is a Dialer.Control that shrinks the receive buffer and the MSS, which are very large on loopback.
func smallBuffers(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 4096)   //nolint:errcheck
		syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1448) //nolint:errcheck
	})
}
