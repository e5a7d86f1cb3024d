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
	"weir/proxy/viewer"
	"weir/splitter/film/filmtest"
)

var seekFor = flag.Duration("seeks", 0, "TestSeeksInFilms: for `how long` viewers go from place to place; 0 skips it")

const (
	wanderers = 200
	seekFilm  = 3 * time.Minute
	seekNear  = 10 * time.Second // between two channels
)

// TestSeeksInFilms: 200 viewers go to one place of a film after another, on demand and near on demand, over TCP and UDP. Nobody is lost, and
// all that comes is shown at its time.
func TestSeeksInFilms(t *testing.T) {
	if *seekFor <= 0 {
		t.Skip("only with -seeks")
	}
	edge := startCinema(t, filmtest.File(int(seekFilm.Seconds())), seekNear)
	ctx, cancel := context.WithTimeout(t.Context(), *seekFor)
	defer cancel()
	var playing sync.WaitGroup
	all := make([]*wanderer, wanderers)
	for i := range all {
		s := &wanderer{path: []string{"/film", "/near"}[i%2], transport: []string{"tcp", "udp"}[i/2%2]}
		all[i] = s
		playing.Go(func() {
			err := s.watch(ctx, "rtsp://"+edge.addr+s.path)
			s.err = errors.Join(err, s.wrong)
		})
	}
	playing.Wait()
	seeks, shown, lost := 0, 0, 0
	var complaints []string
	for _, s := range all {
		seeks, shown, lost = seeks+s.seeks, shown+s.shown, lost+s.lost
		if s.err != nil || s.shown == 0 {
			complaints = append(complaints, fmt.Sprintf("%s over %s, after %d places and %d pictures and sounds: %v", s.path, s.transport, s.seeks, s.shown, s.err))
		}
	}
	harness.Few(t, complaints)
	edge.sentOnce(t)
	t.Logf("%d viewers went to %d places, and had %d pictures and sounds at their time; %d datagrams were lost; the edge takes %s", wanderers, seeks, shown, lost, edge.memory(t))
}

// A wanderer is a viewer who goes from place to place, and checks what comes by what PLAY was answered.
type wanderer struct {
	path, transport    string
	err                error
	seeks, shown, lost int

	mu      sync.Mutex
	asks    bool      // PLAY is not answered yet
	held    []arrival // meanwhile
	is, was answered  // the last PLAY, and the one before
	next    [2]uint16 // sequence numbers, by track
	wrong   error     // the first thing that was
}

// An answered PLAY says which packet comes first, and what its time stamp means.
type answered struct {
	from  float64 // s
	seq   [2]uint16
	stamp [2]uint32
}

// An arrival is what matters of a packet.
type arrival struct {
	track  int
	seq    uint16
	stamp  uint32
	number int // of the picture or sound that begins with it; -1: none does
}

func (s *wanderer) watch(ctx context.Context, url string) error {
	v, err := viewer.Open(ctx, viewer.Options{URL: url, Transport: s.transport, Timeout: proxytest.Timeout, OnPacket: s.packet})
	if err != nil {
		return err
	}
	if err := s.began(v, 0); err != nil {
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
func (s *wanderer) seek(ctx context.Context, v *viewer.Viewer) error {
	to := float64(rand.IntN(int((seekFilm - 30*time.Second).Milliseconds()))) / 1000
	if rand.IntN(2) == 0 {
		if err := v.Pause(ctx); err != nil {
			return err
		}
	}
	s.mu.Lock()
	s.asks = true
	s.mu.Unlock()
	if err := v.Play(ctx, fmt.Sprintf("npt=%.3f-", to)); err != nil {
		return err
	}
	return s.began(v, to)
}

// began takes the answer to PLAY, and looks at what came before it was read.
func (s *wanderer) began(v *viewer.Viewer, to float64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var now answered
	said := v.PlayResponse().Header.Get("Range")
	if _, err := fmt.Sscanf(said, "npt=%g-", &now.from); err != nil {
		return fmt.Errorf("range %q: %w", said, err)
	}
	off, most := math.Abs(now.from-to), 1.0 // there is a key frame each second
	if s.path == "/near" {
		most += seekNear.Seconds()
	}
	if off > most {
		return fmt.Errorf("who wants to go to %v s gets to %v s", to, now.from)
	}
	for i, t := range v.Tracks() {
		if t.Seq == nil || t.RTPTime == nil {
			return fmt.Errorf("RTP-Info: %q", v.PlayResponse().Header.Get("RTP-Info"))
		}
		now.seq[i], now.stamp[i] = *t.Seq, *t.RTPTime
		if s.seeks == 0 {
			s.next[i] = *t.Seq
		}
	}
	s.seeks++
	s.was, s.is, s.asks = s.is, now, false
	for _, a := range s.held {
		s.check(a)
	}
	s.held = s.held[:0]
	return nil
}

// packet is for the viewer.
func (s *wanderer) packet(track int, pkt []byte) {
	a := arrival{track, rtp.Seq(pkt), rtp.Timestamp(pkt), -1}
	if n, begins := filmtest.Number(rtp.Payload(pkt)); begins {
		a.number = n
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asks {
		s.held = append(s.held, a)
		return
	}
	s.check(a)
}

// check reports what is shown at the wrong time, and numbers that do not go on.
func (s *wanderer) check(a arrival) {
	missing := int16(a.seq - s.next[a.track])
	s.next[a.track] = a.seq + 1
	if missing != 0 && s.transport == "tcp" {
		s.complain("track %d: number %d, want %d", a.track, a.seq, a.seq-uint16(missing))
	}
	s.lost += max(0, int(missing))
	if a.number < 0 {
		return
	}
	at := &s.is
	if int16(a.seq-at.seq[a.track]) < 0 {
		at = &s.was
	}
	rate, is := 90000.0, float64(a.number)/filmtest.Pictures
	if a.track == 1 {
		rate, is = 48000, float64(a.number)/filmtest.Sounds-0.04 // the first picture is shown later than it is decoded
	}
	after := float64(int32(a.stamp-at.stamp[a.track])) / rate
	shown := at.from + after
	s.shown++
	if s.path == "/near" && a.track == 0 && after < 0.01 && is <= shown && is > shown-1.1 { // the last key frame of a channel, and what followed
		return
	}
	if math.Abs(shown-is) > 0.001 {
		s.complain("track %d: what belongs to %.4f s is shown at %.4f s, %.3f s after PLAY", a.track, is, shown, after)
	}
}

func (s *wanderer) complain(format string, args ...any) {
	if s.wrong == nil {
		s.wrong = fmt.Errorf(format, args...)
	}
}
