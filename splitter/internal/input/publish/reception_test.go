package publish_test

import (
	"context"
	"math"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestReceptionOfAnEncoder(t *testing.T) {
	const frame = 40 * time.Millisecond
	type result struct {
		isBehind        bool
		loss, frameRate float64 // a frame rate of 0 is not checked
	}
	// after is called after each frame, and returns the time until the next.
	f := func(name string, want result, after func(c *proxytest.Camera, i int) time.Duration) {
		withNode(t, func(t *testing.T, n *node) {
			n.publishWith("/live/a", proxytest.SDPVideoAudio, func(ctx context.Context, c *proxytest.Camera) {
				for i := 0; ctx.Err() == nil; i++ {
					c.SendFrame(i%50 == 0, 1, time.Now())
					proxy.Sleep(ctx, after(c, i))
				}
			})
			wait(25 * time.Second)
			for range 20 {
				got := n.Feeds.Running()[0].Stats()
				if got.BehindSince.IsZero() == want.isBehind || got.LossySince.IsZero() == (want.loss > 0) {
					t.Fatalf("%s: %+v", name, got.Reception)
				}
				if want.loss > 0 && (math.Abs(got.LossRatio-want.loss) > 0.01 || got.LostPackets == 0) {
					t.Fatalf("%s: a loss of %v, and %d packets", name, got.LossRatio, got.LostPackets)
				}
				if rate := got.Tracks[0].FrameRate; want.frameRate > 0 && math.Abs(rate-want.frameRate) > 0.5 {
					t.Fatalf("%s: %v frames per second", name, rate)
				}
				wait(5 * time.Second)
			}
		})
	}
	f("real time", result{frameRate: 25}, func(*proxytest.Camera, int) time.Duration { return frame })
	f("60% of real time", result{true, 0, 15}, func(*proxytest.Camera, int) time.Duration { return frame * 10 / 6 })
	f("a drifting clock", result{frameRate: 25}, func(*proxytest.Camera, int) time.Duration { return frame + frame/200 })
	f("bursts", result{frameRate: 25}, func(_ *proxytest.Camera, i int) time.Duration {
		return time.Duration(i%75/74) * 75 * frame
	})
	f("5% loss", result{loss: 0.05}, func(c *proxytest.Camera, i int) time.Duration {
		c.Seq[0] += uint16(i % 19 / 18)
		return frame
	})
	f("one outage", result{}, func(c *proxytest.Camera, i int) time.Duration {
		if i == 700 {
			c.Seq[0] += 100
			return 100 * frame
		}
		return frame
	})
	f("a still screen", result{}, func(c *proxytest.Camera, i int) time.Duration {
		if i%510 < 500 {
			return frame
		}
		c.TS[0] += 99 * 3600
		return 100 * frame
	})
}
