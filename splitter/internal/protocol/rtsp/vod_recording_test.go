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
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/splittertest"
)

// A recording at an RTSP origin supports exact pause and seek like a file. Its origin session ends after the last
// viewer.
func TestRecordingOnDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, origin := newRecordingFixture(t, "")
		p := c.newPlayer(t, "")
		at := func(want float64) {
			t.Helper()
			if p.rangeStart != want {
				t.Errorf("the range starts at %v, want %v", p.rangeStart, want)
			}
		}
		p.play("npt=0.000-")
		at(0)
		p.watch(10 * time.Second)
		if p.position < 9.8 || p.position > 10.1 {
			t.Errorf("the position after 10 s is %v s", p.position)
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
			t.Errorf("the last frame is at %v s", p.position)
		}
		p.Request(457, "PLAY", "", "Range", "npt=61-")
		p.Request(200, "TEARDOWN", "")
		time.Sleep(10 * time.Second)
		if n := origin.viewerCount(); n != 0 {
			t.Errorf("the origin still has %d sessions", n)
		}
	})
}

// Viewers of a recording that start close together share one origin session.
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

// In near-VOD mode, a recording plays on a few channels, each with at most one origin session.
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
				t.Errorf("a request for %v s joins a channel that is at %v s", want, p.position)
			}
			go io.Copy(io.Discard, p.Conn) //nolint:errcheck // until the connection closes
		}
		if n := len(c.cfg.Feeds.All()); n > 4 || origin.viewerCount() > n {
			t.Errorf("%d channels use %d origin sessions", n, origin.viewerCount())
		}
	})
}

// A channel loops its recording without a gap in frames or timestamps.
func TestRecordingChannelLoops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRecordingFixture(t, "")
		p := c.connect(t, "/film/near/0", "")
		p.WatchBoth()
		last, timestamp := -1, uint32(0)
		for frameCount := 0; frameCount < 130*splittertest.VideoFrameRate; {
			ch, pkt := p.Frame()
			if ch != 0 {
				continue
			}
			n, begins := splittertest.FrameNumber(rtp.Payload(pkt))
			if !begins {
				continue
			}
			if step := rtp.Timestamp(pkt) - timestamp; last >= 0 &&
				(n != (last+1)%(60*splittertest.VideoFrameRate) || step < 3590 || step > 3610) {
				t.Fatalf("frame %d follows frame %d, %d ticks later", n, last, step)
			}
			last, timestamp = n, rtp.Timestamp(pkt)
			frameCount++
		}
	})
}

// An overstatingConn makes the origin announce a longer duration than its recording has.
type overstatingConn struct{ net.Conn }

func (b overstatingConn) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	copy(p, bytes.Replace(p[:n], []byte("npt=0-60.000"), []byte("npt=0-60.900"), 1))
	return n, err
}

// If a recording is shorter than announced, its channel waits for the announced end and then loops.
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
		for frameCount := 0; frameCount < 130*splittertest.VideoFrameRate; {
			ch, pkt := p.Frame()
			if ch != 0 {
				continue
			}
			n, begins := splittertest.FrameNumber(rtp.Payload(pkt))
			if !begins {
				continue
			}
			if last >= 0 {
				longest = max(longest, rtp.Timestamp(pkt)-timestamp)
			}
			if last >= 0 && n != last+1 && n != 0 {
				t.Errorf("frame %d follows frame %d", n, last)
			}
			last, timestamp = n, rtp.Timestamp(pkt)
			frameCount++
		}
		if longest > 90000*5/4 {
			t.Errorf("a gap of %d ticks", longest)
		}
	})
}

// If the origin refuses another session, a seek fails, but the viewer can resume at its old position.
func TestSeekRefusedByFullOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, origin := newRecordingFixture(t, "")
		p := c.newPlayer(t, "")
		p.play("npt=0-")
		p.watch(5 * time.Second)
		origin.cfg.Gate = &proxytest.FakeAdmitter{RefuseAdmit: &proxy.Refusal{Reason: proxy.Full}}
		p.Request(453, "PLAY", "", "Range", "npt=40-")
		p.play("")
		if p.rangeStart < 4.9 || p.rangeStart > 5.2 {
			t.Errorf("resumed at %v s", p.rangeStart)
		}
		p.watch(time.Second)
	})
}
