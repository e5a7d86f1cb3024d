package rtsp

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/vod/asset"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/splittertest"
)

// A pastFixture is a server whose stream /film has a window of an hour, in which oneMinuteMP4 can be recorded. Its live
// stream is silent.
type pastFixture struct {
	vodFixture
	t         *testing.T
	film      *index.Asset
	recording *timeshift.Recording
	zero      time.Time // of the film's first frame
}

func newPastFixture(t *testing.T, age time.Duration, gate proxy.Admitter) *pastFixture {
	c := &pastFixture{t: t, zero: time.Now().Add(-age)}
	archive, err := timeshift.New(timeshift.Config{
		Dir: t.TempDir(), Budget: 1 << 30, Window: func(string) time.Duration { return time.Hour },
		Log: proxytest.Logger(t),
	})
	proxytest.Must(t, err)
	proxytest.Go(t, archive.Run)
	c.recording = archive.Record("/film")
	t.Cleanup(c.recording.Close)
	c.film, err = asset.Open(t.Context(), splittertest.MemoryFile(oneMinuteMP4))
	proxytest.Must(t, err)
	c.Server = startTestServer(t, testOptions{Archive: archive, Gate: gate})
	c.cfg.Feeds.SetTimeshiftRules(live.TimeshiftRules{{Path: "/film", Window: time.Hour}})
	return c
}

// record writes the film's segments of 4 s, except those that start at the given seconds. It waits for each to be over.
func (c *pastFixture) record(ctx context.Context, lost ...int) {
	const firstPTS = time.Second / splittertest.VideoFrameRate
	tracks := []timeshift.Track{
		{Track: media.Track{Kind: media.Video}, Key: "v", Init: c.film.Head.Track(0)},
		{Track: media.Track{Kind: media.Audio}, Key: "a", Init: c.film.Head.Track(1)},
	}
	for n := range c.film.Segments {
		start := time.Duration(n) * 4 * time.Second
		if slices.Contains(lost, 4*n) || !proxy.Sleep(ctx, time.Until(c.zero.Add(start+4*time.Second))) {
			continue
		}
		proxytest.Must(c.t, c.recording.Write(c.t.Context(), &timeshift.Input{
			Rendition: timeshift.MainRendition, Format: timeshift.Format{Tracks: tracks}, Sequence: int64(n),
			Zero: c.zero, Start: start, Duration: 4 * time.Second, IsKey: true,
			Pack: func(offset time.Duration) (p timeshift.Packed) {
				for i := range tracks {
					b, err := c.film.MuxSegmentParts(ctx, splittertest.MemoryFile(oneMinuteMP4), n, i, offset-firstPTS)
					proxytest.Must(c.t, err)
					p.Spans, p.Content = append(p.Spans, manifest.Span{}), append(p.Content, b)
				}
				return p
			},
		}))
	}
}

// query returns that of a URL for the time from a second of the film on.
func (c *pastFixture) query(second float64, rest string) string {
	return fmt.Sprintf("?utc=%.3f%s", float64(c.zero.Unix())+second, rest)
}

func (c *pastFixture) clock(second int) string {
	return c.zero.Add(time.Duration(second) * time.Second).UTC().Format("20060102T150405Z")
}

// open returns a player that has set up both tracks, which must be described with the given range.
func (c *pastFixture) open(query, npt string) *vodPlayer {
	c.t.Helper()
	p := &vodPlayer{Player: c.connect(c.t, "/film", ""), t: c.t}
	text := string(p.Request(200, "DESCRIBE", "rtsp://edge/film"+query).Body)
	if !strings.Contains(text, "a=range:"+npt+"\r\n") {
		c.t.Errorf("the SDP lacks %s:\n%s", npt, text)
	}
	for i := range 2 {
		p.SaveSession(p.Request(200, "SETUP", fmt.Sprintf("/trackID=%d", i), "Transport",
			fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", 2*i, 2*i+1)))
	}
	return p
}

// seek sends PLAY, checks the Range of the response, and discards the media before that.
func (p *vodPlayer) seek(want string, header ...string) {
	p.t.Helper()
	if got := p.Request(200, "PLAY", "", header...).Header.Get("Range"); got != want {
		p.t.Errorf("Range: %s, want %s", got, want)
	}
	p.Frames = nil
}

// frames returns the numbers of the next n video frames, or of those up to the BYE. Their timestamps must increase by
// at most one frame each.
func (p *vodPlayer) frames(n int) (numbers []int) {
	p.t.Helper()
	for last := uint32(0); len(numbers) < n; {
		channel, pkt := p.Frame()
		if channel == 1 && bytes.Contains(pkt, []byte{0x81, 203, 0, 1}) {
			break
		}
		if channel != 0 {
			continue
		}
		if number, ok := splittertest.FrameNumber(rtp.Payload(pkt)); ok {
			if step := int32(rtp.Timestamp(pkt) - last); numbers != nil && (step <= 0 || step > 3601) {
				p.t.Errorf("frame %d is %d ticks after the previous one", number, step)
			}
			numbers, last = append(numbers, number), rtp.Timestamp(pkt)
		}
	}
	return numbers
}

// wantFrames checks the video frames up to the BYE against pairs of seconds of the film.
func (p *vodPlayer) wantFrames(fromTo ...float64) {
	p.t.Helper()
	var want []int
	for pair := range slices.Chunk(fromTo, 2) {
		for n := int(pair[0] * splittertest.VideoFrameRate); n < int(pair[1]*splittertest.VideoFrameRate); n++ {
			want = append(want, n)
		}
	}
	// A range is cut by DTS, which may leave one more frame.
	if got := p.frames(1 << 30); len(got) > len(want)+1 || !slices.Equal(got[:min(len(got), len(want))], want) {
		p.t.Errorf("got the frames %v, want the seconds %v", got, fromTo)
	}
}

func TestPastSeekAndPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPastFixture(t, 10*time.Minute, nil)
		c.record(t.Context())
		p := c.open(c.query(0, "&duration=60&lutc=1"), "npt=0-60.000")
		p.play("npt=0.000-")
		p.watch(5 * time.Second)
		p.Request(200, "PAUSE", "")
		proxy.Sleep(t.Context(), time.Minute)
		p.play("")
		if p.watch(5 * time.Second); p.position < 9.9 || p.position > 10.1 {
			t.Errorf("the position after 10 s is %v s", p.position)
		}
		if p.play("npt=30.5-"); p.rangeStart != 30 {
			t.Errorf("a seek to 30.5 s starts at %v s", p.rangeStart)
		}
		p.watch(5 * time.Second)
		p.Request(457, "PLAY", "", "Range", "npt=61-")
		p.Request(457, "PLAY", "", "Range", "clock="+c.clock(-1)+"-")
		span := "clock=" + c.clock(10) + "-" + c.clock(15)
		p.seek(span, "Range", span)
		p.wantFrames(10, 15)
	})
}

func TestPastRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPastFixture(t, 10*time.Minute, nil)
		c.cfg.Feeds.SetTimeshiftRules(nil) // so that only a viewer could start the feed
		c.record(t.Context(), 20, 24)
		f := func(second float64, duration, npt string, fromTo ...float64) {
			t.Helper()
			p := c.open(c.query(second, "&duration="+duration), "npt=0-"+npt+".000")
			p.seek("npt=0-" + npt)
			p.wantFrames(fromTo...)
		}
		f(5.5, "3", "3", 5, 8.5)
		f(16, "16", "16", 16, 20, 28, 32)
		f(22, "10", "4", 28, 32)
		f(-100, "103", "3", 0, 3)
		f(58, "10", "10", 58, 60)
		for query, code := range map[string]int{
			c.query(-100, "&duration=10"): 404, c.query(21, "&duration=5"): 404, c.query(3600, ""): 404,
			"?utc=yesterday": 400,
		} {
			c.connect(t, "/film", "").Request(code, "DESCRIBE", "rtsp://edge/film"+query)
		}
		if feeds := c.cfg.Feeds.All(); len(feeds) > 0 {
			t.Errorf("%s has been started", feeds[0].ID())
		}
	})
}

func TestPastFollowsTheRecording(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPastFixture(t, 9*time.Second, nil)
		proxytest.Go(t, func(ctx context.Context) { c.record(ctx, 40, 44) })
		synctest.Wait()
		p := c.open(c.query(7, ""), "npt=0-")
		p.seek("npt=0-")
		p.Request(457, "PLAY", "", "Range", "npt=100-")
		p.seek("npt=0-", "Range", "npt=0-")
		p.wantFrames(7, 40, 48, 60)
	})
}

// A pastGate refuses the viewers of the past while isClosed is set.
type pastGate struct {
	proxy.Admitter
	isClosed bool
	query    string // of the last check
}

func (g *pastGate) Check(_ context.Context, v *proxy.Viewer) error {
	if g.query = v.Query; g.isClosed && strings.Contains(v.Query, "utc=") {
		return &proxy.Refusal{Reason: proxy.Forbidden}
	}
	return nil
}

func TestClockRangeOfLiveSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := &pastGate{Admitter: proxytest.Env(t).Gate, isClosed: true}
		c := newPastFixture(t, 10*time.Minute, gate)
		c.record(t.Context())
		p := c.open("?token=t", "npt=now-")
		for _, header := range []string{"npt=0-", "clock=19000101T000000Z-", "clock=" + c.clock(600) + "-"} {
			p.seek("npt=now-", "Range", header)
			p.Request(200, "PAUSE", "")
		}
		p.seek("npt=now-")
		p.Request(403, "PLAY", "", "Range", "clock="+c.clock(10)+"-")
		if want := fmt.Sprintf("utc=%d&token=t", c.zero.Unix()+10); gate.query != want {
			t.Errorf("admission control was asked about %q, want %q", gate.query, want)
		}
		gate.isClosed = false
		p.Request(457, "PLAY", "", "Range", "clock="+c.clock(-10)+"-")
		p.Request(457, "PLAY", "", "Range", "clock="+c.clock(700)+"-")

		from := "clock=" + c.clock(10) + "-"
		p.seek(from, "Range", from)
		before := p.frames(50)
		p.Request(200, "PAUSE", "")
		proxy.Sleep(t.Context(), time.Minute)
		p.Request(200, "PLAY", "")
		if after := p.frames(1); before[0] != 250 || after[0] != 300 {
			t.Errorf("played from frame %d to %d, and resumed at %d", before[0], before[49], after[0])
		}
		if n := c.viewerCount(); n != 1 {
			t.Errorf("%d viewers", n)
		}
		span := "clock=" + c.clock(30) + "-" + c.clock(33)
		p.seek(span, "Range", span)
		p.wantFrames(30, 33)
		p.seek("npt=now-", "Range", "npt=now-")
	})
}
