//go:build e2e

package muxtest

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"testing"
)

var timelineSeeds = flag.Uint64("timeline-seeds", 40, "number of random cameras in TestDisturbedTimelines")

// disturb adds a disturbance of a random class, and returns the time that it takes.
func (c *unsteadyCamera) disturb(at float64) (takes float64) {
	track, size := c.IntN(2), c.anySize()
	switch c.IntN(9) {
	case 0:
		c.add(&c.jumps[track], fmt.Sprint("jump of track ", track), at, size)
	case 1:
		c.add(&c.jumps[0], "jump of track 0", at, size)
		c.add(&c.jumps[1], "jump of track 1", at, size)
	case 2:
		c.add(&c.strays[track], fmt.Sprint("stray in track ", track), at, size)
	case 3, 4:
		c.add(&c.frameRates, "frame rate", at, pick(c.Rand, 1.0, 2, 5, 12.5, 25, 30, 60))
		return 2 * c.groupDuration(at)
	case 5:
		takes = 2 + 10*c.Float64()
		if c.add(&c.pauses[1], "audio pause", at, takes); c.IntN(2) == 0 {
			c.add(&c.jumps[1], "with a clock that stands still", at+takes, -takes)
		}
	case 6:
		takes = 2 + 10*c.Float64()
		if c.add(&c.pauses[0], "video pause", at, takes); c.IntN(2) == 0 {
			c.add(&c.pauses[1], "audio pause", at, takes)
		}
	case 7:
		takes = 3 * c.Float64()
		c.add(&c.stalls, "network stall", at, takes)
	case 8:
		c.add(&c.wallClockSteps, "wall clock step", at, size)
	}
	return takes
}

// groupDuration returns the longest duration of a frame and its B-frames at the frame rates in use around a time.
func (c *unsteadyCamera) groupDuration(at float64) (longest float64) {
	for i, d := range c.frameRates {
		group := float64(c.bFrames+1) / d.size
		if d.at <= at+4 && (i+1 == len(c.frameRates) || at < c.frameRates[i+1].at+2*group+1) {
			longest = max(longest, group)
		}
	}
	return longest
}

// undecidable returns the times at which the input does not yet show the right timestamps. The normalizer buffers
// nothing, so it cannot wait for the evidence.
func (c *unsteadyCamera) undecidable() (all []disturbance) {
	if p := c.pauses[1]; len(p) > 0 && p[0].at < 0 { // only a sender report gives the latency of late audio
		all = append(all, disturbance{0, p[0].size + 1.2*c.reports})
	}
	// In and after these, a packet may be late or early for another reason than a jump.
	irregular := slices.Concat(c.stalls, c.pauses[0], c.pauses[1])
	for _, d := range c.frameRates[1:] {
		irregular = append(irregular, disturbance{d.at, 2 * c.groupDuration(d.at)})
	}
	slices.SortFunc(irregular, func(a, b disturbance) int { return cmp.Compare(a.at, b.at) })
	for track := range c.tracks {
		for _, d := range slices.Concat(c.jumps[track], c.strays[track]) {
			group := c.groupDuration(d.at)
			if track == 0 && c.bFrames > 0 { // the step to a P-frame is explained only by the frames after it
				all = append(all, disturbance{d.at - group, 5*group + 0.1})
			}
			// There, a jump shows only in the next sender reports, and in two periods of regular arrivals after them.
			end := d.at
			for _, s := range irregular {
				if calm := s.at + s.size + 2.5; s.at-2*group < end && d.at < calm {
					end = max(end, calm+3+1.2*c.reports+4*group)
				}
			}
			if end > d.at {
				all = append(all, disturbance{d.at - group, end - d.at + group})
			}
		}
	}
	return all
}

// newDisturbedCamera returns a camera with random disturbances, which may overlap. They begin when both tracks have
// played for long enough to show their jitter and drift.
func newDisturbedCamera(seed uint64) *unsteadyCamera {
	c, at := newUnsteadyCamera(seed, 50), 4.0
	if c.IntN(4) == 0 {
		c.dropReports()
	} else if c.IntN(2) == 0 {
		c.drift[0] = pick(c.Rand, 0, 0.04*c.Float64()-0.02)
		c.drift[1] = min(max(c.drift[0]+pick(c.Rand, -0.02, -0.005, 0, 0.01, 0.02), -0.02), 0.02)
		at += 1.2 * c.reports
	}
	if c.IntN(4) == 0 {
		late := 1.2 + 8*c.Float64()
		c.add(&c.pauses[1], "audio pause", -1, 1+late)
		at += late + 1.2*c.reports
	}
	for ; at < c.length-25; at += 4 * c.Float64() {
		at += c.disturb(at) * c.Float64()
	}
	return c
}

// Whatever a camera does to its timestamps, output time is monotonic and follows capture time, and audio stays within
// 100 ms of its video. That holds too for packagers that start from the history.
func TestDisturbedTimelines(t *testing.T) {
	t.Parallel()
	for seed := range *timelineSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			c := newDisturbedCamera(seed)
			c.verify(t, 0.1, c.undecidable(), c.play(t, 0, 25+10*c.Float64()))
		})
	}
}
