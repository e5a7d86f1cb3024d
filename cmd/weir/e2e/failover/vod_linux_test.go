//go:build e2e

package failover

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A clipIndex maps the payload of a video packet to its position in the origins' clip. It is built by playing the clip
// from a healthy origin.
type clipIndex struct {
	seed  maphash.Seed
	ready chan struct{} // closed when at and end are complete

	at  map[uint64]float64 // seconds, by payload hash; NaN if the payload is not unique
	end float64            // position of the last frame
}

// indexClip builds a clipIndex in the background, which takes as long as the clip.
func indexClip(t testing.TB) *clipIndex {
	t.Helper()
	o := edgetest.Origin(t, origintest.Options{})
	x := &clipIndex{seed: maphash.MakeSeed(), ready: make(chan struct{}), at: map[uint64]float64{}}
	s := &vodViewer{index: x}
	proxytest.Background(t, func(ctx context.Context) error {
		defer close(x.ready)
		v, err := rtspclient.Open(ctx, rtspclient.Options{URL: o.URL() + "/vod/clip", OnPacket: s.packet})
		if err != nil {
			return err
		}
		if err := v.Run(ctx); !errors.Is(err, rtspclient.ErrBye) {
			return err // nil if the test ended first
		}
		x.learn(s.received, *v.Tracks()[0].RTPTime)
		return nil
	})
	return x
}

func (x *clipIndex) learn(came []vodPacket, base uint32) {
	for _, p := range came {
		at := float64(int32(p.timestamp-base)) / 90000
		if old, twice := x.at[p.hash]; twice && old != at {
			at = math.NaN()
		}
		x.at[p.hash] = at
		x.end = float64(int32(p.timestamp-base)) / 90000
	}
}

// A vodViewer plays the clip over RTSP from a position to its end.
type vodViewer struct {
	index *clipIndex
	from  float64

	pauses <-chan struct{} // closed to make it pause and resume; nil for never
	fault  time.Time       // when the fault was injected

	mu       sync.Mutex
	received []vodPacket // video packets
	gaps     harness.MaxIntervalMeter
	plays    []playResponse
	err      error // why playback ended
}

// A playResponse records a response to PLAY.
type playResponse struct {
	at       time.Time
	position float64 // from the Range header
	base     uint32  // RTP timestamp of that position
}

// A vodPacket is the payload hash, timestamp and arrival time of a video packet.
type vodPacket struct {
	hash      uint64
	timestamp uint32
	received  time.Time
}

func (s *vodViewer) packet(track int, pkt []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.gaps.Record(now)
	if track == 0 {
		s.received = append(s.received, vodPacket{
			maphash.Bytes(s.index.seed, rtp.Payload(pkt)), rtp.Timestamp(pkt), now,
		})
	}
}

// watch plays from s.from to the end of the clip.
func (s *vodViewer) watch(ctx context.Context, h *harness.Host, transport, url string) {
	err := s.play(ctx, h, transport, url)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
}

func (s *vodViewer) play(ctx context.Context, h *harness.Host, transport, url string) error {
	v, err := h.OpenViewer(ctx, rtspclient.Options{URL: url, Transport: transport, OnPacket: s.packet})
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	done := make(chan error, 1)
	go func() { done <- v.Run(ctx) }()
	if err := s.seek(ctx, v, fmt.Sprintf("npt=%.3f-", s.from)); err != nil {
		v.Close()
		<-done
		return err
	}
	select {
	case err := <-done:
		return err
	case <-s.pauses:
	}
	if err := s.seek(ctx, v, ""); err != nil && ctx.Err() == nil {
		return errors.Join(err, <-done)
	}
	return <-done
}

// seek sends PAUSE before PLAY, as players do, because a server may otherwise queue the PLAY (RFC 2326 §10.5).
func (s *vodViewer) seek(ctx context.Context, v *rtspclient.Client, to string) error {
	if err := v.Pause(ctx); err != nil {
		return fmt.Errorf("pause: %w", err)
	}
	if err := v.Play(ctx, to); err != nil {
		return fmt.Errorf("play %s: %w", to, err)
	}
	p := playResponse{at: time.Now()}
	n, _ := fmt.Sscanf(v.PlayResponse().Header.Get("Range"), "npt=%f-", &p.position)
	base := v.Tracks()[0].RTPTime
	if n != 1 || base == nil {
		return fmt.Errorf("play %s: response headers %v", to, v.PlayResponse().Header)
	}
	p.base = *base
	s.mu.Lock()
	defer s.mu.Unlock()
	s.plays = append(s.plays, p)
	return nil
}

// isSteady reports whether the viewer has played for a while since its first seek, or has failed.
func (s *vodViewer) isSteady() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err != nil || len(s.plays) > 0 && time.Since(s.plays[0].at) > 700*time.Millisecond &&
		time.Since(s.gaps.Last) < harness.MaxFrameGap
}

// wasNearlyOver reports whether less than a second was left to play at the fault, as happens after a slow start.
func (s *vodViewer) wasNearlyOver() bool {
	<-s.index.ready
	at := 0.0
	for _, p := range s.received {
		if known, ok := s.index.at[p.hash]; ok && !math.IsNaN(known) && p.received.Before(s.fault) {
			at = known
		}
	}
	return at > s.index.end-1
}

// A vodResult is a VOD viewer's timing errors, in seconds.
type vodResult struct {
	off      float64 // largest difference between a frame's position and its timestamp
	offAgain float64 // the same after the second PLAY
	repeated float64 // longest jump backwards
	skipped  float64 // longest jump forwards, beyond one frame
	missing  float64 // at the end
	silence  time.Duration
	err      error
}

// result evaluates the received packets. Call it after watch has returned.
func (s *vodViewer) result() (r vodResult) {
	<-s.index.ready
	last, r := math.NaN(), vodResult{silence: s.gaps.Gap, err: s.err}
	if errors.Is(r.err, rtspclient.ErrBye) {
		r.err = nil
	}
	for _, p := range s.received {
		at, known := s.index.at[p.hash]
		n := s.playOf(p)
		if n < 0 || math.IsNaN(at) {
			continue
		}
		if !known {
			r.err = errors.Join(r.err, errors.New("a packet that is not the clip's"))
			return r
		}
		off := math.Abs(at - s.plays[n].position - float64(int32(p.timestamp-s.plays[n].base))/90000)
		if p.received.Before(s.plays[n].at.Add(settleDelay)) {
			off = 0 // the packet may predate the response
		}
		if n == 0 {
			r.off = max(r.off, off)
		} else {
			r.offAgain = max(r.offAgain, off)
		}
		if !math.IsNaN(last) {
			r.repeated, r.skipped = max(r.repeated, last-at), max(r.skipped, at-last-0.04)
		}
		if last = at; last == s.index.end {
			break // the origin rewinds at the end, so a PLAY that was delayed until then repeats the clip
		}
	}
	if s.pauses != nil && len(s.plays) < 2 {
		r.err = errors.Join(r.err, errors.New("the viewer did not pause"))
	}
	if r.missing = s.index.end - last; math.IsNaN(last) {
		r.missing = s.index.end
	}
	return r
}

// settleDelay is how long after a PLAY response packets from before it may still arrive.
const settleDelay = 300 * time.Millisecond

// playOf returns the index of the PLAY that p belongs to, or -1 if p arrived before the first one settled.
func (s *vodViewer) playOf(p vodPacket) int {
	n := -1
	for i, play := range s.plays {
		if p.received.After(play.at) && (i > 0 || p.received.After(play.at.Add(settleDelay))) {
			n = i
		}
	}
	return n
}
