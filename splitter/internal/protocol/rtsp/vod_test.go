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
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/wire"
	"weir/splitter/internal/live"
	"weir/splitter/internal/netio"
	"weir/splitter/internal/vod"
)

// Viewers on demand are exactly where they want to be. Numbers and time stamps go on wherever they go.
func TestVODSeekAndPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		p := c.newPlayer(t, "")
		at := func(want float64) {
			t.Helper()
			if p.rangeStart != want {
				t.Errorf("plays from %v, want %v", p.rangeStart, want)
			}
		}
		p.play("npt=0.000-")
		at(0)
		p.watch(2 * time.Second)
		if p.position < 1.9 || p.position > 2.1 {
			t.Errorf("after 2 s, the picture of %v s was shown", p.position)
		}
		p.Request(200, "PAUSE", "")
		time.Sleep(time.Hour)
		paused := p.last
		p.play("")
		if jump := p.rtpTime[0] - paused[0]; jump > 90000/20 {
			t.Errorf("time stamps have gone on by %d during a pause", jump)
		}
		if p.rangeStart < 1.9 || p.rangeStart > 2.1 {
			t.Errorf("goes on at %v s", p.rangeStart)
		}
		p.watch(time.Second)
		p.play("npt=30.5-")
		at(30)
		p.watch(time.Second)
		if p.position < 30.9 || p.position > 31.1 {
			t.Errorf("a second after 30 s, the picture of %v s was shown", p.position)
		}
		p.play("npt=55-60")
		at(55)
		p.watch(4900 * time.Millisecond)
		for p.byes < 2 {
			p.check(p.Frame())
		}
		if p.position != 59.96 {
			t.Errorf("the last picture is that of %v s", p.position)
		}
		p.play("") // it begins anew
		at(0)
		p.Request(457, "PLAY", "", "Range", "npt=61-")
		p.Request(200, "TEARDOWN", "")
	})
}

// Viewers of a film share what was read of it.
func TestVODAssetIsReadOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		for n := range 5 {
			p := c.newPlayer(t, "")
			p.play("npt=20-")
			p.watch(time.Second)
			if st := c.cfg.Feeds.Status(); st.Viewers != n+1 || len(st.Feeds) != 1 || st.Feeds[0].Path != "/film" || st.Feeds[0].Watching != n+1 || st.Feeds[0].Saved != n || st.SentBytes == 0 {
				t.Errorf("with %d viewers the status is %+v", n+1, st)
			}
			for _, v := range c.cfg.Feeds.Status().Feeds[0].Viewers {
				if at := *v.PositionS - 20; at < 0.9 || at > float64(n)+1.1 {
					t.Errorf("viewer %d is at %v s", n, *v.PositionS)
				}
			}
			go io.Copy(io.Discard, p.Conn) //nolint:errcheck // until it is closed
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		delete(c.reads, "bytes=0-0") // that asks whether it is still the same film
		for npt, n := range c.reads {
			if n > 1 {
				t.Errorf("%s is read %d times", npt, n)
			}
		}
		if len(c.reads) < 4 {
			t.Errorf("only %v were read", c.reads)
		}
	})
}

// Who finds no room for a place of their own is told so. There is room for all who watch the same, and again when others have left.
func TestVODMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixtureWith(t, vod.Options{Titles: []string{"/film=http://origin/film.mp4"}, Memory: 1})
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
			t.Error("what is played takes no room")
		}
		other.Request(200, "TEARDOWN", "")
		synctest.Wait()
		if n := c.cfg.VOD.PlayoutBytes(); n != 0 {
			t.Errorf("%d bytes are left of viewers who have gone", n)
		}
		one.play("")
	})
}

// Viewers near on demand join the closest channel, whose picture is shown at the right time. The channel is made once for all of them.
func TestNearVOD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "#mode=near,every=10s")
		p := c.newPlayer(t, "")
		p.isNearVOD = true
		joins := func(npt string) {
			t.Helper()
			want := 0.0
			fmt.Sscanf(npt, "npt=%g-", &want) //nolint:errcheck // it is the beginning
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
				t.Errorf("a feed is called %s", f.Path)
			}
			if f.Watching > 0 && math.Abs(*f.PositionS-p.position) > 0.1 {
				t.Errorf("%s shows %v s, and says that it is at %v s", f.Path, p.position, *f.PositionS)
			}
			watched += f.Watching
		}
		if st.Viewers != 1 || watched != 1 {
			t.Errorf("one viewer is counted as %d, %d of them on channels", st.Viewers, watched)
		}
		p.play("npt=55-") // to the end
		for p.byes < 2 {
			p.check(p.Frame())
		}
		p.Request(200, "TEARDOWN", "")
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := len(c.cfg.Feeds.All()); n > 0 {
			t.Errorf("%d channels go on with nobody there", n)
		}
	})
}

// GStreamer goes on by its own clock after a pause: it gets just what it has paused at.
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
			t.Errorf("paused at %v s, it goes on at %v s", paused, p.position-0.2)
		}
	})
}

// Films that a file lists are a live stream, and so is each channel of a film.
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
			if text := p.Texts.String(); !strings.Contains(text, "Range: npt=now-") || strings.Contains(text, "npt=0-") {
				t.Errorf("%s is no live stream:\n%s", path, text)
			}
			p.Request(200, "TEARDOWN", "")
		}
		time.Sleep(100 * time.Millisecond) // the first one has gone for sure, and the second one lingers
		synctest.Wait()
		if st := c.cfg.Feeds.Status(); len(st.Feeds) != 1 || st.Feeds[0].Title != "film" {
			t.Errorf("the status has %+v", st.Feeds)
		}
		p := c.connect(t, "/film/near/4", "") // a minute has four channels
		p.Request(404, "DESCRIBE", "")
	})
}

