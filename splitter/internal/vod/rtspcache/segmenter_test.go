package rtspcache

import (
	"encoding/binary"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
	"weir/splitter/internal/vod/playout"
)

// cutting returns a session that somebody has opened for a tape of so many pieces, and that nobody runs.
func cutting(t testing.TB, pieces int) *pull {
	r := New(1<<20, time.Minute, zap.NewNop())
	x := &Recording{Session: proxytest.ParseSDP(t, proxytest.SDPVideoAudio), Lasts: time.Duration(pieces) * playout.RecordingSegmentDuration, room: r, log: r.Log, cells: make([]*cell, pieces), length: pieces, viewers: map[*Reader]struct{}{}, more: make(chan struct{})}
	x.NewReader().take(0) //nolint:errcheck // it has a session begin
	p := x.pulls[0]
	p.stop, p.quiet = func(error) {}, time.AfterFunc(time.Hour, func() {})
	t.Cleanup(func() { p.quiet.Stop() })
	return p
}

// begins has media come.
func (p *pull) begins() { p.beginsAt(0) }

func (p *pull) beginsAt(from time.Duration) {
	m := p.t.Session.Media
	p.cut.begin(p, from, []rtspclient.Track{{Media: m[0]}, {Media: m[1]}})
}

// sends has packets of both tracks come for a while, whose time stamps begin anywhere.
func (p *pull) sends(lasts time.Duration, stamp uint32) {
	for at := time.Duration(0); at < lasts; at += 50 * time.Millisecond {
		for i, m := range p.t.Session.Media {
			ts := stamp + uint32(rtp.Ticks(at, m.ClockRate))
			p.packet(i, append(binary.BigEndian.AppendUint32([]byte{0x80, 96, 0, 0}, ts), 0, 0, 0, 7, 0x65, 1))
		}
	}
}

// Where an origin has nothing to begin with at a place, but only behind it, it is not asked for that again and again.
func TestNextKey(t *testing.T) {
	p := cutting(t, 40)
	p.answer(5)
	p.beginsAt(5*playout.RecordingSegmentDuration + 40*time.Millisecond)
	p.sends(2*time.Second, 0)
	v := p.t.NewReader()
	for n := range 10 {
		if piece, _, fresh, err := v.take(n); piece == nil || fresh != nil || err != nil {
			t.Errorf("piece %d: %v, another session: %v, %v", n, piece, fresh != nil, err)
		}
	}
}

// A recording goes on where its time stamps jump, as those of files do that were joined.
func TestJump(t *testing.T) {
	for _, stamp := range []uint32{1 << 31, 1 << 30, 1<<32 - 1<<30} {
		p := cutting(t, 40)
		p.begins()
		p.sends(2*time.Second, 0)
		p.sends(2*time.Second, stamp)
		if p.next < 13 || p.next > 16 {
			t.Errorf("a jump to %d: after 4 s, there are %d pieces", stamp, p.next)
		}
	}
}

// An origin that sends without end what is all due at once is left, before PLAY is answered and after that.
func TestFlood(t *testing.T) {
	const size = 50_000
	p := cutting(t, 40)
	var why error
	p.stop = func(err error) { why = err }
	flood := func() {
		for range 2 * mostHeld / size {
			p.packet(0, append([]byte{0x80, 96, 0, 0, 0, 0, 0, 1, 0, 0, 0, 7}, make([]byte, size-rtp.HeaderLen)...))
		}
	}
	flood()
	if n := len(p.cut.early); n > mostHeld/size {
		t.Errorf("%d packets are kept", n)
	}
	p.begins()
	flood()
	if n := len(p.cut.open[0]); why != errFlood || n > mostHeld/size {
		t.Errorf("%d packets are kept; the session is ended by %v", n, why)
	}
}

// A panic while a packet is handled stops the session.
func TestPanicInSegmenterStopsSession(t *testing.T) {
	w := proxytest.WatchPanics(t, proxy.ScopeVOD)
	p := cutting(t, 40)
	var cause error
	p.t.log, p.stop = w.Log, func(err error) { cause = err }
	p.begins()
	p.packet(2, make([]byte, rtp.HeaderLen)) // there are two tracks
	w.Expect("rtspcache.")
	if cause == nil {
		t.Error("the session was not stopped")
	}
}
