//go:build e2e

package muxtest

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"weir/splitter/internal/format/hls"
)

var playlistSeeds = flag.Uint64("playlist-seeds", 20, "number of random cameras in TestPlaylistsOfAnyCamera")

// disturbDelivery changes the frame rate or the GOP length, loses packets, or disconnects the source. It returns the
// time that this takes.
func (c *unsteadyCamera) disturbDelivery(at float64) (takes float64) {
	switch c.IntN(5) {
	case 0:
		c.add(&c.frameRates, "frame rate", at, 1+59*c.Float64()*c.Float64()*c.Float64())
	case 1, 2:
		c.add(&c.gops, "GOP", at, pick(c.Rand, 0, 2, 30, 3*c.Float64(), 12*c.Float64()))
	case 3:
		takes = pick(c.Rand, 0.05, 0.5, 3) * c.Float64()
		c.add(&c.losses, "loss", at, takes)
	case 4:
		takes = pick(c.Rand, 0.3, 8) * c.Float64()
		c.add(&c.outages, "outage", at, takes)
		c.add(&c.jumps[0], "then track 0 jumps", at+takes, c.anySize())
		c.add(&c.jumps[1], "and track 1", at+takes, c.anySize())
	}
	return takes
}

// Whatever a camera does, and whenever the muxer starts, every playlist follows the specification.
func TestPlaylistsOfAnyCamera(t *testing.T) {
	t.Parallel()
	for seed := range *playlistSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			c := newUnsteadyCamera(seed, 80)
			c.audioOnly = c.IntN(6) == 0
			c.add(&c.frameRates, "frame rate", 0, pick(c.Rand, 1, 5, 12.5, 25, 29.97, 60))
			c.add(&c.gops, "GOP", 0, pick(c.Rand, 0, 0.5, 1, 2, 2, 4, 30))
			for at := 4 * c.Float64(); at < c.length-30; at += 8 * c.Float64() {
				if c.IntN(3) == 0 {
					at += c.disturb(at)
				} else {
					at += c.disturbDelivery(at)
				}
			}
			c.add(&c.gops, "GOP", c.length-20, 2) // so that the stream recovers from any loss
			c.playHLS(t, pick(c.Rand, 0, 30*c.Float64()), hls.Options{
				Part:   pick(c.Rand, 100*time.Millisecond, 0, 0, time.Second, 2*time.Second),
				Window: pick(c.Rand, 0, 14*time.Second),
			})
		})
	}
}

// A step in the first GOP of a segment cuts that in two. The second half starts with a part of one frame, which is
// shorter than an audio frame. The two tracks have the same phase again after 8 s.
func TestVideoStepsBackAtAnyFrame(t *testing.T) {
	t.Parallel()
	const fps, cycle, spacing = 25, 8, 6
	for frame := range 2 * fps {
		c := newUnsteadyCamera(0, 5*spacing)
		c.bFrames, c.jitter, c.tracks[0], c.gops = 0, 0, h264, []disturbance{{0, 0.95}}
		c.tracks[1].rtpmap, c.rates[1] = "MPEG4-GENERIC/16000/1", 16000
		c.jumps[0] = []disturbance{{0, 101}} // so that the timestamps do not wrap
		for i := range cycle / 2 {
			c.jumps[0] = append(c.jumps[0], disturbance{float64((i+1)*spacing) + (float64(frame)+0.5)/fps, -4})
		}
		c.log = []string{fmt.Sprint("steps after frame ", frame)}
		if last := c.playHLS(t, 0, hls.Options{}).last; last.segments[len(last.segments)-1].discontinuities > 0 {
			t.Errorf("a step after frame %d is a discontinuity", frame)
		}
	}
}
