package publish_test

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

const frameInterval = 40 * time.Millisecond

// A show numbers the frames of each track, through any number of connections. The test's goroutine sends them.
type show struct {
	*node
	path    string
	encoder *encoder
	camera  *proxytest.Camera
	sent    [2]uint32
	inGOP   int
}

func (s *show) connect() {
	cameras := make(chan *proxytest.Camera, 1)
	s.encoder = s.publishWith(s.path, proxytest.SDPVideoAudio,
		func(_ context.Context, c *proxytest.Camera) { cameras <- c })
	s.camera, s.inGOP = <-cameras, 0
}

// The tracks that show.send can be given.
const video, audio = 0, 1

// send sends one frame interval of the given tracks. The clocks of the others go on.
func (s *show) send(tracks ...int) {
	s.camera.TS[video] += 3600
	s.camera.TS[audio] += 1920
	for _, track := range tracks {
		nal := byte(0x41)
		if track == video {
			if s.inGOP%50 == 0 {
				nal = 0x65
			}
			s.inGOP++
		}
		s.sent[track]++
		s.camera.Send(track, time.Now(), true, binary.BigEndian.AppendUint32([]byte{nal, 'p'}, s.sent[track])...)
	}
}

// play sends the given tracks in real time.
func (s *show) play(d time.Duration, tracks ...int) {
	for range d / frameInterval {
		<-time.After(frameInterval)
		s.send(tracks...)
	}
}

// A recorder is a viewer that notes the numbers of a show's frames.
type recorder struct {
	livetest.IdleViewer
	feed *live.Feed

	mu     sync.Mutex
	reader flow.Reader
	got    [2][]uint32
}

func (s *show) record() *recorder {
	f, err := s.Feeds.Open(s.t.Context(), live.StreamKey{Path: s.path})
	proxytest.Must(s.t, err)
	r := &recorder{feed: f, reader: f.Flow.NewReader()}
	proxytest.Must(s.t, f.Subscribe(r))
	s.t.Cleanup(f.Flow.Join(r))
	return r
}

func (r *recorder) Flush(flow.DatagramBatch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range livetest.ReadAll(&r.reader, 0, 2) {
		if payload := rtp.Payload(p.Bytes); payload[1] == 'p' {
			r.got[p.Channel/2] = append(r.got[p.Channel/2], binary.BigEndian.Uint32(payload[2:]))
		}
	}
	return false
}

func (r *recorder) frames(track int) []uint32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.got[track])
}

// disturb interrupts the show in one of the ways that a lone encoder does.
func (s *show) disturb(random *rand.Rand) {
	d := time.Duration(random.Int64N(int64(25 * time.Second)))
	switch random.IntN(6) {
	case 0: // a static screen, for longer than any timeout
		s.play(2*d, audio)
	case 1: // a phone call
		s.play(d, video)
	case 2: // a static screen without audio
		s.play(d)
	case 3: // the uplink stalls, and then delivers its backlog
		wait(d)
		for range d / frameInterval {
			s.send(video, audio)
		}
	case 4: // the encoder reconnects
		s.encoder.kill()
		wait(d)
		s.connect()
	case 5: // and leaves the old connection open
		wait(max(d, 10*time.Second)) // the pauses before may have passed for a low frame rate
		s.connect()
	}
}

func TestEveryFrameArrivesExactlyOnce(t *testing.T) {
	for seed := range uint64(10) {
		withNode(t, func(t *testing.T, n *node) {
			s, random := &show{node: n, path: "/live/a"}, rand.New(rand.NewPCG(seed, 0))
			s.connect()
			s.send(video, audio)
			r := s.record()
			for range 12 {
				s.play(frameInterval+time.Duration(random.Int64N(int64(3*time.Second))), video, audio)
				s.disturb(random)
			}
			s.play(time.Second, video, audio)
			wait(time.Second)
			for track, sent := range s.sent {
				got := r.frames(track)
				for i, number := range got {
					if number != uint32(i)+1 {
						t.Fatalf("seed %d, track %d: frame %d follows frame %d", seed, track, number, i)
					}
				}
				if len(got) != int(sent) {
					t.Errorf("seed %d, track %d: %d of %d frames have arrived", seed, track, len(got), sent)
				}
			}
		})
	}
}

