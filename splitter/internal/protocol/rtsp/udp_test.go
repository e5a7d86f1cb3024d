package rtsp

import (
	"net"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/sys/udp"
	"weir/splitter/internal/transport/netio"
)

// A start burst arrives complete and in order, at no more than 64 packets per 5 ms, while new packets are published.
func TestStartBurstIsPaced(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	const n = 4*64 + 1
	r.sendSmallFrame(true, n-1)
	start := time.Now()
	r.play()
	for i := range n {
		if i == 1 {
			r.sendSmallFrame(false, 1)
		}
		b := readDatagram(r.rtp[0])
		if b == nil || int(rtp.Seq(b)) != i {
			t.Fatalf("packet %d: % x", i, b[:min(12, len(b))])
		}
		isCached := i < n-1 // the new packet is not paced if the burst has ended before it
		if most := 64 * (1 + int(time.Since(start)/(5*time.Millisecond))); isCached && i >= most {
			t.Fatalf("packet %d arrived after only %v", i, time.Since(start))
		}
	}
	r.waitPacer(t)
	r.cam.SendFrame(false, 3, time.Now()) // from here on, the workers send
	r.cam.SendAudio(time.Now())
	r.cam.SendFrame(false, 3, time.Now())
	for i := range uint16(6) {
		if b := readDatagram(r.rtp[0]); b == nil || rtp.Seq(b) != n+i {
			t.Fatalf("packet %d after the burst: % x", i, b[:min(12, len(b))])
		}
	}
	if b := readDatagram(r.rtp[1]); b == nil || string(b[12:]) != "\x01\x02\x03\x04" {
		t.Errorf("audio packet: % x", b)
	}
}

// Rapid PAUSE and PLAY requests do not speed up the start burst.
func TestPauseAndPlayDoNotBypassPacing(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	const n = 4 * netio.PacePackets
	r.sendSmallFrame(true, n)
	for range 3 {
		r.play()
		r.session.stop(statePaused)
		r.session.setState(stateReady)
	}
	drain(t, r.rtp[0])
	start := time.Now()
	r.play()
	r.session.stop(statePaused)
	r.play()
	for i := range n {
		if readDatagram(r.rtp[0]) == nil {
			t.Fatalf("%d packets arrived, want %d", i, n)
		}
		// The interrupted burst may have sent one batch.
		if most := netio.PacePackets * (2 + int(time.Since(start)/netio.PaceInterval)); i >= most {
			t.Fatalf("packet %d arrived after only %v", i, time.Since(start))
		}
	}
}

// PAUSE ends the start burst, and no packet follows.
func TestPauseStopsPacing(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	const n = 100 * netio.PacePackets
	r.sendSmallFrame(true, n)
	proxytest.WaitFor(t, "a pause before the burst is complete", func() bool { // repeat if the burst finished first
		before := r.session.meter.Bytes()
		r.play()
		if readDatagram(r.rtp[0]) == nil {
			t.Fatal("no packet arrived")
		}
		r.session.stop(statePaused)
		r.waitPacer(t)
		drain(t, r.rtp[0])
		return r.session.meter.Bytes()-before < n*16
	})
	r.cam.SendFrame(true, 1, time.Now())
	if b := readDatagramWithin(r.rtp[0], 30*time.Millisecond); b != nil {
		t.Errorf("a packet arrived after the pause: % x", b[:12])
	}
	if !r.session.hasStopped() {
		t.Error("a paused session retains the ring")
	}
}

// A PLAY that completes after its session has ended starts nothing.
func TestPlayOnEndedSession(t *testing.T) {
	r := newUDPFixture(t, "127.0.0.1:0")
	r.cam.SendFrame(true, 200, time.Now())
	r.session.stop(stateEnded)
	r.play()
	r.session.udp.mu.Lock()
	defer r.session.udp.mu.Unlock()
	if r.session.udp.s != nil || !r.session.hasStopped() {
		t.Error("an ended session is playing")
	}
}

