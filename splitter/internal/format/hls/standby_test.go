package hls

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
)

// nextCopy returns the copy of m that follows last, and the bytes that it has taken.
func nextCopy(t *testing.T, m, last *Muxer) (*Muxer, int) {
	t.Helper()
	var wire bytes.Buffer
	n, err := m.Checkpoint(ParseProgress(last.Progress().String())).WriteTo(&wire)
	proxytest.Must(t, err)
	next, err := ReadCopy(&wire, Options{}, last)
	proxytest.Must(t, err)
	return next, int(n)
}

// newStandby returns a standby that has found its seam in the given frames, and the offset for further ones.
func newStandby(t *testing.T, copied *Muxer, o Options, history []*media.Frame) (*Muxer, time.Duration) {
	t.Helper()
	o.IsStandby = true
	m, _ := copied.Resume(o)
	seam := m.Seam(media.Track{})
	for _, f := range history {
		seam.WriteFrame(f)
	}
	if !seam.IsFound {
		t.Fatal("there is no seam")
	}
	m.Continue()
	addFrames(m, history, seam.Offset)
	return m, seam.Offset
}

// listedFiles returns the segments and parts of the low-latency playlist by their names.
func listedFiles(t *testing.T, m *Muxer) map[string]string {
	t.Helper()
	files := map[string]string{}
	for line := range strings.Lines(get(t, m, LowLatencyPlaylist)) {
		if _, rest, ok := strings.Cut(line, Prefix); ok && !strings.Contains(line, "HINT") {
			name := Prefix + rest[:strings.IndexAny(rest, "\"\n")]
			files[name] = get(t, m, name)
		}
	}
	return files
}

// The GOPs are irregular, and the standby's source has another clock, so it would cut elsewhere.
func TestStandbyContinuesAtAnyFrame(t *testing.T) {
	t.Parallel()
	for failsAt := 400; failsAt < 460; failsAt++ {
		random := rand.New(rand.NewPCG(1, uint64(failsAt)))
		theirs, ours := numberedFrames(0, 700, 1000, time.Minute), numberedFrames(0, 700, 1000, time.Hour+time.Second)
		for n, key := 0, 0; n < len(theirs); n++ {
			theirs[n].IsKey, ours[n].IsKey = n == key, n == key
			if n == key {
				key += 15 + random.IntN(40)
			}
		}
		old := newTestMuxer(Options{Window: time.Minute})
		opt := old.opt
		addFrames(old, theirs[:250], 0)
		copied, _ := nextCopy(t, old, nil)
		standby, offset := newStandby(t, copied, opt, ours[100:250])
		for n := 250; n < failsAt; n++ {
			addFrames(old, theirs[n:n+1], 0)
			addFrames(standby, ours[n:n+1], offset)
			copied, _ = nextCopy(t, old, copied)
			if !standby.Matches(copied) {
				t.Fatalf("the standby differs at frame %d", n)
			}
		}
		listed := listedFiles(t, old)
		standby.Promote(copied)
		for name, want := range listed {
			if get(t, standby, name) != want {
				t.Errorf("failure at frame %d: %s has changed", failsAt, name)
			}
		}

		again, _ := nextCopy(t, standby, copied)
		if get(t, again, LowLatencyPlaylist) != get(t, standby, LowLatencyPlaylist) {
			t.Errorf("failure at frame %d: the next copy has other names", failsAt)
		}

		addFrames(old, theirs[failsAt:], 0) // as in a partition
		addFrames(standby, ours[failsAt:], offset)
		others := listedFiles(t, old)
		for name, content := range listedFiles(t, standby) {
			if other, ok := others[name]; ok && other != content {
				t.Errorf("failure at frame %d: %s has two contents", failsAt, name)
			}
		}
		var got, all []byte
		for _, g := range standby.segments[:len(standby.segments)-1] {
			got = g.tracks()[0].Append(got)
		}
		for _, f := range theirs {
			all = append(all, f.Data...)
		}
		if !bytes.Contains(all, got) || len(got) < len(all)*3/4 || standby.open().discontinuities != 0 {
			t.Errorf("failure at frame %d:\n%s", failsAt, get(t, standby, StandardPlaylist))
		}
	}
}

