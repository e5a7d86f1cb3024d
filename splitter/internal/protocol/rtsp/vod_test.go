package rtsp

import (
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/vod"
)

// On-demand viewers pause and seek to exact positions, with continuous sequence numbers and timestamps.
func TestVODSeekAndPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		p := c.newPlayer(t, "")
		at := func(want float64) {
			t.Helper()
			if p.rangeStart != want {
				t.Errorf("the range starts at %v, want %v", p.rangeStart, want)
			}
		}
		p.play("npt=0.000-")
		at(0)
		p.watch(2 * time.Second)
		if p.position < 1.9 || p.position > 2.1 {
			t.Errorf("the position after 2 s is %v s", p.position)
		}
		p.Request(200, "PAUSE", "")
		time.Sleep(time.Hour)
		paused := p.last
		p.play("")
		if jump := p.rtpTime[0] - paused[0]; jump > 90000/20 {
			t.Errorf("the timestamp advanced by %d during a pause", jump)
		}
		if p.rangeStart < 1.9 || p.rangeStart > 2.1 {
			t.Errorf("resumed at %v s", p.rangeStart)
		}
		p.watch(time.Second)
		p.play("npt=30.5-")
		at(30)
		p.watch(time.Second)
		if p.position < 30.9 || p.position > 31.1 {
			t.Errorf("the position 1 s after a seek to 30 s is %v s", p.position)
		}
		p.play("npt=55-60")
		at(55)
		p.watch(4900 * time.Millisecond)
		for p.byes < 2 {
			p.check(p.Frame())
		}
		if p.position != 59.96 {
			t.Errorf("the last frame is at %v s", p.position)
		}
		p.play("") // after the end, PLAY starts over
		at(0)
		p.Request(457, "PLAY", "", "Range", "npt=61-")
		p.Request(200, "TEARDOWN", "")
	})
}

// Viewers of one asset share its reads from the origin.
func TestVODAssetIsReadOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		for n := range 5 {
			p := c.newPlayer(t, "")
			p.play("npt=20-")
			p.watch(time.Second)
			if st := c.cfg.Feeds.Status(); st.Viewers != n+1 || len(st.Feeds) != 1 || st.Feeds[0].Path != "/film" ||
				st.Feeds[0].Watching != n+1 || st.Feeds[0].Saved != n || st.SentBytes == 0 {
				t.Errorf("with %d viewers the status is %+v", n+1, st)
			}
			for _, v := range c.cfg.Feeds.Status().Feeds[0].Viewers {
				if at := *v.PositionS - 20; at < 0.9 || at > float64(n)+1.1 {
					t.Errorf("viewer %d is at %v s", n, *v.PositionS)
				}
			}
			go io.Copy(io.Discard, p.Conn) //nolint:errcheck // until the connection closes
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		delete(c.reads, "bytes=0-0") // a revalidation
		for npt, n := range c.reads {
			if n > 1 {
				t.Errorf("%s was read %d times", npt, n)
			}
		}
		if len(c.reads) < 4 {
			t.Errorf("only %v were read", c.reads)
		}
	})
}

// At the memory limit, a PLAY that needs new media gets 453. Viewers can still share loaded media, and memory is freed
// when they leave.
func TestVODMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixtureWith(t, vod.Options{Mounts: []string{"/film=http://origin/film.mp4"}, Memory: 1})
		one, other := c.newPlayer(t, ""), c.newPlayer(t, "")
		one.play("npt=10-")
		one.watch(200 * time.Millisecond)
		other.Request(453, "PLAY", "", "Range", "npt=40-")
		other.play("npt=9-")
		other.watch(200 * time.Millisecond)
		one.Request(453, "PLAY", "", "Range", "npt=40-")
		other.play("npt=40-")
		other.watch(200 * time.Millisecond)
		if c.cfg.VOD.PlayoutBytes() == 0 {
			t.Error("playback uses no memory budget")
		}
		other.Request(200, "TEARDOWN", "")
		synctest.Wait()
		if n := c.cfg.VOD.PlayoutBytes(); n != 0 {
			t.Errorf("%d bytes are still held after the viewers have left", n)
		}
		one.play("")
	})
}

