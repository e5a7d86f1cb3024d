package timeline

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// A frame has a timestamp and an arrival time, in milliseconds.
type frame struct{ ts, arrives int }

// normalize returns the normalized timestamps of video frames that follow 5 s at 25 fps. All times count from the last
// of those.
func normalize(reorders bool, frames []frame) (out []int) {
	var n StreamNormalizer
	track, zero := n.Add(TrackConfig{Rate: 1000, Video: true}), time.Unix(1e9, 0)
	track.Reorders = reorders
	at := func(ms int) time.Time { return zero.Add(time.Duration(ms) * time.Millisecond) }
	for ms := -5000; ms <= 0; ms += 40 {
		if ms == -5000 {
			track.Start(uint32(ms), uint32(ms), at(ms))
		} else {
			track.Normalize(uint32(ms), at(ms))
		}
	}
	for _, f := range frames {
		ts, _ := track.Normalize(uint32(f.ts), at(f.arrives))
		out = append(out, int(int32(ts)))
	}
	return out
}

func TestNormalize(t *testing.T) {
	// Without want, the timestamps must pass unchanged.
	f := func(name string, reorders bool, frames []frame, want ...int) {
		t.Helper()
		if want == nil {
			for _, f := range frames {
				want = append(want, f.ts)
			}
		}
		if got := normalize(reorders, frames); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	f("real gap", false, []frame{{600_000, 600_000}, {600_040, 600_040}})
	f("1 fps", false, []frame{{1000, 1000}, {2000, 2000}, {2040, 2040}})
	f("stall, then a burst with a real gap", false, []frame{{40, 5000}, {80, 5000}, {4960, 5000}, {5000, 5000}})
	f("declared B-frames, sent at the decoding rate", true, []frame{{320, 40}, {160, 80}, {40, 120}, {640, 360}})
	f("undeclared B-frames", false, []frame{{160, 160}, {80, 160}, {40, 160}, {120, 160}, {320, 320}, {240, 320}})
	f("undeclared B-frames, sent at the decoding rate, cost one PTS", false,
		[]frame{{160, 40}, {80, 80}, {40, 120}, {120, 160}, {320, 200}, {240, 240}}, 40, 80, 40, 120, 320, 240)
	for _, by := range []int{200, -200, 40_000, -40_000, 1 << 30} {
		f("jump", false, []frame{{by + 40, 40}, {by + 80, 80}, {by + 120, 120}}, 40, 80, 120)
		f("stray", false, []frame{{by + 40, 45}, {80, 80}, {120, 120}}, 40, 80, 120)
		f("two equal strays", false, []frame{{by + 40, 40}, {by + 80, 80}, {120, 120}, {160, 160}}, 40, 80, 120, 160)
	}
	f("small jump", false, []frame{{100, 40}, {140, 80}}, 40, 80)
	f("stray in a stall", false, []frame{{40_000, 5000}, {80, 5000}, {120, 5000}}, 40, 80, 120)
}

// An encoder that varies its runs of B-frames looks like jumps in arrival times, and lost frames do in timestamps.
// Neither may move the audio.
func TestAdaptiveBFramesAreNoJumps(t *testing.T) {
	type event struct {
		frame
		track int
	}
	for seed := range uint64(20) {
		r, events := rand.New(rand.NewPCG(seed, 0)), []event(nil)
		longest := 0
		for n := 1; n < 1500; {
			if r.IntN(30) == 0 { // a new scene
				longest = r.IntN(4)
			}
			b := longest - r.IntN(longest+1)*r.IntN(2)
			for i := range b + 1 {
				if r.IntN(100) > 0 {
					events = append(events, event{frame{40 * (n + (i+b)%(b+1)), 40*(n+i) + r.IntN(10)}, 0})
				}
			}
			n += b + 1
		}
		for ms := 20; ms < 60000; ms += 20 {
			events = append(events, event{frame{ms, ms + r.IntN(10)}, 1})
		}
		slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.arrives, b.arrives) })
		at := func(ms int) time.Time { return time.UnixMilli(1e12 + int64(ms)) }
		date := func(ts uint32) time.Time { return at(int(ts)) }
		var n StreamNormalizer
		for _, isVideo := range []bool{true, false} {
			track := n.Add(TrackConfig{Rate: 1000, Video: isVideo, Date: date})
			track.Reorders = isVideo
			track.Start(0, 0, at(0))
			track.Report(at(0), 0)
		}
		n.Settle(true)
		for _, e := range events {
			if e.ts%5000 == 0 {
				n.tracks[e.track].Report(at(e.ts), uint32(e.ts))
			}
			if ts, _ := n.tracks[e.track].Normalize(uint32(e.ts), at(e.arrives)); max(int(ts)-e.ts, e.ts-int(ts)) > 30 {
				t.Errorf("seed %d: timestamp %d of track %d becomes %d", seed, e.ts, e.track, ts)
				break
			}
		}
	}
}

