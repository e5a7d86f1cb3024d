package splitter_test

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// A cdn loads every file that an edge lists for low latency, for MPEG-TS and for DASH, again and again. It fails the
// test if one is missing, or if a media file gets a second content.
type cdn struct {
	e     *simEdge
	files map[string]string

	mu          sync.Mutex
	playlist    string
	lastPart    time.Time
	longestWait time.Duration // for a part
}

var (
	listedFile  = regexp.MustCompile(`(?m)(?:^|PART:.*URI="|MAP:URI=")(weir_[^"\n]+)`)
	dashSegment = regexp.MustCompile(`media="([^"]+)"><SegmentTimeline><S t="(\d+)"`)
)

func (e *simEdge) startCDN() (c *cdn, stop func()) {
	c = &cdn{e: e, files: map[string]string{}}
	low, ts := "weir_low.m3u8", "weir_plain.ts.m3u8"
	if e.c.members != nil {
		low, ts = "weir_low_video-2.m3u8", "weir_plain_video-2_with-original.ts.m3u8"
	}
	return c, proxytest.Background(e.c.t, func(ctx context.Context) error {
		for round := 0; ctx.Err() == nil && !e.c.t.Failed(); round++ {
			playlist := c.load(low)
			for _, m := range listedFile.FindAllStringSubmatch(playlist+c.load(ts), -1) {
				if _, isKnown := c.files[m[1]]; !isKnown || round%16 == 0 {
					c.load(m[1])
				}
			}
			for _, m := range dashSegment.FindAllStringSubmatch(c.load("manifest.mpd"), -1) {
				c.load(strings.Replace(m[1], "$Time$", m[2], 1))
			}
			c.note(playlist)
			time.Sleep(130 * time.Millisecond)
		}
		return nil
	})
}

func (c *cdn) load(name string) string {
	t := c.e.c.t
	res, err := c.e.client.Get("http://edge/cam/" + name)
	if err != nil {
		t.Error(err)
		return ""
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	known, isKnown := c.files[name]
	switch {
	case err != nil || res.StatusCode != 200:
		t.Errorf("after %v, %s at %s: %s, %v", time.Since(c.e.c.began), name, c.e.name, res.Status, err)
	case isKnown && known != string(body):
		t.Errorf("after %v, %s at %s has another content", time.Since(c.e.c.began), name, c.e.name)
	case !strings.HasSuffix(name, ".m3u8") && name != "manifest.mpd":
		c.files[name] = string(body)
	}
	return string(body)
}

func (c *cdn) note(playlist string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if playlist == c.playlist {
		return
	}
	if !c.lastPart.IsZero() {
		c.longestWait = max(c.longestWait, time.Since(c.lastPart))
	}
	c.playlist, c.lastPart = playlist, time.Now()
}

// checkSeamless checks that parts have kept coming, and that the playlist has no discontinuity unless one is expected.
func (c *cdn) checkSeamless(what string, maxWait time.Duration, mayBreak bool) {
	c.e.c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	hasBreak := strings.Contains(c.playlist, "DISCONTINUITY\n") || between(c.playlist, "ITY-SEQUENCE:", "\n") != "0"
	if wait := max(c.longestWait, time.Since(c.lastPart)); wait > maxWait || (hasBreak && !mayBreak) {
		c.e.c.t.Errorf("%s: %s has waited %v for a part of\n%s", what, c.e.name, wait, c.playlist)
	}
}

// forEachShow runs a test for a stream, a ladder and a time-shifted stream, at several times within a segment.
func forEachShow(t *testing.T, test func(t *testing.T, c *simCluster, what string, warmUp time.Duration)) {
	for _, kind := range []string{"stream", "ladder", "time-shift"} {
		for offset := time.Duration(0); offset < 2*time.Second; offset += 530 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				c := newSimCluster(t, 0)
				c.hasSpeech = true
				switch kind {
				case "ladder":
					c.members = []string{"/main", "/sub"}
				case "time-shift":
					c.timeshift = "/cam=1m"
				}
				test(t, c, fmt.Sprint(kind, " at ", offset), 12*time.Second+offset)
			})
		}
	}
}

