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
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/asset"
	"weir/splitter/splittertest"
)

// openProgram returns a program of the given length, and a map that counts how often each segment is packetized.
func openProgram(t *testing.T, seconds int) (r *RTPAsset, packetizedSize map[int]int) {
	t.Helper()
	file := splittertest.MemoryFile(splittertest.FragmentedMP4(seconds))
	f, err := asset.Open(t.Context(), file)
	proxytest.Must(t, err)
	packetizedSize = map[int]int{}
	r, err = New(f, "a film", func(ctx context.Context, n int) (*Segment, error) {
		packetizedSize[n]++
		return r.Packetize(ctx, file, n)
	})
	proxytest.Must(t, err)
	return r, packetizedSize
}

// An arrival records the first packet of a frame.
type arrival struct {
	number int
	at     time.Duration // since the start
	ts     uint32
}

// recorder is a PacketSink that records when frames arrive.
type recorder struct {
	start    time.Time
	frames   [2][]arrival // by track
	maxBurst int          // most packets between two flushes
	n        int
}

func (r *recorder) Packet(track int, pkt []byte) {
	if n, begins := splittertest.FrameNumber(rtp.Payload(pkt)); begins {
		r.frames[track] = append(r.frames[track], arrival{n, time.Since(r.start), rtp.Timestamp(pkt)})
	}
	r.n++
	r.maxBurst = max(r.maxBurst, r.n)
}

func (r *recorder) Flush(context.Context) error {
	r.n = 0
	return nil
}

// After a seek, every frame is sent once, with the right timestamp, and not before its PTS.
func TestRunPacesEveryFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, packetizedSize := openProgram(t, 20)
		if r.Lasts != 20*time.Second {
			t.Fatalf("duration %v, want 20s", r.Lasts)
		}
		const offset = 5500 * time.Millisecond
		pos, pts, err := r.Seek(t.Context(), offset)
		if err != nil || pts != 5*time.Second {
			t.Fatalf("Seek(%v) = %v, %v; want the previous keyframe", offset, pts, err)
		}
		got := recorder{start: time.Now()}
		_, err = r.Run(t.Context(), pos, r.StartTime(time.Now(), pts), &got)
		if elapsed := time.Since(got.start); err != nil || elapsed != 20*time.Second-pts {
			t.Errorf("Run returned after %v (%v)", elapsed, err)
		}
		for track, rate := range []int{splittertest.VideoFrameRate, splittertest.AudioFrameRate} {
			if n := len(got.frames[track]); n < 15*rate-2 {
				t.Errorf("track %d: %d frames, want %d", track, n, 15*rate)
			}
			for i, c := range got.frames[track] {
				n := 5*rate + i
				at, ticks, deadline := time.Duration(n)*time.Second/time.Duration(rate), int64(48000), maxAudioDelay
				if track == 0 {
					at, ticks, deadline = at+r.firstPTS(), 90000, 0
				} else {
					n += 2 // the keyframe's PTS is 40 ms after its DTS
					at += 40 * time.Millisecond
				}
				due := at - r.firstPTS() - pts
				if c.number != n || c.ts != uint32(int64(at)*ticks/int64(time.Second)) || c.at < due ||
					c.at > due+deadline {
					t.Fatalf("track %d: %+v, want number %d, due after %v, of %v", track, c, n, due, at)
				}
			}
		}
		if got.maxBurst > MaxBurst {
			t.Errorf("%d packets in one burst", got.maxBurst)
		}
		// Seek loaded segment 1 too, and the test has no cache
		if want := map[int]int{1: 2, 2: 1, 3: 1, 4: 1}; !maps.Equal(packetizedSize, want) {
			t.Errorf("segments were packetized %v times, want %v", packetizedSize, want)
		}
	})
}

// Seek goes back to a keyframe in an earlier segment, or stays at the segment's start if none is near.
func TestSeekWithSparseKeyframes(t *testing.T) {
	r, _ := openProgram(t, 40)
	all, isKeyframe := r.loader, map[int]bool{0: true, 3: true}
	r.loader = func(ctx context.Context, n int) (*Segment, error) {
		p, err := all(ctx, n)
		if err == nil && !isKeyframe[n] {
			p.keyframes = nil
		}
		return p, err
	}
	for to, want := range map[time.Duration]time.Duration{
		9 * time.Second: 3 * time.Second, 17 * time.Second: 15 * time.Second, 39 * time.Second: 36 * time.Second,
	} {
		if _, at, err := r.Seek(t.Context(), to); err != nil || at != want {
			t.Errorf("Seek(%v) = %v, %v; want %v", to, at, err, want)
		}
	}
}

// After a pause, playback continues with the very next packet.
func TestRunResumesAtNextPacket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := openProgram(t, 12)
		got := recorder{start: time.Now()}
		pos, start := Position{}, r.StartTime(time.Now(), 0)
		for pos.segment < len(r.asset.Segments)-1 || time.Since(start) < 12*time.Second {
			ctx, cancel := context.WithTimeout(t.Context(), 1234*time.Millisecond)
			next, err := r.Run(ctx, pos, start, &got)
			cancel()
			offset := r.Offset(start, time.Now())
			if pos = next; err == nil {
				break
			}
			time.Sleep(time.Hour)
			start = r.StartTime(time.Now(), offset)
		}
		for track, rate := range []int{splittertest.VideoFrameRate, splittertest.AudioFrameRate} {
			for i, c := range got.frames[track] {
				if c.number != i {
					t.Fatalf("track %d: frame %d follows %d", track, c.number, i-1)
				}
			}
			if n := len(got.frames[track]); n != 12*rate {
				t.Errorf("track %d: %d frames, want %d", track, n, 12*rate)
			}
		}
	})
}

