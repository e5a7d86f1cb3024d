package splitter_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// A roamingPlayer plays /cam as HLS and DASH, and sends each request to the next edge in turn. It fails the test at an
// error, or if a playlist or the timestamps go back.
type roamingPlayer struct {
	c       *simCluster
	only    atomic.Pointer[simEdge] // if set, it gets all requests
	maySkip atomic.Bool             // sequence numbers may jump ahead, with a discontinuity
	played  atomic.Int64            // segments
	turn    int

	first, last, breaks int64 // of the last playlist
	names               map[int64]string
	decodeTime          uint64 // of the last segment
	dashTime            int64  // of the last DASH segment
}

func (c *simCluster) startPlayer(only *simEdge) (p *roamingPlayer, stop func()) {
	p = &roamingPlayer{c: c, names: map[int64]string{}}
	p.only.Store(only)
	return p, proxytest.Background(c.t, func(ctx context.Context) error {
		for ctx.Err() == nil && !c.t.Failed() {
			p.reloadPlaylist()
			p.reloadManifest()
			time.Sleep(430 * time.Millisecond)
		}
		return nil
	})
}

func (p *roamingPlayer) get(name string) string {
	e := p.only.Load()
	for e == nil {
		p.c.update(func() {
			if p.turn++; !p.c.edges[p.turn%len(p.c.edges)].isGone {
				e = p.c.edges[p.turn%len(p.c.edges)]
			}
		})
	}
	res, err := e.client.Get("http://edge/cam/" + name)
	if err != nil {
		p.c.t.Errorf("%s at %s: %v", name, e.name, err)
		return ""
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != 200 {
		p.c.t.Errorf("after %v, %s at %s: %s, %v", time.Since(p.c.began), name, e.name, res.Status, err)
		return ""
	}
	return string(body)
}

func (p *roamingPlayer) reloadPlaylist() {
	name := "weir_plain.m3u8"
	if p.c.members != nil {
		name = "weir_plain_video-2.m3u8"
	}
	text := p.get(name)
	if text == "" {
		return
	}
	n, _ := strconv.ParseInt(between(text, "MEDIA-SEQUENCE:", "\n"), 10, 64)
	breaks, _ := strconv.ParseInt(between(text, "DISCONTINUITY-SEQUENCE:", "\n"), 10, 64)
	if n < p.first || p.last > 0 && n > p.last+1 && (!p.maySkip.Load() || breaks <= p.breaks) {
		p.c.t.Errorf("after segments %d to %d with %d discontinuities:\n%s", p.first, p.last, p.breaks, text)
	}
	if n > p.last+1 {
		p.decodeTime = 0
	}
	p.first = n
	for line := range strings.FieldsSeq(text) {
		if line == "#EXT-X-DISCONTINUITY" {
			breaks++
		} else if line[0] != '#' {
			p.playSegment(n, line)
			n++
		}
	}
	if n-1 < p.last {
		p.c.t.Errorf("after segment %d:\n%s", p.last, text)
	}
	p.last, p.breaks = n-1, breaks
	p.get(between(text, `MAP:URI="`, `"`))
	p.get(p.names[p.first])
}

func (p *roamingPlayer) playSegment(n int64, name string) {
	if old, ok := p.names[n]; ok {
		if old != name {
			p.c.t.Errorf("segment %d was %s, and is %s", n, old, name)
		}
		return
	}
	p.names[n] = name
	if _, tfdt, ok := strings.Cut(p.get(name), "tfdt"); ok {
		at := binary.BigEndian.Uint64([]byte(tfdt[4:12]))
		if at < p.decodeTime {
			p.c.t.Errorf("%s is decoded at %d, and the previous segment at %d", name, at, p.decodeTime)
		}
		p.decodeTime = at
		p.played.Add(1)
	}
}

var timelineEntry = regexp.MustCompile(`<S t="(\d+)" d="(\d+)"`)

// reloadManifest fetches the oldest and the newest video segment.
func (p *roamingPlayer) reloadManifest() {
	video, _, _ := strings.Cut(p.get("manifest.mpd"), "</SegmentTimeline>")
	entries := timelineEntry.FindAllStringSubmatch(video, -1)
	if entries == nil {
		return
	}
	oldest, newest := entries[0][1], entries[len(entries)-1][1]
	for _, at := range []string{oldest, newest} {
		p.get(strings.Replace(between(video, `media="`, `"`), "$Time$", at, 1))
	}
	at, _ := strconv.ParseInt(newest, 10, 64)
	if at < p.dashTime && !p.maySkip.Load() {
		p.c.t.Errorf("the DASH timeline went back from %d to %d", p.dashTime, at)
	}
	p.dashTime = at
}

// settle lets ten seconds pass since the given time, and checks that the camera then has one session per stream, and
// that the players advance.
func (c *simCluster) settle(what string, since time.Time, players ...*roamingPlayer) {
	c.t.Helper()
	time.Sleep(time.Until(since.Add(10 * time.Second)))
	c.update(func() {
		if c.sessions != max(1, len(c.members)) {
			c.t.Errorf("%s: the camera has %d sessions", what, c.sessions)
		}
	})
	for _, p := range players {
		before := p.played.Load()
		if time.Sleep(3 * time.Second); p.played.Load() == before {
			c.t.Errorf("%s: a player got no segment for 3 s", what)
		}
	}
}

// checkPlaysOn checks that an RTSP viewer still plays, that its video has never paused for longer than maxPause, and
// that it has continued only at keyframes.
func checkPlaysOn(t *testing.T, w *edgetest.Watcher, maxPause time.Duration) {
	t.Helper()
	all := w.Received(0)
	checkContinuity(t, all, 90000, true)
	frames := slices.DeleteFunc(all, func(p edgetest.Packet) bool { return !p.Marker })
	number := func(p edgetest.Packet) uint16 { return binary.BigEndian.Uint16(p.Head[len(p.Head)-2:]) }
	for i, p := range frames[1:] {
		if pause := p.At.Sub(frames[i].At); pause > maxPause {
			t.Errorf("the video paused for %v", pause)
		}
		if number(p) != number(frames[i])+1 && !bytes.HasPrefix(p.Head, []byte{0x65}) {
			t.Errorf("frame %d follows frame %d, and is no keyframe", number(p)&0x7fff, number(frames[i])&0x7fff)
		}
	}
	if last := frames[len(frames)-1].At; w.Err() != nil || time.Since(last) > 2*frameInterval {
		t.Errorf("the last frame arrived %v ago: %v", time.Since(last), w.Err())
	}
}

// The cluster grows, replaces the edge with the pull again and again, and shrinks.
func TestRollingUpdateKeepsOnePullAndAllSegments(t *testing.T) {
	// A camera with one session cannot serve two edges at once, so viewers wait for its next keyframe.
	for maxSessions, maxPause := range []time.Duration{2 * frameInterval, 2 * time.Second} {
		t.Run(fmt.Sprint("sessions=", maxSessions), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSimCluster(t, maxSessions)
				survivor, holder := c.add("survivor"), c.add("edge0")
				viewer := survivor.watch(t, "/cam")
				player, stop := c.startPlayer(nil)
				defer stop()
				c.settle("start", time.Now(), player)
				for i := range 3 {
					next := c.add(fmt.Sprint("edge", i+1))
					next.losesWindow.Store(i == 1)
					c.settle("scale-up", time.Now(), player)
					if from := next.feedStatus("/cam").Origin; from != holder.name {
						t.Errorf("the new owner pulls from %s, want %s", from, holder.name)
					}
					began := time.Now()
					holder.shutDown()
					c.settle("shutdown", began, player)
					holder = next
				}
				began := time.Now()
				holder.shutDown()
				c.settle("scale-down", began, player)
				checkPlaysOn(t, viewer, maxPause)
			})
		})
	}
}