// startShow returns the packager, and an edge for HLS players. The next owner of the paths has only an RTSP viewer.
func (c *simCluster) startShow() (packager, spare *simEdge) {
	packager = c.add("packager")
	readBody(c.t, packager.get(c.t, "/cam/index.m3u8"))
	spare = c.add("spare")
	owner := c.add("owner")
	owner.watch(c.t, "/cam")
	time.Sleep(time.Second)
	return packager, spare
}

func TestSpareContinuesWhenThePackagerFails(t *testing.T) {
	forEachShow(t, func(t *testing.T, c *simCluster, what string, warmUp time.Duration) {
		packager, spare := c.startShow()
		player, stop := c.startPlayer(spare)
		defer stop()
		cdn, stop := spare.startCDN()
		defer stop()
		time.Sleep(warmUp)
		if st := packager.feedStatus("/cam"); st.Packager != "packager" || !slices.Equal(st.Spares, []string{"spare"}) {
			t.Errorf("%s: the packager is %q, and the spares are %q", what, st.Packager, st.Spares)
		}
		packager.cutOff(true)
		packager.stopSplitter()
		c.settle(what, time.Now(), player)
		if t.Failed() {
			return // the feed may be gone
		}
		cdn.checkSeamless(what, 2*time.Second, true) // the camera's new session starts with its next keyframe
		changes := spare.seamlessChanges()
		if st := spare.feedStatus("/cam"); st.Packager != "spare" || len(st.Spares) > 0 || changes != 1 {
			t.Errorf("%s: after %v changes, the packager is %q, and the spares are %q", what, changes, st.Packager, st.Spares)
		}
	})
}

func TestDrainNeedsNoDiscontinuity(t *testing.T) {
	forEachShow(t, func(t *testing.T, c *simCluster, what string, warmUp time.Duration) {
		packager, spare := c.startShow()
		player, stop := c.startPlayer(spare)
		defer stop()
		cdn, stop := spare.startCDN()
		defer stop()
		time.Sleep(warmUp)
		began := time.Now()
		packager.shutDown()
		c.settle(what, began, player)
		cdn.checkSeamless(what, time.Second, false)
	})
}

// Every edge claims a ladder. The first spare gets the window before it hears of the drain, and must keep its rank.
func TestDrainMovesALadderOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		c.members = []string{"/main", "/sub"}
		packager := c.add("packager")
		readBody(t, packager.get(t, "/cam/index.m3u8"))
		spares := []*simEdge{c.add("a"), c.add("b")}
		for _, e := range spares {
			_, stop := c.startPlayer(e)
			defer stop()
		}
		time.Sleep(10 * time.Second)
		packager.shutDown()
		time.Sleep(10 * time.Second)
		if a, b := spares[0].seamlessChanges(), spares[1].seamlessChanges(); a != 1 || b != 0 {
			t.Errorf("the spares have taken over %v and %v times", a, b)
		}
	})
}

func TestOnlyTwoEdgesKeepASpare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		edges := []*simEdge{c.add("a"), c.add("b"), c.add("c"), c.add("packager")}
		var stops []func()
		for _, e := range edges {
			_, stop := c.startPlayer(e)
			defer stop()
			stops = append(stops, stop)
		}
		expect := func(want ...string) {
			t.Helper()
			time.Sleep(15 * time.Second)
			got := edges[3].feedStatus("/cam").Spares
			if slices.Sort(got); len(got) != 2 || (want != nil && !slices.Equal(got, want)) {
				t.Errorf("the spares are %q, want two, or %q", got, want)
			}
		}
		expect()
		stops[0]()
		expect("b", "c")
	})
}

// seamlessChanges returns how many streams the edge has continued frame by frame, or -1 after any other change.
func (e *simEdge) seamlessChanges() float64 {
	families, err := e.reg.Gather()
	proxytest.Must(e.c.t, err)
	for _, f := range families {
		if f.GetName() == "weir_splitter_packager_changes_total" && f.GetMetric()[0].GetCounter().GetValue() == 0 {
			return f.GetMetric()[1].GetCounter().GetValue()
		}
	}
	return -1
}
