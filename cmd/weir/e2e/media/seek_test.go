//go:build e2e

package media

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
)

// A seekingViewer is an RTSP client that tracks its position in a VOD asset.
type seekingViewer struct {
	*rtspclient.Client
	mu      sync.Mutex
	packets []videoPacket
}

// A videoPacket is the summary of an RTP video packet.
type videoPacket struct {
	seq       uint16
	timestamp uint32
	frameEnd  string // the last bytes of a frame, in its last packet
}

func (s *seekingViewer) onPacket(track int, pkt []byte) {
	if track != 0 {
		return
	}
	p := videoPacket{seq: rtp.Seq(pkt), timestamp: rtp.Timestamp(pkt)}
	if rtp.Marker(pkt) {
		p.frameEnd = string(rtp.Payload(pkt)[2:]) // without the header of a fragment
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.packets = append(s.packets, p)
}

// sinceLastPlay returns the packets that belong to the latest PLAY according to RTP-Info. Over UDP, older packets may
// arrive after the response.
func (s *seekingViewer) sinceLastPlay(t testing.TB) (new []videoPacket) {
	t.Helper()
	first := s.Tracks()[0].Seq
	if first == nil {
		t.Fatalf("no seq for %s in %q", s.Tracks()[0].Control, s.PlayResponse().Header.Get("RTP-Info"))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.packets {
		if int16(p.seq-*first) >= 0 {
			new = append(new, p)
		}
	}
	return new
}

// position returns a packet's position in seconds, from Range and RTP-Info.
func (s *seekingViewer) position(t testing.TB, p videoPacket) (at float64) {
	t.Helper()
	r, base := s.PlayResponse().Header.Get("Range"), s.Tracks()[0].RTPTime
	if n, _ := fmt.Sscanf(r, "npt=%f-", &at); n != 1 || base == nil {
		t.Fatalf("Range %q, RTP-Info %q", r, s.PlayResponse().Header.Get("RTP-Info"))
	}
	return at + float64(int32(p.timestamp-*base))/90000
}

// waitForPlayback waits until the given seconds have played since the position from, and returns the position reached.
func (s *seekingViewer) waitForPlayback(t testing.TB, from, seconds float64) (now float64) {
	t.Helper()
	proxytest.WaitFor(t, fmt.Sprintf("%v s played", seconds), func() bool {
		if new := s.sinceLastPlay(t); len(new) > 0 {
			now = s.position(t, new[len(new)-1])
		}
		return now >= from+seconds
	})
	if first := s.position(t, s.sinceLastPlay(t)[0]); math.Abs(first-from) > gopSeconds {
		t.Errorf("playback started at %.3f s, want within one GOP of %.3f s", first, from)
	}
	return now
}

// waitForSilence waits until packets stop arriving, and returns the position of the last one.
func (s *seekingViewer) waitForSilence(t testing.TB) float64 {
	t.Helper()
	last, since := videoPacket{}, time.Now()
	proxytest.WaitFor(t, "half a second of silence", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if p := s.packets[len(s.packets)-1]; p != last {
			last, since = p, time.Now()
		}
		return time.Since(since) > 500*time.Millisecond
	})
	return s.position(t, last)
}

// viewerSeeks plays, pauses, resumes, and seeks with and without a preceding PAUSE, checking the position at each step.
// It returns an error if a packet was lost, except those that the server skips at a seek or a pause.
func viewerSeeks(t testing.TB, url, transport string, o *testOrigin) error {
	s, to := &seekingViewer{}, o.seek
	ctx, cancel := context.WithTimeout(t.Context(), harness.PlayerTimeout)
	defer cancel()
	v, err := rtspclient.Open(ctx, rtspclient.Options{
		URL: url, Transport: transport, Timeout: proxytest.Timeout, OnPacket: s.onPacket,
	})
	proxytest.Must(t, err)
	s.Client = v
	run, leave := context.WithCancel(ctx)
	defer leave()
	done := make(chan error, 1)
	go func() { done <- v.Run(run) }()

	s.waitForPlayback(t, 0, 1)
	proxytest.Must(t, s.Pause(ctx))
	paused := s.waitForSilence(t)
	proxytest.Must(t, s.Play(ctx, ""))
	s.waitForPlayback(t, paused, 0.5)
	lost := s.Stats().Lost
	proxytest.Must(t, s.Play(ctx, "npt="+strconv.Itoa(to)+"-"))
	s.waitForPlayback(t, float64(to), 1)
	leftOut := s.Stats().Lost - lost
	proxytest.Must(t, s.Pause(ctx))
	s.waitForSilence(t)
	proxytest.Must(t, s.Play(ctx, "npt=0-"))
	s.waitForPlayback(t, 0, 0.5)

	leave()
	proxytest.Must(t, <-done)
	if transport == "udp" { // a busy machine may lose a datagram
		leftOut++
	}
	if st := s.Stats(); st.Lost > leftOut+2*o.pauseLoss || leftOut > 10 || st.Reordered > 0 && transport == "tcp" {
		return fmt.Errorf("%+v with %d packets skipped by the seek, want no other loss", st, leftOut)
	}
	return nil
}