// An edge that shuts down hands its stream over although no other edge has a viewer yet.
func TestShutdownHandsOverToIdleEdge(t *testing.T) {
	for maxSessions := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := newSimCluster(t, maxSessions)
			idle, holder := c.add("idle"), c.add("holder")
			player, stop := c.startPlayer(holder)
			defer stop()
			c.settle("start", time.Now(), player)
			holder.c.update(func() { holder.isDraining = true })
			holder.Leave(t.Context())
			player.only.Store(idle)
			holder.shutDown()
			c.settle("shutdown", time.Now(), player)
		})
	}
}

// While the edge with the pull is unreachable, a spare pulls too. Its players notice nothing of either change.
func TestDuplicatePullMergesAfterStall(t *testing.T) {
	for _, stall := range []time.Duration{1200 * time.Millisecond, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newSimCluster(t, 0)
			viewers := []*edgetest.Watcher{}
			edges := []*simEdge{c.add("a"), c.add("b"), c.add("holder")}
			for _, e := range edges {
				viewers = append(viewers, e.watch(t, "/cam"))
			}
			player, stop := c.startPlayer(nil)
			defer stop()
			c.settle("start", time.Now(), player)
			player.only.Store(edges[1])
			edges[2].cutOff(true)
			time.Sleep(stall)
			from := []string{edges[0].feedStatus("/cam").Origin, edges[1].feedStatus("/cam").Origin}
			if !slices.Equal(from, []string{"camera", "a"}) && !slices.Equal(from, []string{"b", "camera"}) {
				t.Errorf("during the stall, the spares pull from %q", from)
			}
			edges[2].cutOff(false)
			time.Sleep(time.Second)
			player.only.Store(nil)
			c.settle("stall", time.Now(), player)
			for _, w := range viewers {
				checkPlaysOn(t, w, 1500*time.Millisecond)
			}
		})
	}
}