// Near-VOD viewers join the channel closest to the requested position, and RTP-Info maps its timestamps correctly.
// Channels end without viewers.
func TestNearVOD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "#mode=near,every=10s")
		p := c.newPlayer(t, "")
		p.isNearVOD = true
		joins := func(npt string) {
			t.Helper()
			want := 0.0
			fmt.Sscanf(npt, "npt=%g-", &want) //nolint:errcheck // position 0 by default
			p.play(npt)
			p.watch(1500 * time.Millisecond)
			if off := p.position - want; math.Abs(off) > 12 {
				t.Errorf("%s joins a channel that is at %v s", npt, p.position)
			}
		}
		joins("npt=0-")
		joins("npt=42-")
		joins("npt=21.5-")
		p.Request(200, "PAUSE", "")
		time.Sleep(time.Minute)
		joins("npt=33-")
		st := c.cfg.Feeds.Status()
		watched := 0
		for _, f := range st.Feeds {
			if !strings.HasPrefix(f.Path, "/film/near/") {
				t.Errorf("unexpected feed %s", f.Path)
			}
			if f.Watching > 0 && math.Abs(*f.PositionS-p.position) > 0.1 {
				t.Errorf("%s plays %v s, but its status has %v s", f.Path, p.position, *f.PositionS)
			}
			watched += f.Watching
		}
		if st.Viewers != 1 || watched != 1 {
			t.Errorf("one viewer is counted as %d, %d of them on channels", st.Viewers, watched)
		}
		p.play("npt=55-") // plays to the end
		for p.byes < 2 {
			p.check(p.Frame())
		}
		p.Request(200, "TEARDOWN", "")
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := len(c.cfg.Feeds.All()); n > 0 {
			t.Errorf("%d channels still run without viewers", n)
		}
	})
}

// GStreamer ignores the Range of the response after a pause, so it resumes exactly where it paused, even in near-VOD
// mode.
func TestGStreamerResumesNearVOD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "#mode=near,every=10s")
		p := c.newPlayer(t, "GStreamer/1.22.0")
		p.isNearVOD = true
		p.play("npt=12-60")
		p.watch(2 * time.Second)
		p.Request(200, "PAUSE", "")
		paused := p.position
		time.Sleep(25 * time.Second)
		p.play("")
		p.watch(200 * time.Millisecond)
		if off := p.position - paused - 0.2; math.Abs(off) > 0.15 {
			t.Errorf("paused at %v s, resumed at %v s", paused, p.position-0.2)
		}
	})
}

// A linear channel from a schedule file is a live stream, and so is each near-VOD channel.
func TestChannelsAreLiveStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "one.yaml")
		proxytest.Must(t, os.WriteFile(file, []byte("- /film\n"), 0o600))
		c := newVODFixture(t, "", "/tv/one="+file)
		for _, path := range []string{"/tv/one", "/film/near/0"} {
			p := c.connect(t, path, "")
			p.WatchBoth()
			for frameCount := 0; frameCount < 50; {
				if ch, pkt := p.Frame(); ch == 0 && rtp.Marker(pkt) {
					frameCount++
				}
			}
			if text := p.Texts.String(); !strings.Contains(text, "Range: npt=now-") ||
				strings.Contains(text, "npt=0-") {
				t.Errorf("%s is not a live stream:\n%s", path, text)
			}
			p.Request(200, "TEARDOWN", "")
		}
		time.Sleep(100 * time.Millisecond) // the first feed has ended, and the second still lingers
		synctest.Wait()
		if st := c.cfg.Feeds.Status(); len(st.Feeds) != 1 || st.Feeds[0].Title != "film" {
			t.Errorf("the status has %+v", st.Feeds)
		}
		p := c.connect(t, "/film/near/4", "") // one minute has channels 0 to 3
		p.Request(404, "DESCRIBE", "")
	})
}

