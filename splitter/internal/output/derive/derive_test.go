package derive

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/ffmpeg"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// A fakeFFmpeg writes AAC frames that contain the original frame in which they start.
type fakeFFmpeg struct {
	starts, running atomic.Int32
	crashes, hangs  atomic.Bool
	frameTime       time.Duration // how long each frame takes
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func (p *fakeFFmpeg) run(ctx context.Context, j ffmpeg.Job) (err error) {
	p.starts.Add(1)
	p.running.Add(1)
	defer p.running.Add(-1)
	adts, _ := codec.ADTSOf([]byte{0x11, 0x90})
	samples := int64(-1024)
	j.Input(ctx, writerFunc(func(b []byte) (int, error) {
		if p.crashes.Load() {
			err = errors.New("exit status 1")
			return 0, err
		}
		for _, cluster := range bytes.Split(b, []byte(idCluster))[1:] {
			end := time.Duration(binary.BigEndian.Uint64(cluster[9:]))*time.Microsecond + 20*time.Millisecond
			for ; media.Time(samples, 48000) < end && !p.hangs.Load(); samples += 1024 {
				if p.frameTime > 0 && !proxy.Sleep(ctx, p.frameTime) {
					return 0, ctx.Err()
				}
				j.Output.Write(adts.AppendFrame(nil, cluster[26:]))
			}
		}
		return len(b), nil
	}))
	if err = errors.Join(err, context.Cause(ctx)); err != nil {
		return fmt.Errorf("%w: a message of ffmpeg", err)
	}
	return nil
}

// A station is a feed with video, and Opus frames that have their number as content.
type station struct {
	*live.Feed
	feeds  *live.Registry
	camera *proxytest.Camera
	track  media.Track
	times  []time.Duration // the PTS of the video that was sent with each audio frame
}

func newStation(t testing.TB, pool *ffmpeg.Pool) *station {
	s := &station{feeds: livetest.NewRegistry(t, live.RegistryConfig{Converters: pool}, livetest.NoBatch)}
	s.Feed, s.camera = livetest.CameraFeed(t, s.feeds, time.Now())
	s.track = media.Derive(&media.Tracks(s.SDP.Media)[1], media.AAC)
	return s
}

func (s *station) open(t testing.TB, mode Mode) *Reader {
	r := Open(s.Feed, s.Flow, &s.track, mode)
	t.Cleanup(r.Close)
	return r
}

func play(d time.Duration, all ...*station) {
	for range d / (20 * time.Millisecond) {
		for _, s := range all {
			n := len(s.times)
			if n%2 == 0 {
				s.camera.SendFrame(n%50 == 0, 1, time.Now())
			}
			pts, _ := s.Flow.LiveEdge()
			s.times = append(s.times, pts+time.Duration(n%2)*20*time.Millisecond)
			s.camera.TS[1] += 960
			s.camera.Send(1, time.Now(), true, 0xf8, byte(n>>8), byte(n))
		}
		<-time.After(20 * time.Millisecond)
	}
	synctest.Wait()
}

func (s *station) failOver(outage time.Duration) {
	s.Flow.SourceLost()
	<-time.After(outage)
	s.camera.Renumber()
	s.Flow.Begin(s.SDP, time.Now())
}

// wantSync reads the new frames, which must last about d and be in sync with the video.
func (s *station) wantSync(t *testing.T, r *Reader, d time.Duration) {
	t.Helper()
	for f := range r.Frames(math.MaxInt64) {
		if off := f.PTS - s.times[binary.BigEndian.Uint16(f.Data[1:])]; off.Abs() > 45*time.Millisecond {
			t.Fatalf("a frame is %v off", off)
		}
		d -= f.Duration
	}
	if d.Abs() > 150*time.Millisecond {
		t.Fatalf("%v of audio are missing", d)
	}
}

func lastPromise(r *Reader) (p *media.Promise) {
	r.Update()
	for f := range r.Frames(math.MaxInt64) {
		p = f.Promise
	}
	return p
}

func withFake(t *testing.T, test func(*testing.T, *station, *fakeFFmpeg)) {
	synctest.Test(t, func(t *testing.T) {
		var p fakeFFmpeg
		test(t, newStation(t, ffmpeg.NewPool(p.run, 1, nil)), &p)
	})
}

func TestOneProcessKeepsSyncThroughFailovers(t *testing.T) {
	withFake(t, func(t *testing.T, s *station, p *fakeFFmpeg) {
		a, b := s.open(t, Converted), s.open(t, Converted)
		for i := range 11 {
			play(time.Second, s)
			s.wantSync(t, a, time.Second)
			s.wantSync(t, b, time.Second)
			s.failOver(time.Duration(i) * 613 * time.Millisecond)
		}
		if n := p.starts.Load(); n != 1 {
			t.Errorf("%d processes", n)
		}
	})
}

func TestPromisesAreConvertedOnDemand(t *testing.T) {
	withFake(t, func(t *testing.T, s *station, p *fakeFFmpeg) {
		r := s.open(t, Promised)
		play(time.Second, s)
		expired := lastPromise(r)
		play(maxBacklog/2, s)
		recent := lastPromise(r)
		play(maxBacklog/2+time.Second, s)
		r.Update()
		if p.starts.Load() != 0 {
			t.Fatal("a process runs without a listener")
		}
		proxytest.Must(t, recent.Promiser.Await(t.Context(), recent))
		proxytest.Must(t, expired.Promiser.Await(t.Context(), expired))
		if recent.Data() == nil || expired.Data() != nil {
			t.Errorf("within the backlog %x, before it %x", recent.Data(), expired.Data())
		}
		<-time.After(requestTTL + time.Second)
		if p.running.Load() != 0 {
			t.Error("the process has outlived its listeners")
		}
	})
}

func TestFailuresAreExplainedAndRetried(t *testing.T) {
	f := func(want error, fault func(s *station, p *fakeFFmpeg) (repair func())) {
		withFake(t, func(t *testing.T, s *station, p *fakeFFmpeg) {
			repair := fault(s, p)
			listener, segments := s.open(t, Converted), s.open(t, Promised)
			play(hangTimeout+time.Second, s)
			promise, asked := lastPromise(segments), time.Now()
			if err := promise.Promiser.Await(t.Context(), promise); !errors.Is(err, want) || time.Since(asked) > 0 {
				t.Errorf("%v after %v, want %v at once", err, time.Since(asked), want)
			}
			alerts := Alerts(s.feeds)()
			if len(alerts) != 1 || !errors.Is(Err(s.Feed, &s.track), want) {
				t.Fatalf("alerts %v, want %v", alerts, want)
			}
			cause := alerts[0].Error
			isExplained := strings.Contains(cause, "encoder aac") && strings.Contains(cause, "a message of ffmpeg")
			if isExplained != errors.Is(want, ffmpeg.ErrFailed) {
				t.Errorf("the alert for %q has the error %q", want, cause)
			}
			s.wantSync(t, listener, 0)
			repair()
			play(4*time.Second, s)
			if len(listener.available()) == 0 || Err(s.Feed, &s.track) != nil || Alerts(s.feeds)() != nil {
				t.Errorf("no recovery from %v", want)
			}
		})
	}
	set := func(b *atomic.Bool) func() {
		b.Store(true)
		return func() { b.Store(false) }
	}
	f(ffmpeg.ErrFailed, func(_ *station, p *fakeFFmpeg) func() { return set(&p.crashes) })
	f(ffmpeg.ErrFailed, func(_ *station, p *fakeFFmpeg) func() { return set(&p.hangs) })
	f(ffmpeg.ErrLimit, func(s *station, _ *fakeFFmpeg) func() {
		_, release, _ := s.Converters().Reserve(context.Background())
		return release
	})
}

func TestFailedTrackIsOfferedOnlyAfterATrial(t *testing.T) {
	withFake(t, func(t *testing.T, s *station, p *fakeFFmpeg) {
		p.crashes.Store(true)
		r := s.open(t, Promised)
		play(time.Second, s)
		r.conversion.Await(t.Context(), lastPromise(r))
		<-time.After(2 * ffmpeg.FailureTTL)
		p.crashes.Store(false)
		before := Err(s.Feed, &s.track)
		synctest.Wait()
		if after := Err(s.Feed, &s.track); before == nil || after != nil {
			t.Errorf("before the trial %v, after it %v", before, after)
		}
	})
}

func TestOnlyASlowConversionSkipsAudio(t *testing.T) {
	f := func(frameTime time.Duration, skips bool) {
		withFake(t, func(t *testing.T, s *station, p *fakeFFmpeg) {
			p.frameTime = frameTime
			segments := s.open(t, Promised)
			t.Cleanup(s.Flow.Join(segments.conversion))
			play(10*time.Second, s)
			promise := lastPromise(segments)
			s.open(t, Converted)
			play(7*time.Second, s)
			asked := time.Now()
			proxytest.Must(t, promise.Promiser.Await(t.Context(), promise))
			if waited := time.Since(asked); waited > 0 || (promise.Data() == nil) != skips {
				t.Errorf("%v per frame: got %x after %v", frameTime, promise.Data(), waited)
			}
			if alerts := Alerts(s.feeds)(); (alerts != nil) != skips {
				t.Errorf("%v per frame: alerts %v", frameTime, alerts)
			}
		})
	}
	f(12*time.Millisecond, false)
	f(60*time.Millisecond, true)
}

type pipeResponse struct {
	*httptest.ResponseRecorder
	w io.Writer
}

func (p pipeResponse) Write(b []byte) (int, error) { return p.w.Write(b) }

func TestAnotherEdgeFollowsItsOwnTimeline(t *testing.T) {
	withFake(t, func(t *testing.T, owner *station, _ *fakeFFmpeg) {
		other := newStation(t, nil)
		other.camera.Renumber()
		play(time.Second, owner, other)
		r := other.open(t, Promised)
		t.Cleanup(other.Flow.Join(r.conversion))
		body, w := io.Pipe()
		defer body.Close()
		proxytest.Go(t, func(ctx context.Context) {
			req := httptest.NewRequestWithContext(ctx, "GET", "/", nil)
			ServePeer(pipeResponse{httptest.NewRecorder(), w}, req, owner.Feed, PeerPrefix+"audio_"+string(media.AAC))
		})
		proxytest.Go(t, func(ctx context.Context) { r.conversion.receive(ctx, body) })
		synctest.Wait() // the owner's history starts at its last keyframe, and the next frame is one
		listener := *r
		listener.mode = Converted
		play(time.Second, owner, other)
		other.wantSync(t, &listener, 2*time.Second)
		other.failOver(700 * time.Millisecond) // a gap that the owner's timeline lacks
		play(time.Second, owner, other)
		other.wantSync(t, &listener, time.Second)
	})
}

func TestProcessEndsSoonAfterItsLastReader(t *testing.T) {
	withFake(t, func(t *testing.T, s *station, p *fakeFFmpeg) {
		r := Open(s.Feed, s.Flow, &s.track, Promised)
		play(time.Second, s)
		promise := lastPromise(r)
		proxytest.Must(t, promise.Promiser.Await(t.Context(), promise))
		r.Close()
		proxytest.Must(t, promise.Promiser.Await(t.Context(), promise))
		play(listenerTTL+time.Second, s)
		if p.running.Load() != 0 {
			t.Error("the process is still running")
		}
	})
}

func TestStartMayTakeLongerAmongManyProcesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p fakeFFmpeg
		others := 3 * runtime.GOMAXPROCS(0)
		s := newStation(t, ffmpeg.NewPool(p.run, others+1, nil))
		for range others {
			s.Converters().Reserve(t.Context())
		}
		p.hangs.Store(true)
		s.open(t, Converted)
		play(hangTimeout+2*time.Second, s)
		proxytest.Must(t, Err(s.Feed, &s.track))
		play(2*time.Second, s)
		if err := Err(s.Feed, &s.track); !errors.Is(err, ffmpeg.ErrFailed) {
			t.Errorf("a hang is reported as %v", err)
		}
	})
}

func TestLadderSharesItsProcessWithItsMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p fakeFFmpeg
		pool := ffmpeg.NewPool(p.run, 2, nil)
		member, ladder := newStation(t, pool), newStation(t, pool)
		defer Supply(member.Feed, ladder.Feed)()
		segments := member.open(t, Promised)
		request := func(when string, processes int32, playing ...*station) {
			t.Helper()
			play(2*time.Second, playing...)
			segments.Update()
			for f := range segments.Frames(math.MaxInt64) {
				proxytest.Must(t, f.Promise.Promiser.Await(t.Context(), f.Promise))
				if f.Promise.Data() == nil {
					t.Fatalf("%s: the frame at %v is silent", when, f.PTS)
				}
			}
			if n := p.running.Load(); n != processes {
				t.Errorf("%s: %d processes", when, n)
			}
		}
		request("HLS alone", 1, member, ladder)
		listener := ladder.open(t, Converted)
		request("with FLV", 1, member, ladder)
		ladder.wantSync(t, listener, 4*time.Second)
		play(time.Second, member)
		ladder.failOver(0)
		ladder.times = slices.Clone(member.times)
		request("after a gap in the ladder's feed", 1, member, ladder)
		ladder.wantSync(t, listener, 2*time.Second)
		request("the ladder's feed has stopped", 2, member)
	})
}

func FuzzReceive(f *testing.F) {
	seed, _ := binary.Append(nil, binary.BigEndian, peerFrame{Index: 5, Size: 1})
	f.Add(append(seed, 1))
	f.Fuzz(func(t *testing.T, b []byte) {
		withFake(t, func(t *testing.T, s *station, _ *fakeFFmpeg) {
			play(200*time.Millisecond, s)
			s.open(t, Promised).conversion.receive(t.Context(), bytes.NewReader(b))
		})
	})
}

func TestStrayFormatsStartNoProcess(t *testing.T) {
	for formats, want := range map[string]string{"aaxa": "aa", "xyya": "a", "bb": "", "xbbba": "bbb"} {
		var frames []originalFrame
		for _, id := range formats {
			frames = append(frames, originalFrame{format: inputFormat{codecID: string(id)}})
		}
		got := ""
		for _, f := range nextRun(frames, inputFormat{codecID: "a"}) {
			got += f.format.codecID
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", formats, got, want)
		}
	}
}