// A track may be set up directly after PAUSE, while the previous start burst is still ending.
func TestSetUpAfterPause(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	r.cam.SendFrame(true, 20, time.Now())
	audio, media := listenLoopback(t)
	_, reports := listenLoopback(t)
	for range 200 {
		r.play()
		r.session.stop(statePaused)
		r.session.udp.setUp(1, media, reports)
	}
	r.play()
	r.waitPacer(t)
	r.cam.SendAudio(time.Now())
	if readDatagram(audio) == nil {
		t.Error("no audio arrives at the port of the last SETUP")
	}
}

// The initial sender reports, and then those of the ring, go to each track's RTCP port.
func TestSenderReportsUseRTCPPort(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	start := time.Now().Add(-2 * time.Second)
	for n := range 40 {
		r.cam.SendFrame(n == 0, 1, start.Add(time.Duration(n)*40*time.Millisecond))
		r.cam.SendAudio(start.Add(time.Duration(n) * 40 * time.Millisecond))
	}
	r.play()
	for i, c := range r.rtcp {
		for range 2 {
			if ssrc, _, _, _ := rtp.ParseSenderReport(readDatagram(c)); ssrc != r.feed.Flow.SSRC(i) {
				t.Errorf("track %d: sender report of SSRC %08x", i, ssrc)
			}
		}
	}
	r.waitPacer(t)
	for i, c := range r.rtp {
		if pkts := drain(t, c); len(pkts) < 39 {
			t.Errorf("track %d: %d packets", i, len(pkts))
		}
	}
}

// Packets that exceed the datagram size are dropped and counted. Those of a track that is not set up are not counted.
func TestTooLongForUDP(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	r.session.udp.to.Tracks[1].RTP = nil
	r.cam.SendFrame(true, 1, time.Now())
	r.play()
	readDatagram(r.rtp[0])
	for _, size := range []int{udp.MaxPayload - 12, udp.MaxPayload - 12 + 1, 30000, 100} {
		r.cam.Send(0, time.Now(), true, append([]byte{0x41}, make([]byte, size-1)...)...)
		r.cam.SendAudio(time.Now())
	}
	for _, want := range []int{udp.MaxPayload, 112} {
		if b := readDatagram(r.rtp[0]); len(b) != want {
			t.Errorf("a datagram of %d bytes, want %d", len(b), want)
		}
	}
	if n := metricValue(t, r.s, "udp_too_long_total"); n != 2 {
		t.Errorf("%v packets counted, want 2", n)
	}
}

// The session, its ticket and its connection all count the bytes sent over UDP.
func TestDatagramsAreCounted(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	r.cam.SendFrame(true, 10, time.Now())
	r.cam.SendAudio(time.Now())
	r.cam.SendFrame(false, 10, time.Now())
	r.play()
	want := 0
	for range 20 {
		want += len(readDatagram(r.rtp[0]))
	}
	want += len(readDatagram(r.rtp[1]))
	if got, ticket := r.session.meter.Bytes(), r.session.ticket.(*proxytest.Ticket).Bytes(); got != uint64(want) ||
		ticket != want || r.sent.Load() != int64(want) {
		t.Errorf("the meter counts %d bytes and the ticket %d, but %d arrived", got, ticket, want)
	}
}

// Invalid RTP from a source is never sent as a datagram.
func TestInvalidIsNotSent(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	r.cam.SendFrame(true, 1, time.Now())
	r.feed.Flow.Packet(0, []byte("no packet at all"), time.Now())
	r.cam.Send(0, time.Now(), true, 0x41)
	r.play()
	for _, want := range []int{1012, 13} {
		if b := readDatagram(r.rtp[0]); len(b) != want {
			t.Errorf("a datagram of %d bytes, want %d", len(b), want)
		}
	}
}