func TestStandbyNoticesOtherFramesAndTimes(t *testing.T) {
	t.Parallel()
	f := func(name string, first int, drift time.Duration, want bool) {
		t.Helper()
		old := newTestMuxer(Options{})
		opt := old.opt
		addFrames(old, numberedFrames(0, 260, 1000, time.Minute), 0)
		copied, _ := nextCopy(t, old, nil)
		standby, offset := newStandby(t, copied, opt, numberedFrames(100, 260, 1000, time.Hour))
		addFrames(old, numberedFrames(260, 360, 1000, time.Minute), 0)
		addFrames(standby, numberedFrames(first, first+100, 1000, time.Hour+time.Duration(260-first)*seamFrame), offset+drift)
		copied, _ = nextCopy(t, old, copied)
		if got := standby.Matches(copied); got != want {
			t.Errorf("%s: it matches: %t", name, got)
		}
	}
	f("the same frames", 260, 0, true)
	f("a rounding error", 260, time.Millisecond, true)
	f("a reconnect that was bridged differently", 260, 50*time.Millisecond, false)
	f("another encoder", 510, 0, false)
}

// Both edges have switched to another encoder at the keyframe that starts the open segment.
func TestStandbyNoticesOtherTimesInTheOpenSegment(t *testing.T) {
	t.Parallel()
	for drift, want := range map[time.Duration]bool{0: true, time.Millisecond: true, 30 * time.Millisecond: false} {
		old := newTestMuxer(Options{})
		opt := old.opt
		addFrames(old, numberedFrames(0, 260, 1000, time.Minute), 0)
		copied, _ := nextCopy(t, old, nil)
		standby, offset := newStandby(t, copied, opt, numberedFrames(100, 300, 1000, time.Hour))
		addFrames(old, numberedFrames(260, 330, 1000, time.Minute), 0)
		addFrames(standby, numberedFrames(300, 330, 1000, time.Hour), offset+drift)
		copied, _ = nextCopy(t, old, copied)
		if !standby.Matches(copied) || standby.HasOpenKeyframes(copied) != want {
			t.Errorf("with a difference of %v, the standby can continue: %t", drift, !want)
		}
	}
}

// The two edges have switched to other encoders within the open segment, so its next frame could not be decoded.
func TestStandbyWithOtherFramesWaitsForAKeyframe(t *testing.T) {
	t.Parallel()
	old := newTestMuxer(Options{})
	opt := old.opt
	addFrames(old, numberedFrames(0, 260, 1000, time.Minute), 0)
	copied, _ := nextCopy(t, old, nil)
	standby, offset := newStandby(t, copied, opt, numberedFrames(100, 260, 1000, time.Hour))
	addFrames(old, numberedFrames(260, 290, 1000, time.Minute), 0)
	copied, _ = nextCopy(t, old, copied)
	addFrames(standby, numberedFrames(510, 620, 1000, time.Hour-250*seamFrame), offset)
	standby.Promote(copied)
	next := standby.segments[len(copied.segments)]
	if got := next.tracks()[0].Append(nil); !bytes.HasPrefix(got, []byte("frame 0550")) || next.discontinuities != 1 {
		t.Errorf("after %d discontinuities, the next segment has %s", next.discontinuities, got)
	}
}

func TestCopyGetsEachPartOnce(t *testing.T) {
	t.Parallel()
	m := newTestMuxer(Options{Window: time.Hour})
	addFrames(m, numberedFrames(0, 10_000, 1000, 0), 0)
	copied, whole := nextCopy(t, m, nil)
	addFrames(m, numberedFrames(10_000, 10_010, 1000, 0), 0)
	if _, size := nextCopy(t, m, copied); size > whole/100 {
		t.Errorf("ten frames take %d bytes, and the window %d", size, whole)
	}
}
