package playout

import (
	"bytes"
	"context"
	"maps"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/splitter/internal/vod/asset"
	"weir/splitter/internal/vod/vodtest"
)

// open makes a reel of a film that lasts for so many seconds, and says how often each segment was packed.
func open(t *testing.T, seconds int) (r *Program, packed map[int]int) {
	t.Helper()
	file := vodtest.MemoryFile(vodtest.FragmentedMP4(seconds))
	f, err := asset.Open(t.Context(), file)
	proxytest.Must(t, err)
	packed = map[int]int{}
	r, err = New(f, "a film", func(ctx context.Context, n int) (*Segment, error) {
		packed[n]++
		return r.Packetize(ctx, file, n)
	})
	proxytest.Must(t, err)
	return r, packed
}

// A came is the first packet of a picture or sound.
type came struct {
	number int
	at     time.Duration // since the start
	ts     uint32
}

// A recorder takes what comes.
type recorder struct {
	start time.Time
	began [2][]came // by track
	most  int       // packets between two flushes
	n     int
}

func (r *recorder) Packet(track int, pkt []byte) {
	if n, begins := vodtest.FrameNumber(rtp.Payload(pkt)); begins {
		r.began[track] = append(r.began[track], came{n, time.Since(r.start), rtp.Timestamp(pkt)})
	}
	r.n++
	r.most = max(r.most, r.n)
}

func (r *recorder) Flush(context.Context) error {
	r.n = 0
	return nil
}

// Each picture and each sound comes once, with its time, and not before it is shown.
func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, packed := open(t, 20)
		if r.Lasts != 20*time.Second {
			t.Fatalf("it lasts for %v", r.Lasts)
		}
		const place = 5500 * time.Millisecond
		spot, shown, err := r.Seek(t.Context(), place)
		if err != nil || shown != 5*time.Second {
			t.Fatalf("a player who wants %v begins at %v (%v), want the key frame before", place, shown, err)
		}
		got := recorder{start: time.Now()}
		_, err = r.Run(t.Context(), spot, r.StartTime(time.Now(), shown), &got)
		if took := time.Since(got.start); err != nil || took != 20*time.Second-shown {
			t.Errorf("it ends after %v (%v)", took, err)
		}
		for track, rate := range []int{vodtest.VideoFrameRate, vodtest.AudioFrameRate} {
			if n := len(got.began[track]); n < 15*rate-2 {
				t.Errorf("track %d: %d have come, want %d", track, n, 15*rate)
			}
			for i, c := range got.began[track] {
				n := 5*rate + i
				at, ticks, late := time.Duration(n)*time.Second/time.Duration(rate), int64(48000), hold
				if track == 0 {
					at, ticks, late = at+r.first(), 90000, 0
				} else {
					n += 2 // the key frame is shown 40 ms after it is decoded
					at += 40 * time.Millisecond
				}
				due := at - r.first() - shown
				if c.number != n || c.ts != uint32(int64(at)*ticks/int64(time.Second)) || c.at < due || c.at > due+late {
					t.Fatalf("track %d: %+v, want number %d, due after %v, of %v", track, c, n, due, at)
				}
			}
		}
		if got.most > MaxBurst {
			t.Errorf("%d packets come at once", got.most)
		}
		if want := map[int]int{1: 2, 2: 1, 3: 1, 4: 1}; !maps.Equal(packed, want) { // Seek wanted one, too: the test keeps none
			t.Errorf("segments were packed %v times, want %v", packed, want)
		}
	})
}

// Where segments have no key frame, players begin with the last one before, or else where they want to be.
func TestSeekWithFewKeyFrames(t *testing.T) {
	r, _ := open(t, 40)
	all, keyed := r.pieces, map[int]bool{0: true, 3: true}
	r.pieces = func(ctx context.Context, n int) (*Segment, error) {
		p, err := all(ctx, n)
		if err == nil && !keyed[n] {
			p.begins = nil
		}
		return p, err
	}
	for to, want := range map[time.Duration]time.Duration{9 * time.Second: 3 * time.Second, 17 * time.Second: 15 * time.Second, 39 * time.Second: 36 * time.Second} {
		if _, at, err := r.Seek(t.Context(), to); err != nil || at != want {
			t.Errorf("who wants %v begins at %v (%v), want %v", to, at, err, want)
		}
	}
}

// A viewer who has paused gets the very next packet.
func TestRunGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := open(t, 12)
		got := recorder{start: time.Now()}
		spot, began := Position{}, r.StartTime(time.Now(), 0)
		for spot.segment < len(r.film.Segments)-1 || time.Since(began) < 12*time.Second {
			ctx, cancel := context.WithTimeout(t.Context(), 1234*time.Millisecond)
			next, err := r.Run(ctx, spot, began, &got)
			cancel()
			place := r.Offset(began, time.Now())
			if spot = next; err == nil {
				break
			}
			time.Sleep(time.Hour)
			began = r.StartTime(time.Now(), place)
		}
		for track, rate := range []int{vodtest.VideoFrameRate, vodtest.AudioFrameRate} {
			for i, c := range got.began[track] {
				if c.number != i {
					t.Fatalf("track %d: %d comes after %d", track, c.number, i-1)
				}
			}
			if n := len(got.began[track]); n != 12*rate {
				t.Errorf("track %d: %d have come, want %d", track, n, 12*rate)
			}
		}
	})
}