// Packets stay in order when the workers take over from the start burst.
func TestHandOverKeepsOrder(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	for range 10 {
		r.sendSmallFrame(true, netio.PacePackets+20)
		r.play()
		first := r.startPoint.Tracks[0].Seq
		const more = 300
		inFlight := make(chan struct{}, 100) // limits the packets in flight to what the socket buffer holds
		done := make(chan struct{})
		go func() { // some are sent by the pacer, and some by the workers
			defer close(done)
			tick := time.NewTicker(30 * time.Microsecond)
			defer tick.Stop()
			for range more {
				select {
				case inFlight <- struct{}{}:
				case <-t.Context().Done():
					return
				}
				r.sendSmallFrame(false, 1)
				<-tick.C
			}
		}()
		for n := range uint16(netio.PacePackets + 20 + more) {
			if b := readDatagram(r.rtp[0]); b == nil || rtp.Seq(b) != first+n {
				t.Fatalf("packet %d: % x, want sequence number %d", n, b[:min(12, len(b))], first+n)
			}
			if n >= netio.PacePackets+20 {
				<-inFlight
			}
		}
		<-done
		r.session.stop(statePaused)
	}
}

// A disconnected UDP viewer gets a BYE for each track, and nothing after it.
func TestByeOverUDP(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	r.cam.SendFrame(true, 1, time.Now())
	r.cam.SendAudio(time.Now())
	r.play()
	r.waitPacer(t)
	sendByes([]*liveSession{r.session})
	for i := range r.rtcp {
		expectBye(t, r, i)
	}
	drain(t, r.rtp[0])
	r.cam.SendFrame(false, 1, time.Now())
	if b := readDatagramWithin(r.rtp[0], 30*time.Millisecond); b != nil {
		t.Errorf("a packet arrived after the BYE: % x", b[:12])
	}
}

// A burst that exceeds what a worker sends in one round arrives completely, followed by the BYE, although nothing more
// is published.
func TestLargeBurstIsComplete(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	r.cam.SendFrame(true, 1, time.Now())
	r.play()
	readDatagram(r.rtp[0])
	r.waitPacer(t) // from here on, the workers send
	const n = 3 * netio.MaxFlushPackets / 2
	now := time.Now()
	for range n { // on two tracks, since one socket buffer may be too small
		r.cam.Send(0, now, false, 0x41, 1, 2, 3)
		r.cam.Send(1, now, false, 1, 2, 3, 4)
	}
	r.feed.Flow.End(now)
	for i, c := range r.rtp {
		for got := range n {
			if readDatagram(c) == nil {
				t.Fatalf("track %d: %d packets arrived, want %d", i, got, n)
			}
		}
		expectBye(t, r, i)
	}
}

// When a feed ends, each track gets a last sender report and a BYE.
func TestByeOverUDPWhenFeedEnds(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	r.cam.SendFrame(true, 1, time.Now())
	r.cam.SendAudio(time.Now())
	r.play()
	readDatagram(r.rtp[0])
	r.feed.Flow.End(time.Now())
	for i := range r.rtcp {
		expectBye(t, r, i)
	}
}

// Clients drop media from any address but the one that they dialed.
func TestUDPLeavesFromDialedAddress(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs a second loopback address")
	}
	r := newUDPFixture(t, ":0")
	r.session.udp.to.From = netip.MustParseAddr("127.0.0.2")
	r.cam.SendFrame(true, 3, time.Now())
	r.play()
	proxytest.WaitFor(t, "start burst sent", func() bool { return r.session.meter.Bytes() > 0 })
	r.feed.Flow.End(time.Now())
	for _, c := range []*net.UDPConn{r.rtp[0], r.rtcp[0]} {
		c.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports it
		_, from, err := c.ReadFromUDPAddrPort(make([]byte, 2048))
		if err != nil || from.Addr() != r.session.udp.to.From {
			t.Errorf("datagram from %v, %v; want %v", from, err, r.session.udp.to.From)
		}
	}
}

func TestNearVODLeavesFromDialedAddress(t *testing.T) {
	r := newUDPFixture(t, "127.0.0.1:0")
	v := &vodSession{conn: r.conn, meter: r.session.meter, udp: true}
	if got, want := v.session(r.feed).udp.to.From, netip.MustParseAddr("127.0.0.1"); got != want {
		t.Errorf("a channel's datagrams leave from %v, want %v", got, want)
	}
}
