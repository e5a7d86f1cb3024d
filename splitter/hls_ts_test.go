package splitter_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
)

// file returns a file of the stream, which must exist.
func (e *simEdge) file(name string) string {
	e.c.t.Helper()
	status, body := e.fetch(name)
	if status != http.StatusOK {
		e.c.t.Fatalf("%s at %s: %d %s", name, e.name, status, body)
	}
	return body
}

// tsFrames returns the frames in the segments of a media playlist.
func (e *simEdge) tsFrames(playlist string) map[media.Kind][]media.Frame {
	var ts []byte
	for _, name := range playlistURIs(playlist) {
		ts = append(ts, e.file(name)...)
	}
	streams, err := mpegts.ReadAll(0, ts)
	proxytest.Must(e.c.t, err)
	all := map[media.Kind][]media.Frame{}
	for _, s := range streams {
		all[s.Kind] = s.Frames
	}
	return all
}

func forStreamAndLadder(t *testing.T, test func(*testing.T, *simCluster)) {
	for name, members := range map[string][]string{"stream": nil, "ladder": {"/high", "/low"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSimCluster(t, 0)
				c.members = members
				test(t, c)
			})
		})
	}
}

func TestTSIsTheSameAtAllEdges(t *testing.T) {
	forStreamAndLadder(t, func(t *testing.T, c *simCluster) {
		a, b := c.add("a"), c.add("b")
		index := b.file("ts.m3u8")
		if first := b.file(playlistURIs(index)[0]); len(playlistURIs(first)) < 3 {
			t.Errorf("the first viewer gets too few segments for VLC:\n%s", first)
		}
		time.Sleep(5 * time.Second)
		playlist := a.file(playlistURIs(index)[0])
		for _, name := range playlistURIs(playlist) {
			if a.file(name) != b.file(name) {
				t.Errorf("%s differs", name)
			}
		}
		a.checkTS(playlist, 50)
	})
}

// checkTS checks that the segments of a media playlist have some video, and gapless audio from its start to its end.
func (e *simEdge) checkTS(playlist string, minFrames int) {
	t, all := e.c.t, e.tsFrames(playlist)
	t.Helper()
	video, audio := all[media.Video], all[media.Audio]
	if len(video) < minFrames || len(audio) == 0 {
		t.Fatalf("%d video and %d audio frames in\n%s", len(video), len(audio), playlist)
	}
	for i, f := range audio[1:] {
		if step := f.PTS - audio[i].PTS; (step - 20*time.Millisecond).Abs() > 5*time.Millisecond {
			t.Errorf("audio frame %d of %d follows after %v in\n%s", i+1, len(audio), step, playlist)
		}
	}
	atStart, atEnd := audio[0].PTS-video[0].PTS, audio[len(audio)-1].PTS-video[len(video)-1].PTS
	if max(atStart.Abs(), atEnd.Abs()) > 2*frameInterval {
		t.Errorf("the audio starts %v and ends %v after the video of\n%s", atStart, atEnd, playlist)
	}
}

func TestTSOfThePast(t *testing.T) {
	forStreamAndLadder(t, func(_ *testing.T, c *simCluster) {
		c.timeshift, c.target = "/cam=1h", "rtsp://camera/"
		e := c.add("a")
		time.Sleep(20 * time.Second)
		for start := range int64(2) {
			e.checkTS(e.pastPlaylist(fmt.Sprintf("ts.m3u8?utc=%d&duration=6", c.began.Unix()+7+start)), 55)
		}
		for range 4 { // the newest video may be recorded before its audio
			time.Sleep(500 * time.Millisecond)
			e.checkTS(e.pastPlaylist("rewind.ts.m3u8"), 100)
		}
	})
}

func TestTSKeepsItsAudioThroughAHandover(t *testing.T) {
	forStreamAndLadder(t, func(t *testing.T, c *simCluster) {
		c.timeshift, c.target = "/cam=1h", "rtsp://camera/"
		a := c.add("a")
		time.Sleep(10 * time.Second)
		b := c.add("b")
		name := playlistURIs(b.file("ts.m3u8"))[0]
		time.Sleep(5500 * time.Millisecond)
		a.shutDown()
		b.checkTS(b.file(name), 80)
	})
}

// stopCamera disconnects the camera, which then refuses new sessions.
func (c *simCluster) stopCamera() {
	c.update(func() {
		c.isCameraDown = true
		for _, conn := range c.cameraConns {
			conn.Close()
		}
	})
}

var stragglerSegment = regexp.MustCompile(`EXTINF:0\.[12]0*,\n.*\n#EXT-X-DISCONTINUITY\n`)

var periodTag = regexp.MustCompile(`<Period.*`)