// Run keeps the unsent chunks of a segment in memory, and releases the sent ones.
func TestRunReleasesSentChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := openProgram(t, 12)
		all, first := r.loader, weak.Pointer[packetChunk]{}
		r.loader = func(ctx context.Context, n int) (*Segment, error) {
			p, err := all(ctx, n)
			if n == 0 {
				first = weak.Make(p.first)
			}
			return p, err
		}
		start := r.StartTime(time.Now(), 0)
		go r.Run(t.Context(), Position{}, start, &recorder{}) //nolint:errcheck // it ends with the test
		isHeld := func() bool {
			synctest.Wait()
			runtime.GC()
			return first.Value() != nil
		}
		if time.Sleep(time.Second); !isHeld() {
			t.Error("an unsent chunk was released")
		}
		if time.Sleep(2900 * time.Millisecond); isHeld() {
			t.Error("a sent chunk is still in memory")
		}
	})
}

// The next segment is requested as late as possible, but early enough for a slow loader.
func TestRunPrefetchesInTime(t *testing.T) {
	for takes, limit := range map[time.Duration]time.Duration{
		50 * time.Millisecond: 1500 * time.Millisecond, 3 * time.Second: 4 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := openProgram(t, 20)
			all, requested := r.loader, map[int]time.Time{}
			r.loader = func(ctx context.Context, n int) (*Segment, error) {
				requested[n] = time.Now()
				if n > 0 { // the first segment is already cached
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
			for n, s := range r.asset.Segments[1:] {
				if ahead := s.Begins - requested[n+1].Sub(got.start); ahead < takes || ahead > limit+maxAudioDelay {
					t.Errorf("segment %d takes %v to load, and is requested %v ahead", n+1, takes, ahead)
				}
			}
			for _, c := range got.frames[0] {
				if deadline := c.at - time.Duration(
					c.number)*time.Second/splittertest.VideoFrameRate; deadline > maxAudioDelay {
					t.Fatalf("with a load time of %v, frame %d is %v late", takes, c.number, deadline)
				}
			}
		})
	}
}

// The SDP has the asset's duration and its decoder configuration.
func TestDescription(t *testing.T) {
	r, _ := openProgram(t, 8)
	text := string(r.Description())
	for _, want := range []string{
		"s=a film\r\n", "a=range:npt=0-8.000\r\n", "H264/90000",
		"profile-level-id=42C01E;sprop-parameter-sets=Z0LAHtkBgA==,aM48gA==", "opus/48000/2", "a=control:trackID=1",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
	if r.Session.IsVOD() {
		t.Error("the SDP for channels has a finite range")
	}
}

// TimeOfTimestamp inverts TimestampAt to within one tick.
func TestTimestampRoundTrip(t *testing.T) {
	now := time.Unix(1_800_000_000, 123456789)
	for _, rate := range []int{90000, 48000, 44100, 8000} {
		for _, off := range []time.Duration{0, -10 * time.Second, time.Hour} {
			if got := TimeOfTimestamp(TimestampAt(now.Add(off), rate), rate, now).Sub(
				now.Add(off)); got.Abs() > time.Second/time.Duration(rate) {
				t.Errorf("%d Hz: an offset of %v has an error of %v", rate, off, got)
			}
		}
	}
}

// A panic on the goroutine that reads ahead ends that playback with an error.
func TestPanicInLoaderEndsRun(t *testing.T) {
	w := proxytest.WatchPanics(t, proxy.ScopeVOD)
	r, _ := openProgram(t, 4)
	r.Log, r.loader = w.Log, func(context.Context, int) (*Segment, error) { panic("injected") }
	if _, err := r.Run(t.Context(), Position{}, time.Now(), &recorder{}); err == nil {
		t.Error("Run returned no error")
	}
	w.Expect("TestPanicInLoaderEndsRun")
}

// A corrupt timestamp in the middle of a file delays playback by maxOverhang at most.
func TestCorruptTimestampDoesNotStallRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := splittertest.MemoryFile(splittertest.FragmentedMP4(12))
		audio := bytes.SplitAfter(file, []byte("tfdt"))[10] // of the fifth fragment, which starts a segment
		audio[7] ^= 1                                       // adds 2^32 ticks, which is a day
		a, err := asset.Open(t.Context(), file)
		proxytest.Must(t, err)
		var r *RTPAsset
		r, err = New(a, "", func(ctx context.Context, n int) (*Segment, error) { return r.Packetize(ctx, file, n) })
		proxytest.Must(t, err)
		start := time.Now()
		_, err = r.Run(t.Context(), Position{}, r.StartTime(start, 0), &recorder{})
		if elapsed := time.Since(start); err != nil || elapsed < maxOverhang || elapsed > maxOverhang+r.Lasts {
			t.Errorf("Run took %v: %v", elapsed, err)
		}
	})
}