// Both sides of a partition package the stream. Afterward all players get one playlist with higher numbers, and the
// segments of both sides stay available.
func TestPackagersMergeAfterPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		a, b := c.add("a"), c.add("b")
		a.cutOff(true)
		viewer := a.watch(t, "/cam")
		time.Sleep(time.Second)
		other := b.watch(t, "/cam")
		var players []*roamingPlayer
		var listed []string
		for _, e := range c.edges {
			p, stop := c.startPlayer(e)
			defer stop()
			p.maySkip.Store(true)
			players = append(players, p)
			time.Sleep(20 * time.Second)
		}
		for _, e := range c.edges {
			listed = append(listed, playlistURIs(readBody(t, e.get(t, "/cam/weir_plain.m3u8")))[3])
		}
		a.cutOff(false)
		healed := time.Now()
		time.Sleep(time.Second)
		for i, p := range players {
			p.only.Store(nil)
			a.get(t, "/cam/"+listed[i])
			b.get(t, "/cam/"+listed[i])
		}
		c.settle("partition", healed, players...)
		checkPlaysOn(t, viewer, 2*frameInterval)
		checkPlaysOn(t, other, 2*frameInterval)
	})
}

// The new process of an upgrade continues the playlists of the old one, which waits for that.
func TestUpgradeContinuesPlaylists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		old := c.add("old")
		player, stop := c.startPlayer(old)
		defer stop()
		c.settle("start", time.Now(), player)
		old.cutOff(true)
		player.only.Store(c.start(&simEdge{name: "new", previous: old}))
		began := time.Now()
		if old.AwaitNewProcess(t.Context()); time.Since(began) > 2*time.Second {
			t.Errorf("the old process waited for %v", time.Since(began))
		}
		old.stopSplitter()
		c.settle("upgrade", began, player)
	})
}

// Every edge with viewers of a ladder claims it. When the packager stops or is upgraded, the next one continues its
// playlists, although it hears of that only after it has been offered them.
func TestLadderContinuesAtAnotherHolder(t *testing.T) {
	for _, isUpgrade := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newSimCluster(t, 0)
			c.members = []string{"/main", "/sub"}
			packager, other := c.add("packager"), c.add("other")
			readBody(t, packager.get(t, "/cam/index.m3u8"))
			player, stop := c.startPlayer(other)
			defer stop()
			c.settle("start", time.Now(), player)
			began := time.Now()
			if isUpgrade {
				packager.LeaveShared(t.Context())
			} else {
				packager.Leave(t.Context())
			}
			if time.Since(began) > time.Second {
				t.Errorf("the handover took %v", time.Since(began))
			}
			packager.cutOff(true)
			packager.stopSplitter()
			c.settle("handover", began, player)
		})
	}
}

// A successor without a spare first works before it has opened the renditions, which is no outage.
func TestDrainLeavesTheOpenSegmentOfALadderOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		c.members, c.hasNoSpares = []string{"/main", "/sub"}, true
		packager := c.add("packager")
		readBody(t, packager.get(t, "/cam/index.m3u8"))
		other := c.add("other")
		_, stop := c.startPlayer(other)
		defer stop()
		time.Sleep(time.Until(c.began.Add(15450 * time.Millisecond)))
		packager.shutDown()
		text := readBody(t, other.get(t, "/cam/weir_plain_video-1.m3u8"))
		if strings.Count(text, "#EXTINF:") != strings.Count(text, "#EXTINF:2.0") {
			t.Errorf("want only whole segments:\n%s", text)
		}
	})
}