// A playlist lists the last frames of a lost source, goes on if that returns, and ends at every edge if it does not.
// The MPD ends with it.
func TestEndOfALiveStream(t *testing.T) {
	forStreamAndLadder(t, func(t *testing.T, c *simCluster) {
		a, b := c.add("a"), c.add("b")
		name := playlistURIs(b.file("ts.m3u8"))[0]
		follow := func(seconds int) (atA, atB string) {
			for range seconds {
				time.Sleep(time.Second)
				atA, atB = a.file(name), b.file(name)
			}
			return atA, atB
		}
		var last int
		check := func(e *simEdge, playlist string, isEnded bool) {
			t.Helper()
			video := e.tsFrames(playlist)[media.Video]
			data := video[len(video)-1].Data
			if data[len(data)-1] != byte(last) || strings.HasSuffix(playlist, "#EXT-X-ENDLIST\n") != isEnded {
				t.Errorf("%s ends with %x, want frame %x and an end: %v\n%s", e.name, data, last, isEnded, playlist)
			}
		}
		for range 2 {
			c.update(func() { c.isCameraDown = false })
			follow(10)
			time.Sleep(750*time.Millisecond - time.Since(c.began)%frameInterval) // between two frames
			last = int(time.Since(c.began) / frameInterval)
			c.stopCamera()
			atA, _ := follow(4)
			check(a, atA, false)
			if stragglerSegment.MatchString(atA) {
				t.Errorf("a frame from before the outage has a segment of its own:\n%s", atA)
			}
		}
		running := a.file("manifest.mpd")
		atA, atB := follow(32)
		for _, e := range []*simEdge{a, b} {
			mpd := e.file("manifest.mpd")
			isEnded := strings.Contains(mpd, `type="static" mediaPresentationDuration`) &&
				!strings.Contains(mpd, "minimumUpdatePeriod") && strings.HasSuffix(mpd, "</Period>\n</MPD>\n")
			if !isEnded || !slices.Equal(periodTag.FindAllString(mpd, -1), periodTag.FindAllString(running, -1)) {
				t.Errorf("%s ends\n%s\nwith\n%s", e.name, running, mpd)
			}
		}
		check(a, atA, true)
		check(b, atB, true)
		time.Sleep(time.Minute)
		if status, _ := b.fetch(name); status == http.StatusOK {
			t.Error("the ended playlist is kept for ever")
		}
		if status, _ := b.fetch("manifest.mpd"); status == http.StatusOK {
			t.Error("the ended MPD is kept for ever")
		}
	})
}

// ownsNothing is the cluster of an edge that packages a stream without owning its path, as the edge of an encoder does.
type ownsNothing struct{ proxy.Peers }

func (ownsNothing) Owner(string) (peer string, self bool) { return "a", false }

// Each reload makes an edge try to open the stream again, and it refuses pulls of other edges meanwhile.
func TestEndReachesAnEdgeWhileThePackagerLooksForTheSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		c.members = []string{"/high", "/low"}
		a, packager := c.add("a"), c.start(&simEdge{name: "b", Peers: ownsNothing{proxy.Alone}})
		name := playlistURIs(packager.file("ts.m3u8"))[0]
		time.AfterFunc(10*time.Second, func() {
			c.update(func() { c.isOffAir = true })
			c.stopCamera()
		})
		for !strings.HasSuffix(a.file(name), "#EXT-X-ENDLIST\n") {
			time.Sleep(time.Second)
		}
		time.Sleep(7 * time.Second) // the feed of a ends too
		c.add("c")                  // now the owner
		var other sync.WaitGroup
		defer other.Wait()
		other.Go(func() {
			time.Sleep(time.Second / 2)
			packager.fetch(name)
		})
		if status, text := a.fetch("manifest.mpd"); !strings.Contains(text, `type="static"`) {
			t.Errorf("%d\n%s", status, text)
		}
	})
}

// VLC and mpv stop if the timestamps go back, although other tracks make a new feed.
func TestTimestampsGoOnWithOtherTracks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		e := c.add("a")
		name := playlistURIs(e.file("ts.m3u8"))[0]
		before := e.tsFrames(e.file(name))[media.Video]
		c.stopCamera()
		time.Sleep(time.Second)
		c.update(func() { c.isCameraDown, c.origin.sdp = false, strings.ReplaceAll(c.origin.sdp, "opus", "other") })
		time.Sleep(4 * time.Second)
		after := e.tsFrames(e.file(name))
		step := after[media.Video][0].DTS - before[len(before)-1].DTS
		if after[media.Audio] != nil || step <= 0 || step > time.Second {
			t.Errorf("the video goes on after %v, with %d audio frames", step, len(after[media.Audio]))
		}
	})
}
