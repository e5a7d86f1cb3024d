//go:build e2e

package bench

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/splitter/splittertest"
)

var seekDuration = flag.Duration("seeks", 0, "TestManyViewersSeek: `duration` of the test; 0 skips it")

const (
	seekViewers     = 200
	assetDuration   = 3 * time.Minute
	channelInterval = 10 * time.Second // between the starts of two NVOD channels
)

// 200 viewers seek repeatedly, on demand and with NVOD, over TCP and UDP. No session fails, and every frame has the
// right timestamp.
func TestManyViewersSeek(t *testing.T) {
	if *seekDuration <= 0 {
		t.Skip("only with -seeks")
	}
	edge := startVODEdge(t, splittertest.FragmentedMP4(int(assetDuration.Seconds())), channelInterval)
	ctx, cancel := context.WithTimeout(t.Context(), *seekDuration)
	defer cancel()
	var playing sync.WaitGroup
	all := make([]*seekingViewer, seekViewers)
	for i := range all {
		s := &seekingViewer{path: []string{"/movie", "/near"}[i%2], transport: []string{"tcp", "udp"}[i/2%2]}
		all[i] = s
		playing.Go(func() {
			err := s.watch(ctx, "rtsp://"+edge.addr+s.path)
			s.err = errors.Join(err, s.firstErr)
		})
	}
	playing.Wait()
	seeks, shown, lost := 0, 0, 0
	var problems []string
	for _, s := range all {
		seeks, shown, lost = seeks+s.seeks, shown+s.frames, lost+s.lost
		if s.err != nil || s.frames == 0 {
			problems = append(problems, fmt.Sprintf("%s over %s, after %d places and %d pictures and sounds: %v",
				s.path, s.transport, s.seeks, s.frames, s.err))
		}
	}
	harness.ReportErrors(t, problems)
	edge.wantEachByteOnce(t)
	t.Logf("%d viewers seeked %d times and received %d frames; %d datagrams were lost; the edge's memory: %s",
		seekViewers, seeks, shown, lost, edge.memory(t))
}

// A seekingViewer seeks at random, and checks each packet against the Range and RTP-Info of the PLAY response.
type seekingViewer struct {
	path, transport     string
	err                 error
	seeks, frames, lost int

	mu                sync.Mutex
	isPending         bool         // a PLAY is awaiting its response
	held              []packetInfo // packets received while isPending
	current, previous playResponse // the last two PLAY responses
	next              [2]uint16    // expected sequence number, by track
	firstErr          error
}

// A playResponse holds the start position of a PLAY, and each track's first sequence number and timestamp.
type playResponse struct {
	from      float64 // in seconds
	seq       [2]uint16
	timestamp [2]uint32
}

// A packetInfo is the part of an RTP packet that the test checks.
type packetInfo struct {
	track     int
	seq       uint16
	timestamp uint32
	number    int // index of the video or audio frame that starts in this packet, or -1
}

func (s *seekingViewer) watch(ctx context.Context, url string) error {
	v, err := rtspclient.Open(ctx, rtspclient.Options{
		URL: url, Transport: s.transport, Timeout: proxytest.Timeout, OnPacket: s.packet,
	})
	if err != nil {
		return err
	}
	if err := s.onPlayResponse(v, 0); err != nil {
		v.Close()
		return err
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan error, 1)
	go func() { ended <- v.Run(running) }()
	for err == nil {
		select {
		case err = <-ended:
			stop()
			return fmt.Errorf("the session has ended: %w", err)
		case <-ctx.Done():
			stop()
			return <-ended
		case <-time.After(time.Duration(rand.Int64N(int64(3 * time.Second)))):
			err = s.seek(running, v)
		}
	}
	stop()
	return errors.Join(err, <-ended)
}

// seek seeks to a random position, avoiding the last 30 s. Like some players, it sends PAUSE first half of the time.
func (s *seekingViewer) seek(ctx context.Context, v *rtspclient.Client) error {
	to := float64(rand.IntN(int((assetDuration - 30*time.Second).Milliseconds()))) / 1000
	if rand.IntN(2) == 0 {
		if err := v.Pause(ctx); err != nil {
			return err
		}
	}
	s.mu.Lock()
	s.isPending = true
	s.mu.Unlock()
	if err := v.Play(ctx, fmt.Sprintf("npt=%.3f-", to)); err != nil {
		return err
	}
	return s.onPlayResponse(v, to)
}

// onPlayResponse records the response to PLAY, and checks the packets that arrived while it was pending.
func (s *seekingViewer) onPlayResponse(v *rtspclient.Client, to float64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var now playResponse
	header := v.PlayResponse().Header.Get("Range")
	if _, err := fmt.Sscanf(header, "npt=%g-", &now.from); err != nil {
		return fmt.Errorf("range %q: %w", header, err)
	}
	off, most := math.Abs(now.from-to), 1.0 // there is a keyframe every second
	if s.path == "/near" {
		most += channelInterval.Seconds()
	}
	if off > most {
		return fmt.Errorf("a seek to %v s landed at %v s", to, now.from)
	}
	for i, t := range v.Tracks() {
		if t.Seq == nil || t.RTPTime == nil {
			return fmt.Errorf("RTP-Info: %q", v.PlayResponse().Header.Get("RTP-Info"))
		}
		now.seq[i], now.timestamp[i] = *t.Seq, *t.RTPTime
		if s.seeks == 0 {
			s.next[i] = *t.Seq
		}
	}
	s.seeks++
	s.previous, s.current, s.isPending = s.current, now, false
	for _, a := range s.held {
		s.check(a)
	}
	s.held = s.held[:0]
	return nil
}

// packet is the OnPacket callback.
func (s *seekingViewer) packet(track int, pkt []byte) {
	a := packetInfo{track, rtp.Seq(pkt), rtp.Timestamp(pkt), -1}
	if n, begins := splittertest.FrameNumber(rtp.Payload(pkt)); begins {
		a.number = n
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isPending {
		s.held = append(s.held, a)
		return
	}
	s.check(a)
}

// check detects wrong timestamps and, over TCP, gaps in the sequence numbers.
func (s *seekingViewer) check(a packetInfo) {
	missing := int16(a.seq - s.next[a.track])
	s.next[a.track] = a.seq + 1
	if missing != 0 && s.transport == "tcp" {
		s.fail("track %d: number %d, want %d", a.track, a.seq, a.seq-uint16(missing))
	}
	s.lost += max(0, int(missing))
	if a.number < 0 {
		return
	}
	at := &s.current
	if int16(a.seq-at.seq[a.track]) < 0 {
		at = &s.previous
	}
	rate, is := 90000.0, float64(a.number)/splittertest.VideoFrameRate
	if a.track == 1 {
		// The first video frame's PTS is 40 ms after its DTS.
		rate, is = 48000, float64(a.number)/splittertest.AudioFrameRate-0.04
	}
	after := float64(int32(a.timestamp-at.timestamp[a.track])) / rate
	shown := at.from + after
	s.frames++
	// fast start: the channel's current GOP is sent at once
	if s.path == "/near" && a.track == 0 && after < 0.01 && is <= shown && is > shown-1.1 {
		return
	}
	if math.Abs(shown-is) > 0.001 {
		s.fail("track %d: the frame of %.4f s has the time %.4f s, %.3f s after PLAY", a.track, is, shown, after)
	}
}

func (s *seekingViewer) fail(format string, args ...any) {
	if s.firstErr == nil {
		s.firstErr = fmt.Errorf(format, args...)
	}
}
