package passthrough

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A continuityChecker verifies that a track has a constant SSRC, increasing sequence numbers and timestamps that never
// decrease.
type continuityChecker struct {
	t       testing.TB
	what    string
	started bool
	ssrc    uint32
	seq     uint16
	ts      uint32
	lost    int
	packets int
	at      time.Time     // arrival of the last packet
	gap     time.Duration // longest time between packets
	jump    uint32        // largest timestamp increment
}

func (f *continuityChecker) packet(pkt []byte) {
	f.t.Helper()
	now := time.Now()
	ssrc, seq, ts := rtp.SSRC(pkt), rtp.Seq(pkt), rtp.Timestamp(pkt)
	if f.started {
		if ssrc != f.ssrc {
			f.t.Fatalf("%s: SSRC %08x after %08x", f.what, ssrc, f.ssrc)
		}
		if step := int16(seq - f.seq); step < 1 {
			f.t.Fatalf("%s: number %d after %d", f.what, seq, f.seq)
		} else {
			f.lost += int(step) - 1
		}
		if int32(ts-f.ts) < 0 {
			f.t.Fatalf("%s: timestamp %d after %d", f.what, ts, f.ts)
		}
		f.jump = max(f.jump, ts-f.ts)
		f.gap = max(f.gap, now.Sub(f.at))
	}
	f.started, f.ssrc, f.seq, f.ts, f.at = true, ssrc, seq, ts, now
	f.packets++
}

// newCheckers returns checkers for the test clip's video on channel 0 and audio on channel 2.
func newCheckers(t testing.TB) map[byte]*continuityChecker {
	return map[byte]*continuityChecker{0: {t: t, what: "video"}, 2: {t: t, what: "audio"}}
}

// receiveUntil reads and checks frames until done returns true.
func receiveUntil(p *player, fs map[byte]*continuityChecker, done func() bool) {
	p.T.Helper()
	end := time.Now().Add(proxytest.Timeout)
	for !done() {
		ch, pkt := p.Frame()
		if f := fs[ch]; f != nil {
			f.packet(pkt)
		}
		if time.Now().After(end) {
			p.T.Fatal("timed out waiting for packets")
		}
	}
}

// findPlaying waits until exactly one of the two origins has a playing session, and returns that one first.
func findPlaying(t testing.TB, one, two *origintest.Origin) (at, other *origintest.Origin) {
	t.Helper()
	proxytest.WaitFor(t, "one of two plays", func() bool {
		a, b := one.Counts().Playing, two.Counts().Playing
		if at, other = one, two; b == 1 {
			at, other = two, one
		}
		return a+b == 1
	})
	return at, other
}

// A session fails over between two RTSPS origins.
func TestFailoverTLS(t *testing.T) {
	t.Parallel()
	cert := proxytest.Certificate(t)
	behind := func() *origintest.Origin {
		return edgetest.Origin(t, origintest.Options{TLS: &tls.Config{Certificates: []tls.Certificate{cert}}})
	}
	sum := sha256.Sum256(cert.Certificate[0])
	pin := "#fingerprint=" + hex.EncodeToString(sum[:])
	one, two := behind(), behind()
	e := newEdge(t, testOptions, one.URL()+pin, two.URL()+pin)
	p := e.dial("/live/clock").WatchBoth()
	fs := newCheckers(t)
	receiveUntil(p, fs, func() bool { return fs[0].packets > 50 && fs[2].packets > 10 })
	at, other := findPlaying(t, one, two)
	at.Die()
	n, m := fs[0].packets, fs[2].packets
	receiveUntil(p, fs, func() bool {
		return fs[0].packets > n+20 && fs[2].packets > m+20 && other.Counts().Playing == 1
	})
	if fs[0].lost+fs[2].lost > 0 {
		t.Errorf("%d and %d packets are missing", fs[0].lost, fs[2].lost)
	}
}

// If an origin dies after PLAY but before its first packet, the viewer receives the SSRC and sequence number that were
// announced.
func TestFailoverBeforeFirstPacket(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := one.accept()
	l.describe(1)
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l.setup("77") // announces SSRC 1
	p.SaveSession(p.WantStatus(200))
	p.Send("PLAY", "")
	l.playAs("npt=now-", 300, 5000)
	p.WantStatus(200)
	l.reset()
	l2, _ := two.acceptFailover(true)
	l2.write(interleavedFrame(0, rtpPacket(0xbbbb, 9, 70, nalIDR)))
	pkt := p.WantPacket(1, 300)
	if ts := timestamp(pkt); ts <= 5000 || ts > 5000+90_000*60 {
		t.Errorf("timestamp %d, want one soon after 5000", ts)
	}
}

// upstream returns the upstream connection of the edge's only viewer.
func (e *edge) upstream() *upstreamConn {
	e.t.Helper()
	return onlyUpstream(e.t, e.relay)
}

func onlyUpstream(t testing.TB, r *Relay) *upstreamConn {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.conns {
		return c.upstream.Load()
	}
	t.Fatal("there is no connection")
	return nil
}

// Failover skips an origin that never responds, and reports it to the balancer.
func TestFailoverSkipsUnresponsiveOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one", "two", "three")
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(time.Second)
			st.origins[1].setState(frozen)
			st.origins[0].setState(dead)
			s.receiveFor(5 * time.Second)
		})
		if dials, blamed := st.origins[1].counts(); dials != 1 || blamed == 0 {
			t.Errorf("the unresponsive origin is dialed %d times, and blamed %d times", dials, blamed)
		}
	})
}

// The relay shuts down cleanly during a failover.
func TestShutdownDuringFailover(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, l := playOneTrack(e, one, "/cam", overTCP)
	l.reset()
	two.accept().request("DESCRIBE")
	e.drain()
	e.stop()
	p.WantEnd()
}