func TestVODByeWhenSessionExpires(t *testing.T) {
	for _, mode := range []string{"", "#mode=near"} {
		synctest.Test(t, func(t *testing.T) {
			c := newVODFixture(t, mode)
			p := c.newPlayer(t, "")
			p.isNearVOD = mode != ""
			p.play("npt=5-")
			p.watch(time.Second)
			go c.endLastConn()
			for p.byes < 2 {
				p.check(p.Frame())
			}
			p.WantEnd()
		})
	}
}

// Players stop reading UDP when their connection closes, so the BYE is sent some time before.
func TestVODByeLeadTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		sendVODByes([]*vodSession{{udp: true}, {udp: true}})
		if took := time.Since(start); took != netio.ByeLeadTime {
			t.Errorf("the connection closes %v after the BYE, want %v", took, netio.ByeLeadTime)
		}
	})
}

// A viewer that is waiting for a near-VOD channel to start is counted exactly once.
func TestViewerIsCountedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "#mode=near,every=10s")
		p := c.newPlayer(t, "")
		p.isNearVOD = true
		p.Send("PLAY", "", "Range", "npt=30-")
		for range 20 {
			synctest.Wait()
			if st := c.cfg.Feeds.Status(); st.Viewers != 1 || metricValue(t, c.Server, "viewers") != 1 {
				t.Fatalf("one viewer is counted as %d in the status, and %v in the metric", st.Viewers,
					metricValue(t, c.Server, "viewers"))
			}
			time.Sleep(time.Millisecond)
		}
		p.ReadResponse()
	})
}

func TestViewerSurvivesEndOfPreviousChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "#mode=near,every=10s")
		p := c.newPlayer(t, "")
		p.isNearVOD = true
		p.play("npt=0-")
		before := c.sessions()
		p.play("npt=30-")
		before[0].close()
		p.watch(2 * time.Second)
	})
}

// A VOD asset plays while a lookup of a live stream at the same path is still pending.
func TestVODDoesNotWaitForLiveLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		c.streams.DialFunc = func(ctx context.Context, _ proxy.DialRequest) (*proxy.Link, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		go c.cfg.Feeds.Open(t.Context(), live.StreamKey{Path: "/film"}) //nolint:errcheck // it never opens
		synctest.Wait()
		start := time.Now()
		p := c.newPlayer(t, "")
		p.play("npt=5-")
		if took := time.Since(start); took > 0 {
			t.Errorf("playback started after %v, want at once", took)
		}
		p.watch(time.Second)
	})
}

// A connection without a session does not retain an asset, whose sample tables take megabytes.
func TestDescribeRetainsNoAsset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		out := newConnWriter(c.Server, proxy.NewRTSPConn(pipeConn{}, &wire.Request{}, &proxy.Viewer{}, nil, nil))
		f, err := out.vodStreamFor(t.Context(), &proxy.Viewer{Method: "DESCRIBE", Path: "/film"})
		proxytest.Must(t, err)
		if again, err := out.vodStreamFor(t.Context(), &proxy.Viewer{Method: "SETUP", Path: "/film"}); again != f ||
			err != nil {
			t.Errorf("SETUP got another asset than DESCRIBE: %v", err)
		}
		runtime.KeepAlive(f)
		runtime.GC()
		if out.lastAsset.Value() != nil {
			t.Error("the connection retains the asset")
		}
	})
}

// Playback stands still while the origin is down, and resumes without losing frames or sending a burst. If the origin
// stays down, the viewer gets a BYE.
func TestVODSurvivesOriginOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		p := c.newPlayer(t, "")
		p.play("npt=0-")
		p.watch(time.Second)
		c.locked(func() { c.isOriginDown = true })
		start := time.Now()
		time.AfterFunc(20*time.Second, func() { c.locked(func() { c.isOriginDown = false }) })
		for p.position < 30 && p.byes == 0 {
			p.check(p.Frame())
		}
		if took := time.Since(start); p.byes > 0 || took < 35*time.Second || took > 50*time.Second {
			t.Errorf("29 s of media took %v, with %d BYEs", took, p.byes)
		}
		c.locked(func() { c.isOriginDown = true })
		for p.byes < 2 { // the origin stays down
			p.check(p.Frame())
		}
	})
}