// Who plays a segment holds what is yet to come of it. What they have had may go.
func TestRunHoldsTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := open(t, 12)
		all, first := r.pieces, weak.Pointer[part]{}
		r.pieces = func(ctx context.Context, n int) (*Segment, error) {
			p, err := all(ctx, n)
			if n == 0 {
				first = weak.Make(p.first)
			}
			return p, err
		}
		go r.Run(t.Context(), Position{}, r.StartTime(time.Now(), 0), &recorder{start: time.Now()}) //nolint:errcheck // it is told to end
		looks := func() bool {
			synctest.Wait()
			runtime.GC()
			return first.Value() != nil
		}
		if time.Sleep(time.Second); !looks() {
			t.Error("what is yet to come has gone")
		}
		if time.Sleep(2900 * time.Millisecond); looks() {
			t.Error("what has been played is held")
		}
	})
}

// The next segment is asked for no sooner than it has to be, and soon enough where each takes long to come.
func TestRunReadsAhead(t *testing.T) {
	for takes, most := range map[time.Duration]time.Duration{50 * time.Millisecond: 1500 * time.Millisecond, 3 * time.Second: 4 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := open(t, 20)
			all, asked := r.pieces, map[int]time.Time{}
			r.pieces = func(ctx context.Context, n int) (*Segment, error) {
				asked[n] = time.Now()
				if n > 0 { // where the player begins is there already
					time.Sleep(takes)
				}
				return all(ctx, n)
			}
			if _, _, err := r.Seek(t.Context(), 5*time.Second); err != nil {
				t.Fatal(err)
			}
			got := recorder{start: time.Now()}
			_, err := r.Run(t.Context(), Position{}, r.StartTime(time.Now(), 0), &got)
			proxytest.Must(t, err)
			for n, s := range r.film.Segments[1:] {
				if ahead := s.Begins - asked[n+1].Sub(got.start); ahead < takes || ahead > most+hold {
					t.Errorf("segment %d takes %v to come, and is asked for %v ahead", n+1, takes, ahead)
				}
			}
			for _, c := range got.began[0] {
				if late := c.at - time.Duration(c.number)*time.Second/vodtest.VideoFrameRate; late > hold {
					t.Fatalf("segments take %v to come, and picture %d comes %v late", takes, c.number, late)
				}
			}
		})
	}
}

// Players are told how long the film is, and what they need to decode it.
func TestDescription(t *testing.T) {
	r, _ := open(t, 8)
	text := string(r.Description())
	for _, want := range []string{"s=a film\r\n", "a=range:npt=0-8.000\r\n", "H264/90000", "profile-level-id=42C01E;sprop-parameter-sets=Z0LAHtkBgA==,aM48gA==", "opus/48000/2", "a=control:trackID=1"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
	if r.Session.IsVOD() {
		t.Error("channels of the film would be taken for stored")
	}
}

// Time stamps belong to moments, whoever asks.
func TestStamp(t *testing.T) {
	now := time.Unix(1_800_000_000, 123456789)
	for _, rate := range []int{90000, 48000, 44100, 8000} {
		for _, off := range []time.Duration{0, -10 * time.Second, time.Hour} {
			if got := TimeOfTimestamp(TimestampAt(now.Add(off), rate), rate, now).Sub(now.Add(off)); got.Abs() > time.Second/time.Duration(rate) {
				t.Errorf("%d Hz: a moment %v later is off by %v", rate, off, got)
			}
		}
	}
}

// A panic on the goroutine that reads ahead ends that playback with an error.
func TestPanicInLoaderEndsRun(t *testing.T) {
	w := proxytest.WatchPanics(t, proxy.ScopeVOD)
	r, _ := open(t, 4)
	r.Log, r.pieces = w.Log, func(context.Context, int) (*Segment, error) { panic("injected") }
	if _, err := r.Run(t.Context(), Position{}, time.Now(), &recorder{}); err == nil {
		t.Error("Run returned no error")
	}
	w.Expect("TestPanicInLoaderEndsRun")
}

// A corrupt timestamp in the middle of a file delays playback by maxOverhang at most.
func TestCorruptTimestampDoesNotStallRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := vodtest.MemoryFile(vodtest.FragmentedMP4(12))
		audio := bytes.SplitAfter(file, []byte("tfdt"))[10] // of the fifth fragment, which starts a segment
		audio[7] ^= 1                                       // adds 2^32 ticks, which is a day
		a, err := asset.Open(t.Context(), file)
		proxytest.Must(t, err)
		var r *Program
		r, err = New(a, "", func(ctx context.Context, n int) (*Segment, error) { return r.Packetize(ctx, file, n) })
		proxytest.Must(t, err)
		start := time.Now()
		_, err = r.Run(t.Context(), Position{}, r.StartTime(start, 0), &recorder{})
		if took := time.Since(start); err != nil || took < maxOverhang || took > maxOverhang+r.Lasts {
			t.Errorf("Run took %v: %v", took, err)
		}
	})
}