func TestFallbackGivesWayAtANewGOP(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		s := &show{node: n, path: "/loop/a"}
		s.connect()
		s.send(video, audio)
		r := s.record()
		s.play(19*frameInterval, video, audio)
		s.play(3*time.Second, audio)
		s.play(40*frameInterval, video, audio)
		wait(afterKill)
		if got := r.frames(video); len(got) != 30 || got[19] != 20 || got[20] != 51 {
			t.Errorf("got the frames %v, want 1 to 20 and 51 to 60", got)
		}
	})
}

func TestSilenceShowsInTheStatus(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		s := &show{node: n, path: "/live/a"}
		s.connect()
		s.send(video, audio)
		r := s.record()
		f := func(want stream.State, d time.Duration, tracks ...int) {
			t.Helper()
			s.play(d, tracks...)
			if got := r.feed.Progress.Status().State; got != want {
				t.Errorf("the stream is %s, want %s", got, want)
			}
		}
		f(stream.Live, 20*time.Second, audio)
		f(stream.Failed, 13*time.Second)
		f(stream.Live, 2*frameInterval, video, audio)
	})
}

func TestTrackThatStartsLateIsInSync(t *testing.T) {
	const lag = 45 // frames
	withNode(t, func(t *testing.T, n *node) {
		s := &show{node: n, path: "/live/a"}
		s.connect()
		for track := range s.sent {
			s.encoder.sink.Report(track, rtp.NTP(time.Now()), s.camera.TS[track])
		}
		s.send(video)
		r := s.record()
		s.play((lag-1)*frameInterval, video)
		s.camera.TS[audio] -= lag * 1920
		s.play(3*frameInterval, video, audio)
		wait(afterKill)

		reader := r.feed.Flow.NewReader()
		if len(livetest.ReadAll(&reader, 2*audio+1)) == 0 {
			t.Error("RTSP viewers have no sender report for the audio")
		}
		reader = r.feed.Flow.NewReader()
		var began [2]time.Time
		for pkt, track := reader.Packet(); pkt != nil; pkt, track = reader.Packet() {
			if began[track].IsZero() {
				began[track] = reader.Date(rtp.Timestamp(pkt), track)
			}
		}
		if skew := began[audio].Sub(began[video]); skew.Abs() > 5*time.Millisecond {
			t.Errorf("the first frames of the tracks are %v apart", skew)
		}
	})
}

func TestHistoryIsKeptOnce(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		n.publish("/live/a", 'p')
		wait(10*time.Second + frameInterval/2) // just after a keyframe
		for _, f := range n.Feeds.All() {
			r := f.Flow.NewHistoryReader()
			if frames := len(livetest.ReadAll(&r, 0)); (frames == 1) != f.IsInput() {
				t.Errorf("%s keeps %d frames", f.ID(), frames)
			}
		}
		if tracks := n.Publishers(false)[0].Tracks; tracks[video].FrameRate != 25 {
			t.Errorf("the publisher has the tracks %+v", tracks)
		}
	})
}

func TestStandbyIsReadWithoutDelay(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		primary, backup := n.publish("/live/a", 'p'), n.publish("/live/a?backup=1", 'b')
		isIdle := func(e *encoder) bool { return e.sink.(flow.IdleReceiver).IsIdle() }
		wait(3 * time.Second)
		if !isIdle(primary) || isIdle(backup) {
			t.Errorf("the unwatched primary is idle: %t, and its standby: %t", isIdle(primary), isIdle(backup))
		}
		primary.kill()
		wait(time.Second)
		if !isIdle(backup) {
			t.Error("the unwatched backup is not idle after it has taken over")
		}
	})
}
