package admission

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// flatOrigin has the playlists of channels, of ladders such as /hls/news-abr.m3u8, and of their variants.
func flatOrigin(path string) (text string, files []string) {
	name := strings.TrimSuffix(path, ".m3u8")
	if strings.HasSuffix(name, "-abr") {
		return fmt.Sprintf("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\n%s_lo.m3u8\n"+
			"#EXT-X-STREAM-INF:BANDWIDTH=2\n%[1]s_hi.m3u8\n", name), nil
	}
	files = []string{name + "-1.ts", "/ads/spot.ts", "/above" + name + "-2.mp4"}
	return "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n" + strings.Join(files, "\n#EXTINF:2,\n") + "\n", files
}

// play requests the named playlists and their files for a viewer, and returns the first refusal.
func (e *rosterEdge) play(viewer int, names ...string) error {
	for _, name := range names {
		text, files := flatOrigin(name + ".m3u8")
		for _, path := range append([]string{name + ".m3u8"}, files...) {
			if err := e.serve(proxytest.NewViewer("http", path, viewer)); err != nil {
				return err
			}
			e.streams.Add(name+".m3u8", []byte(text))
		}
	}
	return nil
}

func (c *rosterCluster) wantTitles(want map[string]int) {
	c.t.Helper()
	advance(sampleInterval)
	got := map[string]int{}
	for _, e := range c.edges {
		for title, a := range e.Audiences() {
			got[title] += a.Viewers
		}
	}
	maps.DeleteFunc(got, func(_ string, n int) bool { return n == 0 })
	if !maps.Equal(got, want) {
		c.t.Errorf("the viewers are %v, want %v", got, want)
	}
}

