//go:build e2e

package muxtest

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"weir/splitter/hls"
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