// Playback continues when the file gets a new ETag but has the same content.
func TestVODSurvivesETagChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		p := c.newPlayer(t, "")
		p.play("npt=0-")
		p.watch(time.Second)
		c.locked(func() { c.etag = `"two"` })
		p.watch(20 * time.Second)
		if p.position < 20 || p.byes > 0 {
			t.Errorf("playback ended at %v s", p.position)
		}
	})
}

// A client that seeks many times without reading is not closed as slow.
func TestRapidSeeksDoNotOverflowQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		p := c.newPlayer(t, "")
		const seeks = 200
		for n := range seeks {
			p.Send("PLAY", "", "Range", fmt.Sprintf("npt=%d-", n%50))
			synctest.Wait()
		}
		for range seeks {
			if res := p.ReadResponse(); res.Code != 200 {
				t.Fatalf("status %d, want 200", res.Code)
			}
		}
	})
}

// A viewer that is authorized only for recordings gets VOD assets, but neither their channels nor live streams.
func TestRecordingsOnlyViewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "#mode=near,every=10s")
		p := c.connectAs(t, &proxy.Viewer{Path: "/film", Recorded: true})
		p.WatchBoth()
		p.Frame()
		for _, path := range []string{"/film/near/0", "/cam"} {
			v := &proxy.Viewer{Path: path, Recorded: true}
			if first := (&wire.Request{Method: "OPTIONS"}); !c.isForNextMode(t.Context(),
				proxy.NewRTSPConn(nil, first, v, nil, nil)) {
				t.Errorf("%s is not passed to the next mode", path)
			}
		}
	})
}

// A live stream at a path of the VOD library plays while the VOD origin is down, and stays visible after it recovers.
func TestVODPathDoesNotHideLiveStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, stream := newVODFixture(t, "").cfg.VOD.Channel("/film/near/0")
		c := newVODFixture(t, "")
		c.isOriginDown = true
		c.connect(t, "/film", "").Request(503, "DESCRIBE", "")
		c.streams.DialFunc = stream.DialRTSP
		time.Sleep(time.Minute) // until the cached error has expired
		p := c.connect(t, "/film", "")
		p.WatchBoth()
		p.Frame()
		if text := p.Texts.String(); !strings.Contains(text, "Range: npt=now-") {
			t.Errorf("not a live stream:\n%s", text)
		}
		c.locked(func() { c.isOriginDown = false })
		if text := string(c.connect(t, "/film", "").Request(200, "DESCRIBE", "").Body); !strings.Contains(text,
			"npt=now-") {
			t.Errorf("the asset hides a running live stream:\n%s", text)
		}
	})
}

// Fifty viewers seek at random. Timestamps and sequence numbers stay correct, and each byte range is read from the
// origin once. TestManyViewersSeek in cmd/weir does the same over real sockets.
func TestConcurrentSeeks(t *testing.T) {
	for _, mode := range []string{"", "#mode=near,every=15s"} {
		synctest.Test(t, func(t *testing.T) {
			c := newVODFixture(t, mode)
			var playing sync.WaitGroup
			for n := range 50 {
				p := c.newPlayer(t, "")
				p.isNearVOD = mode != ""
				random := rand.New(rand.NewPCG(1, uint64(n)))
				playing.Go(func() {
					for range 5 {
						p.play(fmt.Sprintf("npt=%.3f-", 40*random.Float64()))
						p.watch(time.Duration(random.Int64N(int64(2 * time.Second))))
					}
					p.Request(200, "TEARDOWN", "")
				})
			}
			playing.Wait()
			c.locked(func() {
				for npt, n := range c.reads {
					if n > 1 && npt != "bytes=0-0" { // revalidations, which a cache would absorb
						t.Errorf("%s was requested %d times", npt, n)
					}
				}
			})
		})
	}
}