func wantFull(t *testing.T, err error) {
	t.Helper()
	if proxytest.ReasonOf(err) != proxy.Full {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestChannelsInOneFolderHaveTheirOwnLimits(t *testing.T) {
	for _, n := range []int{1, 3} {
		withRosters(t, n, false, []string{"-admission.per-stream=2"}, func(t *testing.T, c *rosterCluster) {
			play := func(viewer int, name string) error { return c.edges[viewer%n].play(viewer, name) }
			proxytest.Must(t, play(1, "/hls/news"))
			proxytest.Must(t, play(2, "/hls/news"))
			c.wantTitles(map[string]int{"/hls": 2})
			proxytest.Must(t, play(3, "/hls/sport"))
			advance(sampleInterval)
			c.wantTitles(map[string]int{"/hls/news": 2, "/hls/sport": 1})
			wantFull(t, play(4, "/hls/news"))
			wantFull(t, play(3, "/hls/news"))
			proxytest.Must(t, play(1, "/hls/sport"))
			c.wantTitles(map[string]int{"/hls/news": 1, "/hls/sport": 2})
			if n > 1 {
				wantViewers(t, c.edges, 3)
			}
		})
	}
}

func TestPlayerCountsOnceWithoutItsMultivariantPlaylist(t *testing.T) {
	flags := []string{"-admission.per-client=1", "-admission.per-stream=1"}
	withRosters(t, 1, false, flags, func(t *testing.T, c *rosterCluster) {
		e := c.edges[0]
		proxytest.Must(t, e.play(1, "/a/x-abr_lo", "/a/x-abr_hi", "/a/x-abr_lo"))
		c.wantTitles(map[string]int{"/a/x-abr_lo": 1})
		wantFull(t, e.play(2, "/a/master"))
		wantFull(t, e.play(2, "/a/x-abr", "/a/x-abr_hi"))
		for range 60 {
			proxytest.Must(t, e.play(1, "/a/x-abr_lo", "/a/x-abr_hi"))
			advance(2 * time.Second)
		}
		c.wantTitles(map[string]int{"/a": 1})
	})
}

// The players of a full ladder return to an edge that has restarted. TestViewerCannotReturnToAFullChannel is the twin.
func TestFullLadderSwitchesRenditionsAfterARestart(t *testing.T) {
	const players = 3
	flags := []string{"-admission.per-client=1", fmt.Sprint("-admission.per-stream=", players)}
	for seed := range uint64(20) {
		withRosters(t, 1, false, flags, func(t *testing.T, c *rosterCluster) {
			e, random := c.edges[0], rand.New(rand.NewPCG(seed, 0))
			keepSwitching := func() {
				for n := range 40 * players {
					proxytest.Must(t, e.play(1+n%players, []string{"/a/x-abr_lo", "/a/x-abr_hi"}[random.IntN(2)]))
					advance(time.Second)
				}
				if got := e.CountViewers("/a"); got != players {
					t.Errorf("seed %d: %d viewers", seed, got)
				}
			}
			proxytest.Must(t, e.serve(proxytest.NewViewer("http", "/a/x-abr_hi-1.ts", 1+random.IntN(players))))
			keepSwitching()
			wantFull(t, e.play(players+1, "/a/x-abr", "/a/x-abr_lo"))
			keepSwitching()
			c.wantTitles(map[string]int{"/a": players})
		})
	}
}

func TestSessionKeepsTheChannelOfItsPlaylist(t *testing.T) {
	withRosters(t, 1, false, []string{"-admission.per-stream=3"}, func(t *testing.T, c *rosterCluster) {
		e := c.edges[0]
		for viewer := 1; viewer <= 6; viewer++ {
			top, variant := []string{"/h/a.m3u8", "/h/b.m3u8"}[viewer%2], fmt.Sprintf("/h/%016d/v", viewer)
			proxytest.Must(t, e.serve(proxytest.NewViewer("http", top, viewer)))
			e.streams.Add(top, []byte("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\n"+variant+".m3u8\n"))
			proxytest.Must(t, e.play(viewer, variant))
		}
		c.wantTitles(map[string]int{"/h/a": 3, "/h/b": 3})
		wantFull(t, e.serve(proxytest.NewViewer("http", "/h/a.m3u8", 7)))
	})
}

func TestOneAddressPlaysSeveralChannels(t *testing.T) {
	withRosters(t, 1, false, []string{"-admission.per-stream=1"}, func(t *testing.T, c *rosterCluster) {
		e := c.edges[0]
		keepPlaying := func(names ...string) {
			for range 10 {
				proxytest.Must(t, e.play(1, names...))
				advance(2 * time.Second)
			}
		}
		keepPlaying("/hls/a", "/hls/b", "/hls/c")
		c.wantTitles(map[string]int{"/hls/a": 1, "/hls/b": 1, "/hls/c": 1})
		for _, name := range []string{"/hls/a", "/hls/b", "/hls/c"} {
			wantFull(t, e.play(2, name))
			if e.CountViewers(name) != 1 || e.CountViewers("/hls") != 1 {
				t.Errorf("%s or its folder has no viewer", name)
			}
		}
		keepPlaying("/hls/b")
		c.wantTitles(map[string]int{"/hls/b": 1})
		proxytest.Must(t, e.play(2, "/hls/a"))
	})
}

func TestFilesInOtherFoldersTakeNoSlot(t *testing.T) {
	withRosters(t, 1, false, []string{"-admission.max-viewers=2"}, func(t *testing.T, c *rosterCluster) {
		e := c.edges[0]
		for range 2 {
			proxytest.Must(t, e.play(1, "/a/index"))
			proxytest.Must(t, e.play(2, "/b/index"))
		}
		c.wantTitles(map[string]int{"/a": 1, "/b": 1})
		wantFull(t, e.serve(proxytest.NewViewer("http", "/ads/spot.ts", 3)))
		wantFull(t, e.serve(proxytest.NewViewer("http", "/above/b/index-2.mp4", 1)))
	})
}

func TestBlockOfAFolderCoversItsChannels(t *testing.T) {
	for _, name := range []string{"/hls", "/hls/b"} {
		withRosters(t, 1, false, nil, func(t *testing.T, c *rosterCluster) {
			e, v := c.edges[0], proxytest.NewViewer("http", "/", 1)
			proxytest.Must(t, e.play(1, "/hls/a", "/hls/b"))
			e.AddBlocks([]Block{{Client: v.Addr.Addr(), Stream: name, Until: time.Now().Add(time.Hour)}})
			if err := e.play(1, "/hls/b"); proxytest.ReasonOf(err) != proxy.Banned {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}

func TestViewerCannotReturnToAFullChannel(t *testing.T) {
	withRosters(t, 1, false, []string{"-admission.per-stream=1"}, func(t *testing.T, c *rosterCluster) {
		e := c.edges[0]
		proxytest.Must(t, e.play(1, "/hls/a", "/hls/b"))
		advance(overlapTimeout + 2*sampleInterval)
		proxytest.Must(t, e.play(2, "/hls/a"))
		wantFull(t, e.play(1, "/hls/a"))
	})
}

// What looks like a switch may be a second player at the same address.
func TestViewerKeepsItsPlaceBesideASecondPlayer(t *testing.T) {
	withRosters(t, 1, false, []string{"-admission.per-stream=1"}, func(t *testing.T, c *rosterCluster) {
		e := c.edges[0]
		proxytest.Must(t, e.play(1, "/hls/a"))
		for range 20 {
			proxytest.Must(t, e.play(1, "/hls/b"))
			wantFull(t, e.play(2, "/hls/a"))
			advance(time.Second)
			proxytest.Must(t, e.play(1, "/hls/a"))
			wantFull(t, e.play(2, "/hls/b"))
			advance(time.Second)
		}
	})
}

func TestObservedRateStandsInForADeclaredOne(t *testing.T) {
	g := newTestGate(t)
	g.streams.Add("/b/master.m3u8", []byte("#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,URI=\"en.m3u8\"\n"+
		"#EXT-X-STREAM-INF:BANDWIDTH=3000000\nhi.m3u8\n"))
	for name, want := range map[string]proxy.BitRate{"/a/cam": 1e6, "/b/hi": 3e6, "/b/en": 0} {
		text, files := flatOrigin(name + ".m3u8")
		g.streams.Add(name+".m3u8", []byte(text))
		g.streams.Observe(files[0], 250_000)
		for _, path := range []string{name + ".m3u8", files[0]} {
			if got := g.identify(proxytest.NewViewer("http", path, 1)).rate; got != withOverhead(want) {
				t.Errorf("%s: got %v, want %v", path, got, withOverhead(want))
			}
		}
	}
}

func TestRefusedPlayerIsKnownButScannerIsNoPlayer(t *testing.T) {
	withRosters(t, 1, false, nil, func(t *testing.T, c *rosterCluster) {
		e := c.edges[0]
		for _, path := range []string{"/hls/a.m3u8", "/hls/a-1.ts"} {
			v := proxytest.NewViewer("http", path, 1)
			v.Subject = "ann"
			proxytest.Must(t, e.serve(v))
		}
		proxytest.Must(t, e.serve(proxytest.NewViewer("http", "/hls/a.m3u8", 2)))
		for client, want := range map[int]bool{1: true, 2: false, 3: false} {
			if _, got := e.StreamOf(proxytest.NewViewer("http", "/hls/unlisted.ts", client)); got != want {
				t.Errorf("client %d is a player: %v", client, got)
			}
		}
	})
}