// The audio of a ladder has numbers of its own, which depend on where in a GOP the packager has started.
func TestColdStartOfALadderSkipsNoNumber(t *testing.T) {
	sequence := regexp.MustCompile(`#EXT-X-MEDIA-SEQUENCE:(\d+)`)
	numbers := func(text string) (first, next int) {
		first, _ = strconv.Atoi(sequence.FindStringSubmatch(text)[1])
		return first, first + strings.Count(text, "#EXTINF")
	}
	for start := time.Duration(0); start < 2*time.Second; start += 330 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			c := newSimCluster(t, 0)
			c.members, c.hasNoSpares = []string{"/main", "/sub"}, true
			time.Sleep(start)
			packager := c.add("packager")
			readBody(t, packager.get(t, "/cam/index.m3u8"))
			other := c.add("other")
			want := map[string]int{}
			for time.Since(c.began) < 15400*time.Millisecond {
				time.Sleep(500 * time.Millisecond)
				for _, name := range []string{"video-1", "video-2", "main-audio"} {
					_, want[name] = numbers(readBody(t, other.get(t, "/cam/weir_plain_"+name+".m3u8")))
				}
			}
			packager.cutOff(true)
			time.Sleep(3 * time.Second)
			for name, next := range want {
				text := readBody(t, other.get(t, "/cam/weir_plain_"+name+".m3u8"))
				if first, _ := numbers(text); first != next {
					t.Errorf("started at %v: %s does not go on with %d:\n%s", start, name, next, text)
				}
			}
		})
	}
}

// Without a spare, the stand-in has the history of only one rendition, and its players wait for the other.
func TestLadderStaysWithAPackagerThatReturnsInTime(t *testing.T) {
	var kept, moved int
	for stall := time.Second; stall < 5*time.Second; stall += 430 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			c := newSimCluster(t, 0)
			c.members, c.hasNoSpares = []string{"/main", "/sub"}, true
			packager := c.add("packager")
			readBody(t, packager.get(t, "/cam/index.m3u8"))
			player, stop := c.startPlayer(c.add("other"))
			defer stop()
			player.maySkip.Store(true)
			time.Sleep(time.Until(c.began.Add(15500 * time.Millisecond)))
			packager.cutOff(true)
			time.Sleep(500 * time.Millisecond) // for the reload in progress
			played := player.played.Load()
			time.Sleep(stall - 500*time.Millisecond)
			packager.cutOff(false)
			time.Sleep(10 * time.Millisecond)
			isWaiting := player.played.Load() == played
			c.settle("stall", time.Now(), player)
			stop()
			switch {
			case !isWaiting:
				moved++
			case player.breaks > 0:
				t.Errorf("a stall of %v ends in a discontinuity, although the player was still waiting", stall)
			default:
				kept++
			}
		})
	}
	if kept == 0 || moved == 0 {
		t.Errorf("the packager has kept the stream after %d stalls, and lost it after %d", kept, moved)
	}
}

// While a duplicate pull moves to the older one, that one loses the camera and moves to the duplicate.
func TestEdgesDoNotKeepPullingFromEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		older, younger := c.add("older"), c.add("younger")
		older.cutOff(true)
		older.watch(t, "/cam")
		time.Sleep(time.Second)
		younger.watch(t, "/cam")
		time.Sleep(time.Until(c.began.Add(5 * time.Second))) // the next keyframe is a second away
		older.cutOff(false)
		time.Sleep(400 * time.Millisecond)
		c.update(func() { older.camera.Close() })
		time.Sleep(4 * time.Second)
		from := []string{older.feedStatus("/cam").Origin, younger.feedStatus("/cam").Origin}
		if !slices.Contains(from, "camera") {
			t.Errorf("the edges pull from %q", from)
		}
		c.settle("move", time.Now())
	})
}

// The edges that keep an #always source running do not count as viewers that hold on to its old URL.
func TestChangedSourceURLTakesEffectInCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		c.add("a")
		c.add("b")
		c.add("c")
		for _, target := range []string{"rtsp://camera/old", "rtsp://camera/new"} {
			c.update(func() { c.target = target })
			c.settle(target, time.Now().Add(5*time.Second))
			c.update(func() {
				if c.dialed != target {
					t.Errorf("the cluster pulls %q, want %q", c.dialed, target)
				}
			})
		}
	})
}