// Before the second sender reports, audio that arrives later and later is drifting, unless the times are estimates.
func TestEstimatedArrivalsShowNoDrift(t *testing.T) {
	at := func(ms uint32) time.Time { return time.UnixMilli(1e12 + int64(ms)) }
	for _, isEstimated := range []bool{false, true} {
		var n StreamNormalizer
		for _, isVideo := range []bool{true, false} {
			track := n.Add(TrackConfig{Rate: 1000, Video: isVideo, Date: at})
			track.Start(0, 0, at(0))
			track.Report(at(0), 0)
		}
		n.Settle(true)
		if isEstimated {
			n.NoteEstimatedArrivals()
		}
		const end = 8000
		for ms := uint32(40); ms <= end; ms += 40 {
			n.tracks[0].Normalize(ms, at(ms))
			n.tracks[1].Normalize(ms, at(ms+ms/200))
		}
		if got := n.tracks[1].Newest(); (got == end) != isEstimated {
			t.Errorf("estimated %t: audio timestamp %d becomes %d", isEstimated, end, got)
		}
	}
}

// However a clock drifts, frames stay end to end or leave a gap, and within 30 ms of their PTS.
func TestAudioPlacerFollowsDrift(t *testing.T) {
	for _, drift := range []float64{0.98, 0.999, 1, 1.001, 1.02} {
		p, breaks := GaplessAudioAligner{Rate: 48000}, 0
		for i := range 3000 {
			pts := int64(float64(i*1024) * drift)
			at, ok := p.Place(pts, 1024)
			if !ok || at != p.End {
				breaks++
			}
			if !ok {
				continue
			}
			if at < p.End || max(at-pts, pts-at) > 48*30 {
				t.Fatalf("drift %v: a frame with PTS %d starts at %d, after audio until %d", drift, pts, at, p.End)
			}
			p.Add(at, 1024)
		}
		if most := int(3000 * max(drift-1, 1-drift)); breaks > most {
			t.Errorf("drift %v: %d drops and gaps, want at most %d", drift, breaks, most)
		}
	}
}

// Frames that are stamped by a wall clock are contiguous, and only a lasting error moves them.
func TestAudioPlacerIgnoresJitter(t *testing.T) {
	const ms, frame = 48, 1024
	r := rand.New(rand.NewPCG(1, 0))
	for name, stamp := range map[string]func(i int64) int64{
		"tidy":           func(i int64) int64 { return i * frame },
		"groups of 3":    func(i int64) int64 { return i/3*3*frame + i%3*ms },
		"groups of 8":    func(i int64) int64 { return (i+2)/8*8*frame + (i+2)%8*ms },
		"jitter":         func(i int64) int64 { return i*frame + r.Int64N(80*ms) - 40*ms },
		"one late frame": func(i int64) int64 { return i*frame + 90*ms*max(1-abs(i%100-50), 0) },
	} {
		for _, gap := range []int64{0, 180 * ms, -180 * ms, 1000 * ms} {
			p, before := GaplessAudioAligner{Rate: 48000}, int64(0)
			for i := range int64(1000) {
				pts := stamp(i)
				if i == 500 {
					before = p.End
				}
				if i >= 500 {
					pts += gap
				}
				at, ok := p.Place(pts, frame)
				if isIntact := ok && at == p.End; !isIntact && p.Started && (i < 500 || gap == 0) {
					t.Fatalf("%s: frame %d is dropped or follows a gap", name, i)
				}
				if ok {
					p.Add(at, frame)
				}
			}
			if moved := p.End - before - 500*frame; abs(moved-gap) > 150*ms {
				t.Errorf("%s: a gap of %d ms has moved the audio by %d ms", name, gap/ms, moved/ms)
			}
		}
	}
}

// A variant that is fetched again starts at a keyframe that the main track has already passed.
func TestTrackOnDemandResumesInThePast(t *testing.T) {
	var n StreamNormalizer
	at := func(ms uint32) time.Time { return time.UnixMilli(1e12 + int64(ms)) }
	main := n.Add(TrackConfig{Rate: 1000, Video: true, Date: at})
	variant := n.Add(TrackConfig{Rate: 1000, Video: true, IsOnDemand: true, Date: at})
	main.Start(0, 0, at(0))
	variant.Start(0, 0, at(0))
	for ms := uint32(40); ms <= 20000; ms += 40 {
		main.Normalize(ms, at(ms))
		if ms <= 5000 {
			variant.Normalize(ms, at(ms))
		}
	}
	for ms := uint32(17000); ms <= 20000; ms += 40 {
		if ts, _ := variant.Normalize(ms, at(20000)); ts != ms {
			t.Fatalf("timestamp %d becomes %d", ms, ts)
		}
	}
}

// A variant whose downloads fall behind keeps its timestamps, with or without a second report for the main track.
func TestTrackOnDemandArrivesLate(t *testing.T) {
	at := func(ms uint32) time.Time { return time.UnixMilli(1e12 + int64(ms)) }
	for _, secondReport := range []uint32{0, 2000} {
		var n StreamNormalizer
		main := n.Add(TrackConfig{Rate: 1000, Video: true, Date: at})
		variant := n.Add(TrackConfig{Rate: 1000, Video: true, IsOnDemand: true, Date: at})
		for _, track := range n.tracks {
			track.Start(0, 0, at(0))
			track.Report(at(0), 0)
		}
		n.Settle(true)
		for ms, next := uint32(40), uint32(40); ms <= 20000; ms += 40 {
			main.Normalize(ms, at(ms))
			if ms == secondReport {
				main.Report(at(ms), ms)
			}
			if ms == 5000 {
				continue
			}
			if ts, _ := variant.Normalize(next, at(ms)); ts != next {
				t.Fatalf("timestamp %d becomes %d", next, ts)
			}
			next += 40
		}
	}
}
