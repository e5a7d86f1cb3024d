package publish_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/splitter/internal/live"
)

type bufferingEncoder struct {
	*encoder
	isBuffering, isCut atomic.Bool
}

func (e *bufferingEncoder) Features() live.SourceFeatures {
	return live.SourceFeatures{Buffering: e}
}

func (e *bufferingEncoder) IsBuffering() bool { return e.isBuffering.Load() }

func (e *bufferingEncoder) LastArrival() time.Time {
	if e.isCut.Load() {
		return time.Time{}
	}
	return time.Now()
}

func TestBufferingIsNoStall(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		const latency = 4 * time.Second
		p, err := n.accept("/loop/a")
		proxytest.Must(t, err)
		e := &bufferingEncoder{encoder: &encoder{sdp: proxytest.ParseSDP(t, proxytest.SDPVideoAudio)}}
		e.send = func(ctx context.Context, c *proxytest.Camera) {
			proxy.Sleep(ctx, latency)
			e.isBuffering.Store(false)
			edgetest.SendMarked(ctx, c, 'p')
		}
		e.alive, e.kill = context.WithCancel(context.Background())
		e.sending, e.freeze = context.WithCancel(e.alive)
		e.isBuffering.Store(true)
		proxytest.Go(t, func(context.Context) {
			defer p.Close()
			p.Run(e) //nolint:errcheck // the test ends it
		})
		wait(latency / 3)
		if _, err := n.accept("/loop/a"); proxytest.ReasonOf(err) != proxy.AlreadyPublished {
			t.Errorf("a second publisher within the latency: %v", err)
		}
		wait(latency)
		v := n.watch("/loop/a")
		wait(time.Second)

		e.freeze()
		e.isBuffering.Store(true)
		wait(latency)
		n.wantPublishers("primary active")
		if got := v.feed.Stats().Origin; got != "primary publisher" {
			t.Errorf("the viewer sees %q", got)
		}
		e.isCut.Store(true)
		n.publish("/loop/a", '2')
		wait(time.Second)
		v.want('2', latency+time.Second)
	})
}
