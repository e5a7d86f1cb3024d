package rtspcache

import (
	"encoding/binary"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/playout"
)

// newTestSession returns an unstarted session of a recording with the given number of segments.
func newTestSession(t testing.TB, segments int) *originSession {
	r := New(1<<20, time.Minute, zap.NewNop())
	x := &Recording{
		Session: proxytest.ParseSDP(t, proxytest.SDPVideoAudio),
		Lasts:   time.Duration(segments) * playout.RecordingSegmentDuration, cache: r, log: r.Log, entries: make(
			[]*cacheEntry, segments), length: segments, readers: map[*Reader]struct{}{}, changed: make(chan struct{}),
	}
	x.NewReader().poll(0) //nolint:errcheck // called for the session that it creates
	p := x.sessions[0]
	p.stop, p.stallTimer = func(error) {}, time.AfterFunc(time.Hour, func() {})
	t.Cleanup(func() { p.stallTimer.Stop() })
	return p
}

// startAtZero simulates a PLAY response for offset 0.
func (s *originSession) startAtZero() { s.startAt(0) }

func (s *originSession) startAt(from time.Duration) {
	m := s.recording.Session.Media
	s.segmenter.start(s, from, []rtspclient.Track{{Media: m[0]}, {Media: m[1]}})
}

// sendPackets feeds both tracks for a duration, with RTP timestamps that start at the given value.
func (s *originSession) sendPackets(duration time.Duration, timestamp uint32) {
	for at := time.Duration(0); at < duration; at += 50 * time.Millisecond {
		for i, m := range s.recording.Session.Media {
			ts := timestamp + uint32(rtp.Ticks(at, m.ClockRate))
			s.handlePacket(i, append(binary.BigEndian.AppendUint32([]byte{0x80, 96, 0, 0}, ts), 0, 0, 0, 7, 0x65, 1))
		}
	}
}

// If the origin starts after the requested segment, the skipped segments are not requested again.
func TestOriginStartsAfterTarget(t *testing.T) {
	p := newTestSession(t, 40)
	p.setStart(5)
	p.startAt(5*playout.RecordingSegmentDuration + 40*time.Millisecond)
	p.sendPackets(2*time.Second, 0)
	v := p.recording.NewReader()
	for n := range 10 {
		if segment, _, isNew, err := v.poll(n); segment == nil || isNew != nil || err != nil {
			t.Errorf("segment %d: %v, new session: %v, %v", n, segment, isNew != nil, err)
		}
	}
}

// A recording continues across timestamp jumps, as in concatenated files.
func TestTimestampJump(t *testing.T) {
	for _, timestamp := range []uint32{1 << 31, 1 << 30, 1<<32 - 1<<30} {
		p := newTestSession(t, 40)
		p.startAtZero()
		p.sendPackets(2*time.Second, 0)
		p.sendPackets(2*time.Second, timestamp)
		if p.next < 13 || p.next > 16 {
			t.Errorf("a jump to %d: after 4 s, there are %d segments", timestamp, p.next)
		}
	}
}

// Packets whose timestamps never advance fill only a bounded buffer, before and after the PLAY response. Then the
// session stops.
func TestSegmenterBufferIsBounded(t *testing.T) {
	const size = 50_000
	p := newTestSession(t, 40)
	var cause error
	p.stop = func(err error) { cause = err }
	flood := func() {
		for range 2 * maxBufferedSize / size {
			p.handlePacket(0,
				append([]byte{0x80, 96, 0, 0, 0, 0, 0, 1, 0, 0, 0, 7}, make([]byte, size-rtp.HeaderLen)...))
		}
	}
	flood()
	if n := len(p.segmenter.early); n > maxBufferedSize/size {
		t.Errorf("%d packets buffered", n)
	}
	p.startAtZero()
	flood()
	if n := len(p.segmenter.pending[0]); cause != errFlood || n > maxBufferedSize/size {
		t.Errorf("%d packets buffered; stop cause %v", n, cause)
	}
}

// A panic while a packet is handled stops the session.
func TestPanicInSegmenterStopsSession(t *testing.T) {
	w := proxytest.WatchPanics(t, proxy.ScopeVOD)
	p := newTestSession(t, 40)
	var cause error
	p.recording.log, p.stop = w.Log, func(err error) { cause = err }
	p.startAtZero()
	p.handlePacket(2, make([]byte, rtp.HeaderLen)) // there are two tracks
	w.Expect("rtspcache.")
	if cause == nil {
		t.Error("the session was not stopped")
	}
}
