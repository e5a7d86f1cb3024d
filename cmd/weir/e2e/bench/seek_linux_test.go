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
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
	"weir/splitter/film/filmtest"
)

var seekDuration = flag.Duration("seeks", 0, "TestSeeksInFilms: for `how long` viewers go from place to place; 0 skips it")

const (
	seekViewers     = 200
	assetDuration   = 3 * time.Minute
	channelInterval = 10 * time.Second // between two channels
)

// TestSeeksInFilms: 200 viewers go to one place of a film after another, on demand and near on demand, over TCP and UDP. Nobody is lost, and
// all that comes is shown at its time.
func TestManyViewersSeek(t *testing.T) {
	if *seekDuration <= 0 {
		t.Skip("only with -seeks")
	}
	edge := startVODEdge(t, filmtest.File(int(assetDuration.Seconds())), channelInterval)
	ctx, cancel := context.WithTimeout(t.Context(), *seekDuration)
	defer cancel()
	var playing sync.WaitGroup
	all := make([]*seekingViewer, seekViewers)
	for i := range all {
		s := &seekingViewer{path: []string{"/film", "/near"}[i%2], transport: []string{"tcp", "udp"}[i/2%2]}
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
			problems = append(problems, fmt.Sprintf("%s over %s, after %d places and %d pictures and sounds: %v", s.path, s.transport, s.seeks, s.frames, s.err))
		}
	}
	harness.ReportErrors(t, problems)
	edge.wantEachByteOnce(t)
	t.Logf("%d viewers went to %d places, and had %d pictures and sounds at their time; %d datagrams were lost; the edge takes %s", seekViewers, seeks, shown, lost, edge.memory(t))
}

// A wanderer is a viewer who goes from place to place, and checks what comes by what PLAY was answered.
type seekingViewer struct {
	path, transport     string
	err                 error
	seeks, frames, lost int

	mu                sync.Mutex
	isPending         bool         // PLAY is not answered yet
	held              []packetInfo // meanwhile
	current, previous playResponse // the last PLAY, and the one before
	next              [2]uint16    // sequence numbers, by track
	firstErr          error        // the first thing that was
}

// An answered PLAY says which packet comes first, and what its time stamp means.
type playResponse struct {
	from      float64 // s
	seq       [2]uint16
	timestamp [2]uint32
}

// An arrival is what matters of a packet.
type packetInfo struct {
	track     int
	seq       uint16
	timestamp uint32
	number    int // of the picture or sound that begins with it; -1: none does
}

func (s *seekingViewer) watch(ctx context.Context, url string) error {
	v, err := rtspclient.Open(ctx, rtspclient.Options{URL: url, Transport: s.transport, Timeout: proxytest.Timeout, OnPacket: s.packet})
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

// seek goes somewhere, but for the end of the film. Some players pause before that.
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

// began takes the answer to PLAY, and looks at what came before it was read.
func (s *seekingViewer) onPlayResponse(v *rtspclient.Client, to float64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var now playResponse
	header := v.PlayResponse().Header.Get("Range")
	if _, err := fmt.Sscanf(header, "npt=%g-", &now.from); err != nil {
		return fmt.Errorf("range %q: %w", header, err)
	}
	off, most := math.Abs(now.from-to), 1.0 // there is a key frame each second
	if s.path == "/near" {
		most += channelInterval.Seconds()
	}
	if off > most {
		return fmt.Errorf("who wants to go to %v s gets to %v s", to, now.from)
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

// packet is for the viewer.
func (s *seekingViewer) packet(track int, pkt []byte) {
	a := packetInfo{track, rtp.Seq(pkt), rtp.Timestamp(pkt), -1}
	if n, begins := filmtest.Number(rtp.Payload(pkt)); begins {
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

// check reports what is shown at the wrong time, and numbers that do not go on.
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
	rate, is := 90000.0, float64(a.number)/filmtest.Pictures
	if a.track == 1 {
		rate, is = 48000, float64(a.number)/filmtest.Sounds-0.04 // the first picture is shown later than it is decoded
	}
	after := float64(int32(a.timestamp-at.timestamp[a.track])) / rate
	shown := at.from + after
	s.frames++
	if s.path == "/near" && a.track == 0 && after < 0.01 && is <= shown && is > shown-1.1 { // the last key frame of a channel, and what followed
		return
	}
	if math.Abs(shown-is) > 0.001 {
		s.fail("track %d: what belongs to %.4f s is shown at %.4f s, %.3f s after PLAY", a.track, is, shown, after)
	}
}

func (s *seekingViewer) fail(format string, args ...any) {
	if s.firstErr == nil {
		s.firstErr = fmt.Errorf(format, args...)
	}
}
