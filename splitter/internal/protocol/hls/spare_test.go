package hls

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/timeshift"
)

func TestSpareNeedsMemoryAndAPackagerThatGivesCopies(t *testing.T) {
	f := func(name string, wantsSpare bool, change func(*packagingEdge, *Config)) {
		synctest.Test(t, func(t *testing.T) {
			e := &packagingEdge{}
			e.Upstream = proxytest.Env(t).Upstream
			e.out, e.feeds = newRadio(t, nil, 0), livetest.NewRegistry(t, live.RegistryConfig{}, nil)
			_, err := e.out.ensureBackend()
			proxytest.Must(t, err)
			o := newRadio(t, e, 0)
			o.cfg.spares = &spareBudget{limit: 1 << 20}
			change(e, o.cfg)
			playAll(0, 350, o, e.out)
			p, err := o.enter(&proxy.Viewer{})
			proxytest.Must(t, err)
			playAll(350, 600, o, e.out)
			textOf(t, o, "/"+hls.StandardPlaylist)
			used := o.cfg.spares.used.Load()
			if hasSpare := len(o.feed.Spares()) > 0; hasSpare != wantsSpare || hasSpare != (used > 0) {
				t.Errorf("%s: the edge has a spare: %t, in %d bytes", name, hasSpare, used)
			}
			o.players.done(p)
			<-time.After(time.Minute)
			playAll(600, 602, o, e.out)
			if used := o.cfg.spares.used.Load(); used != 0 || len(o.feed.Spares()) > 0 {
				t.Errorf("%s: without viewers, a spare has %d bytes", name, used)
			}
		})
	}
	f("there is room", true, func(*packagingEdge, *Config) {})
	f("there is none", false, func(_ *packagingEdge, c *Config) { c.spares.limit = 1 << 10 })
	f("the packager is older", false, func(e *packagingEdge, _ *Config) { e.isOlder = true })
	f("only the packager can record", false, func(_ *packagingEdge, c *Config) {
		var err error
		c.Timeshift, err = timeshift.New(timeshift.Config{Directory: recordingEdge{}, Log: zap.NewNop()})
		proxytest.Must(t, err)
	})
}

// A recordingEdge is a directory in which another edge has a minute of every stream.
type recordingEdge struct{ proxy.Directory }

func (recordingEdge) Holders(string) []proxy.Holder {
	return []proxy.Holder{{Edge: "edge b", Rank: uint64(time.Minute)}}
}

// newSpareOfPackager is newPeerOfPackager for an edge with a spare, up to frame 700.
func newSpareOfPackager(t *testing.T) (*feedOutput, *packagingEdge) {
	o, e := newPeerOfPackager(t)
	o.cfg.spares = &spareBudget{limit: 1 << 20}
	_, err := o.enter(&proxy.Viewer{})
	proxytest.Must(t, err)
	playAll(460, 700, o, e.out)
	if len(o.feed.Spares()) == 0 {
		t.Fatal("the edge has no spare")
	}
	return o, e
}

func TestSpareAnswersAsSoonAsThePackagerIsExcluded(t *testing.T) {
	f := func(name string, fail func(*packagingEdge), wantsWait bool) {
		synctest.Test(t, func(t *testing.T) {
			o, e := newSpareOfPackager(t)
			fail(e)
			began := time.Now()
			textOf(t, o, "/"+hls.StandardPlaylist)
			if waited := time.Since(began); (waited > 0) != wantsWait {
				t.Errorf("%s: the request has waited for %v", name, waited)
			}
		})
	}
	f("the packager is excluded", func(e *packagingEdge) { e.hasFailed.Store(true) }, false)
	f("it has failed one request", func(e *packagingEdge) { e.failsOnce.Store(true) }, true)
}

func TestSpareServesNoPlaylistThatIsOlderThanItsCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, e := newSpareOfPackager(t)
		for n := 700; n < 1000; n++ {
			playAll(n, n+1, o, e.out)
			if got, want := textOf(t, o, plainPlaylist), textOf(t, e.out, plainPlaylist); got != want {
				t.Fatalf("after frame %d:\n%s\nwant:\n%s", n, got, want)
			}
		}
	})
}
