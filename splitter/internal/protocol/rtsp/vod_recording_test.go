package rtsp

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/splitter/internal/vod/vodtest"
)

// Viewers of a recording are exactly where they want to be, as those of a film are. The origin plays it once for all who follow.
func TestRecordingOnDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, origin := newRecordingFixture(t, "")
		p := c.newPlayer(t, "")
		at := func(want float64) {
			t.Helper()
			if p.rangeStart != want {
				t.Errorf("plays from %v, want %v", p.rangeStart, want)
			}
		}
		p.play("npt=0.000-")
		at(0)
		p.watch(10 * time.Second)
		if p.position < 9.8 || p.position > 10.1 {
			t.Errorf("after 10 s, the picture of %v s was shown", p.position)
		}
		p.Request(200, "PAUSE", "")
		time.Sleep(time.Hour)
		p.play("")
		p.watch(time.Second)
		p.play("npt=5.5-")
		at(5)
		p.watch(time.Second)
		p.play("npt=55-60")
		at(55)
		p.watch(4900 * time.Millisecond)
		for p.byes < 2 {
			p.check(p.Frame())
		}
		if p.position != 59.96 {
			t.Errorf("the last picture is that of %v s", p.position)
		}
		p.Request(457, "PLAY", "", "Range", "npt=61-")
		p.Request(200, "TEARDOWN", "")
		time.Sleep(10 * time.Second)
		if n := origin.viewerCount(); n != 0 {
			t.Errorf("the origin plays to %d with nobody there", n)
		}
	})
}

// Many viewers of a recording cost the origin one session.
func TestRecordingIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, origin := newRecordingFixture(t, "")
		var playing sync.WaitGroup
		for n := range 8 {
			p := c.newPlayer(t, "")
			playing.Go(func() {
				p.play("npt=0-")
				for p.byes < 2 {
					p.check(p.Frame())
				}
				p.Request(200, "TEARDOWN", "")
			})
			time.Sleep(2 * time.Second)
			if st := c.cfg.Feeds.Status(); st.Viewers != n+1 || st.Feeds[0].Saved != n || origin.viewerCount() != 1 {
				t.Errorf("%d viewers, %d saved, %d sessions", st.Viewers, st.Feeds[0].Saved, origin.viewerCount())
			}
		}
		playing.Wait()
	})
}

// Near on demand, a recording runs on channels, which share sessions as viewers do.
func TestRecordingNearVOD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, origin := newRecordingFixture(t, "#mode=near,every=15s")
		for i := range 8 {
			p := c.newPlayer(t, "")
			p.isNearVOD = true
			want := float64(15 * (i % 4))
			p.play(fmt.Sprintf("npt=%g-", want))
			p.watch(2 * time.Second)
			if off := p.position - want; math.Abs(off) > 15 {
				t.Errorf("who wants %v s joins a channel that is at %v s", want, p.position)
			}
			go io.Copy(io.Discard, p.Conn) //nolint:errcheck // until it is closed
		}
		if n := len(c.cfg.Feeds.All()); n > 4 || origin.viewerCount() > n {
			t.Errorf("%d channels take %d sessions", n, origin.viewerCount())
		}
	})
}

// A channel begins anew without a gap.
func TestRecordingChannelLoops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRecordingFixture(t, "")
		p := c.connect(t, "/film/near/0", "")
		p.WatchBoth()
		last, timestamp := -1, uint32(0)
		for frameCount := 0; frameCount < 130*vodtest.VideoFrameRate; {
			ch, pkt := p.Frame()
			if ch != 0 {
				continue
			}
			n, begins := vodtest.FrameNumber(rtp.Payload(pkt))
			if !begins {
				continue
			}
			if step := rtp.Timestamp(pkt) - timestamp; last >= 0 && (n != (last+1)%(60*vodtest.VideoFrameRate) || step < 3590 || step > 3610) {
				t.Fatalf("picture %d comes after %d, and is shown %d ticks later", n, last, step)
			}
			last, timestamp = n, rtp.Timestamp(pkt)
			frameCount++
		}
	})
}

// A boaster says that a recording lasts for longer than it does.
type overstatingConn struct{ net.Conn }

func (b overstatingConn) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	copy(p, bytes.Replace(p[:n], []byte("npt=0-60.000"), []byte("npt=0-60.900"), 1))
	return n, err
}

// A channel waits for its time where a recording is shorter than its origin has said, and begins anew then.
func TestShortRecordingChannelLoops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRecordingFixture(t, "")
		dial := c.streams.DialFunc
		c.streams.DialFunc = func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
			link, err := dial(ctx, w)
			link.Conn = overstatingConn{link.Conn}
			return link, err
		}
		p := c.connect(t, "/film/near/0", "")
		p.WatchBoth()
		last, timestamp, longest := -1, uint32(0), uint32(0)
		for frameCount := 0; frameCount < 130*vodtest.VideoFrameRate; {
			ch, pkt := p.Frame()
			if ch != 0 {
				continue
			}
			n, begins := vodtest.FrameNumber(rtp.Payload(pkt))
			if !begins {
				continue
			}
			if last >= 0 {
				longest = max(longest, rtp.Timestamp(pkt)-timestamp)
			}
			if last >= 0 && n != last+1 && n != 0 {
				t.Errorf("picture %d comes after %d", n, last)
			}
			last, timestamp = n, rtp.Timestamp(pkt)
			frameCount++
		}
		if longest > 90000*5/4 {
			t.Errorf("nothing has come for %d ticks", longest)
		}
	})
}

// An origin that plays no more sessions costs a viewer the way to another place, and not the one where they are.
func TestSeekRefusedByFullOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, origin := newRecordingFixture(t, "")
		p := c.newPlayer(t, "")
		p.play("npt=0-")
		p.watch(5 * time.Second)
		origin.cfg.Gate = &proxytest.Gate{RefuseAdmit: &proxy.Refusal{Reason: proxy.Full}}
		p.Request(453, "PLAY", "", "Range", "npt=40-")
		p.play("")
		if p.rangeStart < 4.9 || p.rangeStart > 5.2 {
			t.Errorf("goes on at %v s", p.rangeStart)
		}
		p.watch(time.Second)
	})
}