// Viewers whose time is over are told goodbye.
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

// Players listen no more once their connection has ended: a goodbye over UDP has a head start.
func TestVODByeLeadTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		sendVODByes([]*vodSession{{udp: true}, {udp: true}})
		if took := time.Since(start); took != netio.ByeLeadTime {
			t.Errorf("the connection ends %v after the goodbye, want %v", took, netio.ByeLeadTime)
		}
	})
}

// A viewer who waits for a channel is counted once.
func TestViewerIsCountedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "#mode=near,every=10s")
		p := c.newPlayer(t, "")
		p.isNearVOD = true
		p.Send("PLAY", "", "Range", "npt=30-")
		for range 20 {
			synctest.Wait()
			if st := c.cfg.Feeds.Status(); st.Viewers != 1 || metricValue(t, c.Server, "viewers") != 1 {
				t.Fatalf("one viewer is counted as %d, and by metrics as %v", st.Viewers, metricValue(t, c.Server, "viewers"))
			}
			time.Sleep(time.Millisecond)
		}
		p.ReadResponse()
	})
}

// Who has gone to another channel stays when the one before ends.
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

// A film plays while somebody waits for a live stream of its path, which may turn out to be none.
func TestVODDoesNotWaitForLiveLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		c.streams.DialFunc = func(ctx context.Context, _ proxy.DialRequest) (*proxy.Link, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		go c.cfg.Feeds.Open(t.Context(), live.Key{Path: "/film"}) //nolint:errcheck // there is none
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

// Who has only asked for a film does not keep it: its tables take megabytes.
func TestDescribeRetainsNoAsset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		out := newConn(c.Server, proxy.NewRTSPConn(pipeConn{}, &wire.Request{}, &proxy.Viewer{}, nil, nil))
		f, err := out.vodStreamFor(t.Context(), &proxy.Viewer{Method: "DESCRIBE", Path: "/film"})
		proxytest.Must(t, err)
		if again, err := out.vodStreamFor(t.Context(), &proxy.Viewer{Method: "SETUP", Path: "/film"}); again != f || err != nil {
			t.Errorf("SETUP is about another film than DESCRIBE: %v", err)
		}
		runtime.KeepAlive(f)
		runtime.GC()
		if out.lastAsset.Value() != nil {
			t.Error("the connection keeps the film")
		}
	})
}

// A film stands still while its origin is away, and goes on when that is back: no picture is lost, and none comes in a heap.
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
			t.Errorf("29 s of film have taken %v, with %d goodbyes", took, p.byes)
		}
		c.locked(func() { c.isOriginDown = true })
		for p.byes < 2 { // it does not come back
			p.check(p.Frame())
		}
	})
}

// A film that is stored anew as it was plays on.
func TestVODSurvivesETagChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "")
		p := c.newPlayer(t, "")
		p.play("npt=0-")
		p.watch(time.Second)
		c.locked(func() { c.etag = `"two"` })
		p.watch(20 * time.Second)
		if p.position < 20 || p.byes > 0 {
			t.Errorf("it has ended at %v s", p.position)
		}
	})
}

// Somebody who seeks all the time and reads nothing meanwhile is no slow viewer yet.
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
				t.Fatalf("answered %d", res.Code)
			}
		}
	})
}

// Whoever may have recordings only gets films, and no channel of them.
func TestRecordingsOnlyViewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVODFixture(t, "#mode=near,every=10s")
		p := c.connectAs(t, &proxy.Viewer{Path: "/film", Recorded: true})
		p.WatchBoth()
		p.Frame()
		for _, path := range []string{"/film/near/0", "/cam"} {
			v := &proxy.Viewer{Path: path, Recorded: true}
			if first := (&wire.Request{Method: "OPTIONS"}); !c.isForNextMode(t.Context(), proxy.NewRTSPConn(nil, first, v, nil, nil)) {
				t.Errorf("%s is not left to the next rung", path)
			}
		}
	})
}

// A library may have the paths of streams, too: these play though the origin of films is away.
func TestVODPathDoesNotHideLiveStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, stream := newVODFixture(t, "").cfg.VOD.Channel("/film/near/0")
		c := newVODFixture(t, "")
		c.isOriginDown = true
		c.connect(t, "/film", "").Request(503, "DESCRIBE", "")
		c.streams.DialFunc = stream.DialRTSP
		time.Sleep(time.Minute) // it is remembered for a while that there is none
		p := c.connect(t, "/film", "")
		p.WatchBoth()
		p.Frame()
		if text := p.Texts.String(); !strings.Contains(text, "Range: npt=now-") {
			t.Errorf("that is no stream:\n%s", text)
		}
		c.locked(func() { c.isOriginDown = false })
		if text := string(c.connect(t, "/film", "").Request(200, "DESCRIBE", "").Body); !strings.Contains(text, "npt=now-") {
			t.Errorf("a stream that plays is hidden by a film:\n%s", text)
		}
	})
}

// Fifty viewers go from place to place. All that comes is shown at its time, numbers go on, and the film's origin is asked for each range
// once. (TestSeeksInFilms of cmd/weir/e2e/bench does it for as long as it is told, over real sockets.)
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
					if n > 1 && npt != "bytes=0-0" { // whether it is still that film: a cache answers that
						t.Errorf("%s was asked for %d times", npt, n)
					}
				}
			})
		})
	}
}
