package rtsp

import (
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

// sendGOP sends a GOP with two audio packets per frame, and waits until it is published.
func sendGOP(t *testing.T, f *liveStream, c *proxytest.Camera, frameCount int) {
	t.Helper()
	now := time.Now()
	for i := range frameCount {
		c.SendFrame(i == 0, 4, now)
		c.SendAudio(now)
		c.SendAudio(now)
	}
	livetest.WaitPublished(t, f.Feed, c, c.Sound)
}

// With StartKeyframe, a viewer gets nothing before the next keyframe, and RTP-Info has no positions.
func TestKeyframeStart(t *testing.T) {
	t.Parallel()
	r := newTCPFixture(t, connOptions{})
	r.connWriter.s.cfg.Start = flow.StartKeyframe
	sendGOP(t, r.feed, r.cam, 20)
	r.play()
	first := r.cam.Seq[0]
	r.cam.SendFrame(false, 4, time.Now())
	sendGOP(t, r.feed, r.cam, 3)
	for {
		f, ok := r.nextMessage().(*wire.Frame)
		if !ok || f.Channel%2 == 1 {
			continue
		}
		if f.Channel != 0 || rtp.Seq(f.Payload) != first+4 {
			t.Errorf("the first packet has sequence number %d on channel %d, want %d on 0", rtp.Seq(f.Payload),
				f.Channel, first+4)
		}
		break
	}
	if o := r.startPoint.Tracks; o[0].Known || o[1].Known {
		t.Errorf("RTP-Info has positions that cannot be known yet: %+v", o)
	}
}

// With StartKeyframe, a stream that has no keyframes starts at once.
func TestKeyframeStartWithoutKeyframes(t *testing.T) {
	t.Parallel()
	r := newTCPFixture(t, connOptions{})
	r.connWriter.s.cfg.Start = flow.StartKeyframe
	late := r.at.Add(11 * time.Second) // after the flow has stopped waiting for one
	r.cam.SendFrame(false, 4, late)
	r.play()
	first := r.cam.Seq[0]
	r.cam.SendFrame(false, 4, late)
	for {
		f, ok := r.nextMessage().(*wire.Frame)
		if ok && f.Channel == 0 {
			if rtp.Seq(f.Payload) != first {
				t.Errorf("the first packet has sequence number %d, want %d", rtp.Seq(f.Payload), first)
			}
			return
		}
	}
}
