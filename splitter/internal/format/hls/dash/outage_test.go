package dash

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// After an outage, a short window starts again, and a long one adds the hole to the next segment. The entries stay the
// same while the window slides past it, and in the manifest of a muxer that has not listed them before.
func TestOutageLeavesNoHole(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		window, outage time.Duration
		restarts       bool
	}{
		"short window": {14 * time.Second, 3 * time.Second, true},
		"short outage": {14 * time.Second, 1800 * time.Millisecond, false},
		"long window":  {30 * time.Second, 3 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newPipeline(t, &camera{})
				f.muxer = hls.New(hls.Options{Window: c.window})
				p := newPlayer(t, New(f.muxer, ""))
				f.run(25 * 10)
				f.muxer.Pause()
				p.reload()
				f.outage += c.outage
				time.Sleep(c.outage)
				f.run(25*2 + 3)
				m := p.reload()
				if restarts := seconds(t, m.Depth) == seconds(t, m.Delay); restarts != c.restarts {
					t.Errorf("the depth is %s, and the delay %s", m.Depth, m.Delay)
				}
				for i := range 40 {
					f.run(25)
					if i%3 == 0 {
						p.l = New(f.muxer, "")
					}
					m = p.reload()
				}
				if restarts := p.holes == 0; restarts != c.restarts {
					t.Errorf("%d files start after their entries", p.holes)
				}
				if seconds(t, m.Depth) < c.window {
					t.Errorf("the depth has stayed at %s", m.Depth)
				}
			})
		})
	}
}

// The video of the segment after a short hole starts as listed. Its audio starts late, as both do after a long one.
func TestVideoCoversAShortHole(t *testing.T) {
	t.Parallel()
	for lostFrames, lateFiles := range map[int]int{7: 1, 20: 2} {
		synctest.Test(t, func(t *testing.T) {
			f := newPipeline(t, &camera{})
			m := hls.New(hls.Options{})
			p := newPlayer(t, New(m, ""))
			f.muxer = m
			f.run(25*10 + 1 - lostFrames)
			m.Pause()
			f.muxer = hls.New(hls.Options{})
			f.run(lostFrames)
			f.muxer = m
			f.run(25 * 5)
			if p.reload(); p.holes != lateFiles {
				t.Errorf("after %d lost frames, %d files start after their entries", lostFrames, p.holes)
			}
		})
	}
}

// With B-frames, a hole can be longer in the timeline than in decode time.
func TestCoveringAHoleKeepsTheDTSRising(t *testing.T) {
	t.Parallel()
	const ticksPerMilli, hole = 90, 280
	previous := hls.Segment{Zero: time.Now(), Lasts: 2 * time.Second}
	for decodeHole, want := range map[time.Duration]int64{0: 0, 200: 200, 280: 280, 360: 280} {
		next := hls.Segment{Zero: previous.Zero, Start: previous.Lasts + decodeHole*time.Millisecond}
		video := track{TrackConfig: &mp4.TrackConfig{Track: media.VideoTrack(media.H264)}, segment: &next}
		if got := video.leadOver(&previous, hole*ticksPerMilli) / ticksPerMilli; got != want {
			t.Errorf("with %d ms of decode time, the frame starts %d ms early, want %d", decodeHole, got, want)
		}
	}
}
