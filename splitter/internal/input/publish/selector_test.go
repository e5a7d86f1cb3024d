package publish_test

import (
	"context"
	"io"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
)

// withLadder is withNode, with the members /live/hi and /live/lo in the ladder /live/abr.
func withLadder(t *testing.T, test func(t *testing.T, n *node)) {
	withNode(t, func(t *testing.T, n *node) {
		rules, err := live.ParseLadderRules("/live/abr=/live/hi,/live/lo")
		proxytest.Must(t, err)
		n.Feeds.SetLadderRules(rules)
		test(t, n)
	})
}

func TestLadderIsOverWithItsMembers(t *testing.T) {
	for result, want := range map[error]bool{io.EOF: true, publish.ErrEnded: false} {
		withLadder(t, func(t *testing.T, n *node) {
			encoders := []*encoder{n.publish("/live/hi", 'h'), n.publish("/live/lo", 'l')}
			v := n.watch("/live/abr")
			wait(time.Second)
			for _, e := range encoders {
				e.result = result
				e.kill()
			}
			wait(reconnect - time.Second)
			if status := v.feed.Progress.Status(); (status.State == stream.Failed) != want {
				t.Errorf("after %q, the ladder is %s", result, status.Label())
			}
		})
	}
}

func TestOnlyAStableInputReturnsAndAtAKeyframe(t *testing.T) {
	for _, paths := range []struct{ stream, best, other string }{
		{"/live/a", "/live/a", "/live/a?backup=1"},
		{"/live/abr", "/live/hi", "/live/lo"},
	} {
		withLadder(t, func(t *testing.T, n *node) {
			n.publish(paths.other, 'b')
			wait(failback + 1500*time.Millisecond)
			v := n.watch(paths.stream)
			for range 3 {
				wait(gop)
				best := n.publish(paths.best, 'p')
				wait(2 * gop)
				v.want('b', afterKill)
				best.kill()
			}
			wait(gop)
			best := n.publish(paths.best, 'p')
			wait(failback - afterKill)
			v.want('b', afterKill)
			for range 3 {
				wait(2 * afterKill) // past a keyframe
				shown := v.mark()
				wait(gop - 2*afterKill)
				v.want(shown, afterKill)
			}
			v.want('p', afterKill)
			best.freeze()
			wait(afterFreeze)
			v.want('b', afterFreeze)
		})
	}
}

func (v *viewer) mark() byte {
	v.mu.Lock()
	defer v.mu.Unlock()
	return rtp.Payload(v.last)[1]
}

func TestBestMemberMayStartLate(t *testing.T) {
	withLadder(t, func(t *testing.T, n *node) {
		n.publish("/live/lo", 'b')
		v := n.watch("/live/abr")
		wait(time.Second)
		n.publish("/live/hi", 'p')
		wait(2 * gop)
		v.want('p', afterKill)
	})
}

func TestMemberWithOtherTracksRestartsTheLadder(t *testing.T) {
	withLadder(t, func(t *testing.T, n *node) {
		best := n.publish("/live/hi", 'p')
		n.publishWith("/live/lo", otherSDP, sendEvery(frameInterval, 50))
		v := n.watch("/live/abr")
		best.kill()
		for _, want := range []bool{true, false} { // before and after the timeout
			wait(3 * time.Second)
			if isUp := v.feed.State() == live.Up; isUp != want {
				t.Errorf("the feed is %s", v.feed.State())
			}
		}
	})
}

const tsSDP = proxytest.SDPHead + "m=video 0 RTP/AVP 96\r\na=rtpmap:96 MP2T/90000\r\n"

// sendTS sends a PAT and the start of a video frame in each packet.
func sendTS(ctx context.Context, c *proxytest.Camera) {
	for i := 0; i == 0 || proxy.Sleep(ctx, frameInterval); i++ {
		var randomAccess byte
		if i%50 == 0 {
			randomAccess = 0x40
		}
		ts, counter := make([]byte, 2*tsrtp.PacketSize), byte(i%16)
		copy(ts, []byte{0x47, 0x40, 0, 0x10 | counter})
		copy(ts[tsrtp.PacketSize:], []byte{0x47, 0x41, 0, 0x30 | counter, 1, randomAccess, 0, 0, 1, 0xe0})
		c.TS[0] += 3600
		c.Send(0, time.Now(), true, ts...)
	}
}

// The cached GOP of MPEG-TS cannot be compressed, so viewers would keep its length as delay.
func TestTSFailsOverAtTheNextKeyframe(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		primary := n.publishWith("/live/a", tsSDP, sendTS)
		n.publishWith("/live/a?backup=1", tsSDP, sendTS)
		wait(gop + gop/2 + frameInterval/2)
		primary.kill()
		wait(gop/2 - frameInterval)
		n.wantPublishers("backup standby")
		wait(frameInterval)
		n.wantPublishers("backup active")
	})
}

// An old process follows the new one, which resumes at a keyframe of the backup. It may notice that late, and must not
// wait for another GOP.
func TestTSFailsOverAtTheKeyframeThatEndsAPause(t *testing.T) {
	f := func(resumedBeforeStall time.Duration, want string) {
		withNode(t, func(t *testing.T, n *node) {
			const pause, untilStall = 3 * time.Second, time.Second
			primary := n.publishWith("/live/a", tsSDP, sendTS)
			n.publishWith("/live/a?backup=1", tsSDP, func(ctx context.Context, c *proxytest.Camera) {
				first, cancel := context.WithTimeout(ctx, gop/2)
				defer cancel()
				sendTS(first, c)
				proxy.Sleep(ctx, pause)
				sendTS(ctx, c)
			})
			wait(gop/2 + pause + resumedBeforeStall - untilStall)
			primary.freeze()
			wait(untilStall + 2*frameInterval)
			n.wantPublishers("primary silent, " + want)
		})
	}
	f(300*time.Millisecond, "backup active")
	f(1500*time.Millisecond, "backup standby") // viewers have had that time from the primary
}
