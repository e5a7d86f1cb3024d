package splitter_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
)

func newTimeshiftCluster(t *testing.T) *simCluster {
	c := newSimCluster(t, 0)
	c.timeshift, c.target = "/cam=1h", "rtsp://camera/"
	return c
}

func (e *simEdge) fetch(name string) (status int, body string) {
	res, err := e.client.Get("http://edge/cam/" + name)
	proxytest.Must(e.c.t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	proxytest.Must(e.c.t, err)
	return res.StatusCode, string(b)
}

// pastPlaylist returns the media playlist that a multivariant playlist leads to.
func (e *simEdge) pastPlaylist(name string) string {
	status, index := e.fetch(name)
	if status != http.StatusOK {
		e.c.t.Fatalf("%s at %s: %d %s", name, e.name, status, index)
	}
	_, text := e.fetch(pastFile.FindString(index))
	return text
}

var (
	pastFile = regexp.MustCompile(`(?m)^weir_past_.*`)
	// cameraSample matches a frame of the simCluster's camera up to its number, in Latin-1.
	cameraSample = regexp.MustCompile("(?s)(?:\x41\u009a..|\x65\u0088\u0080\x48\x68)(..)")
)

// frameNumbers returns the numbers of the frames in a playlist's segments.
func (e *simEdge) frameNumbers(playlist string) (all []int) {
	for _, name := range pastFile.FindAllString(playlist, -1) {
		all = append(all, framesIn([]byte(e.file(name)))...)
	}
	return all
}

// framesIn returns the numbers of the frames in an MP4.
func framesIn(file []byte) (all []int) {
	var latin1 []rune
	for _, b := range file[bytes.Index(file, []byte("mdat")):] {
		latin1 = append(latin1, rune(b))
	}
	for _, m := range cameraSample.FindAllStringSubmatch(string(latin1), -1) {
		r := []rune(m[1])
		all = append(all, int(binary.BigEndian.Uint16([]byte{byte(r[0]), byte(r[1])})&0x7fff))
	}
	return all
}

// The second file has media of both edges, so both want to write it.
func TestClusterExportsEachFrameOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newTimeshiftCluster(t), t.TempDir()
		c.timeshift, c.export = "/cam=30s", "/="+dir
		a := c.add("a")
		time.Sleep(10 * time.Second)
		c.add("b")
		time.Sleep(10 * time.Second)
		c.update(func() { a.isDraining = true })
		a.Leave(t.Context())
		time.Sleep(35 * time.Second)
		frames := exportedFrames(t, dir)
		for i := range frames {
			if frames[i] != frames[0]+i {
				t.Fatalf("frame %d follows %d", frames[i], frames[i-1])
			}
		}
		if len(frames) < 400 {
			t.Errorf("%d frames", len(frames))
		}
	})
}

// The encoder starts with a burst, which puts the dates ahead of the clock. Each switch, and the stop, fall on every
// frame of a segment.
func TestExportHasNoFrameOfTheFallback(t *testing.T) {
	for path, members := range map[string][]string{"/cam": nil, "/main": {"/main", "/sub"}} {
		for delay := frameInterval / 2; delay < 2*time.Second; delay += frameInterval {
			t.Run(fmt.Sprint(path[1:], " ", delay), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, dir := newTimeshiftCluster(t), t.TempDir()
					c.publish, c.export, c.target = path+"#fallback=/slate", "/="+dir, ""
					c.members, c.deadPath = members, "/sub"
					e := c.add("a")
					var want []int
					for _, first := range []int{10000, 20000} {
						time.Sleep(6*time.Second + delay)
						want = append(want, e.broadcast(path, first, 4*time.Second+delay)...)
					}
					time.Sleep(6*time.Second + delay)
					e.stopSplitter()
					if got := exportedFrames(t, dir); !slices.Equal(got, want) {
						t.Errorf("the export has the frames\n%v, want\n%v", got, want)
					}
				})
			})
		}
	}
}

// broadcast publishes frames like the camera's for a duration, the first five in a burst, and returns their numbers.
func (e *simEdge) broadcast(path string, first int, d time.Duration) (sent []int) {
	encoder := simCluster{began: time.Now().Add(-time.Duration(first+5) * frameInterval)}
	conn := e.record(e.c.t, path, proxytest.SDPVideoAudio)
	time.AfterFunc(d, func() { conn.Close() })
	encoder.playFrom(conn, uint32(first))
	for n := first; n < int(time.Since(encoder.began)/frameInterval); n++ {
		sent = append(sent, n)
	}
	return sent
}

func exportedFrames(t *testing.T, dir string) (all []int) {
	names, _ := filepath.Glob(dir + "/cam-*Z*.mp4")
	for _, name := range names {
		file, err := os.ReadFile(name)
		proxytest.Must(t, err)
		all = append(all, framesIn(file)...)
	}
	return all
}

// After an upgrade, an edge accepts no pulls until its new process has joined the cluster. Edge b needs only one member
// until it takes the ladder over.
func TestLadderStaysWholeWhenItsEdgeIsUpgraded(t *testing.T) {
	for _, afterKeyframe := range []time.Duration{frameInterval / 2, frameInterval * 5 / 2, frameInterval * 9 / 2} {
		testLadderStaysWholeWhenItsEdgeIsUpgraded(t, afterKeyframe)
	}
}

func testLadderStaysWholeWhenItsEdgeIsUpgraded(t *testing.T, afterKeyframe time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		c := newTimeshiftCluster(t)
		c.members, c.maxSessions, c.dialDelay = []string{"/main", "/sub"}, 2, 100*time.Millisecond
		a := c.add("a")
		time.Sleep(10 * time.Second)
		b := c.add("b")
		b.watch(t, "/cam")
		time.Sleep(time.Until(c.began.Add(20*time.Second + afterKeyframe)))
		a.LeaveShared(t.Context())
		a.refusesPulls.Store(true)
		time.Sleep(2 * time.Second)
		a.refusesPulls.Store(false)
		time.Sleep(15 * time.Second)
		variants := pastFile.FindAllString(b.file(fmt.Sprintf("index.m3u8?utc=%d&duration=20", c.began.Unix()+10)), -1)
		if len(variants) != len(c.members) {
			t.Fatalf("the variants are %v", variants)
		}
		for _, name := range variants {
			frames := b.frameNumbers(b.file(name))
			if len(frames) < 200 || frames[len(frames)-1]-frames[0] != len(frames)-1 {
				t.Errorf("upgrade %v after a keyframe: %s has the frames %v", afterKeyframe, name, frames)
			}
		}
	})
}

// The camera's audio frames are all equal, as in silence.
func TestLadderStaysWholeWhenItsEdgeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newTimeshiftCluster(t), t.TempDir()
		c.members, c.export = []string{"/main", "/sub"}, "/="+dir
		a := c.add("a")
		time.Sleep(10 * time.Second)
		b := c.add("b")
		time.Sleep(10 * time.Second)
		a.shutDown()
		time.Sleep(10 * time.Second)
		c.update(func() {
			c.isCameraDown = true
			for _, conn := range c.cameraConns {
				conn.Close()
			}
		})
		time.Sleep(5 * time.Second)
		b.shutDown()
		names, _ := filepath.Glob(dir + "/cam-*Z*.mp4")
		var frames []int
		var audioFrames int
		for _, name := range names {
			file, err := os.ReadFile(name)
			proxytest.Must(t, err)
			frames = append(frames, framesIn(file)...)
			audioFrames += bytes.Count(file, []byte{0xfc, 0xff, 0xfe})
		}
		for i := range frames {
			if frames[i] != frames[0]+i {
				t.Fatalf("frame %d follows %d in %v", frames[i], frames[i-1], names)
			}
		}
		if missing := 5*len(frames) - audioFrames; len(frames) < 300 || missing != 0 {
			t.Errorf("%d video frames of 100 ms and %d audio frames of 20 ms in %v", len(frames), audioFrames, names)
		}
	})
}

var speechFrame = regexp.MustCompile(`speech (\d+)\.`)

func TestLadderRepeatsNoAudioWhenAnEncoderDies(t *testing.T) {
	for delay := frameInterval / 2; delay < 2*time.Second; delay += 2 * frameInterval {
		t.Run(delay.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTimeshiftCluster(t)
				c.members, c.hasSpeech = []string{"/main", "/sub"}, true
				e := c.add("a")
				time.Sleep(10*time.Second + delay)
				c.update(func() {
					c.deadPath = "/main"
					c.connsByPath[c.deadPath].Close()
				})
				time.Sleep(4 * time.Second)
				c.update(func() { c.deadPath = "" })
				time.Sleep(12 * time.Second)
				query := fmt.Sprintf("?utc=%d&duration=16", c.began.Unix()+6)
				var segments string
				for _, name := range playlistURIs(e.file(between(e.file("index.m3u8"+query), `URI="`, `"`))) {
					segments += e.file(name)
				}
				checkSpeech(t, "HLS", segments)
				checkSpeech(t, "the clip", e.file("clip.mp4"+query))
				checkSpeechSync(t, e.tsFrames("clip.ts"+query+"\n"))
			})
		})
	}
}

// checkSpeechSync checks that the video never goes back in time, and ends in sync with the audio.
func checkSpeechSync(t *testing.T, all map[media.Kind][]media.Frame) {
	video, audio := all[media.Video], all[media.Audio]
	for i, f := range video[1:] {
		if f.DTS <= video[i].DTS {
			t.Errorf("DTS %v follows %v", f.DTS, video[i].DTS)
		}
	}
	v, a := video[len(video)-1], audio[len(audio)-1]
	n, _ := strconv.Atoi(string(speechFrame.FindSubmatch(a.Data)[1]))
	captured := time.Duration(v.Data[len(v.Data)-1])*frameInterval - time.Duration(n)*20*time.Millisecond
	if off := v.PTS - a.PTS - captured; off.Abs() > 30*time.Millisecond {
		t.Errorf("the video is %v late", off)
	}
}

// checkSpeech checks that an MP4 has at least 14 s of audio, and no frame twice.
func checkSpeech(t *testing.T, what, file string) {
	all, last := speechFrame.FindAllStringSubmatch(file, -1), 0
	for _, m := range all {
		n, _ := strconv.Atoi(m[1])
		if n <= last {
			t.Errorf("%s repeats %d ms of audio from frame %d", what, 20*(last+1-n), n)
		}
		last = n
	}
	if len(all) < 14*50 {
		t.Errorf("%s has %d audio frames", what, len(all))
	}
}

// A stream without viewers is recorded once. Every edge plays all of it, also after the recording has moved.
func TestTimeshiftWindowStaysWholeInCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTimeshiftCluster(t)
		a := c.add("a")
		time.Sleep(20 * time.Second)
		b := c.add("b")
		time.Sleep(10 * time.Second)
		if n := b.counterValue(t, "weir_timeshift_written_bytes_total"); n != 0 {
			t.Errorf("a second edge has recorded %v bytes", n)
		}
		c.update(func() { a.isDraining = true })
		a.Leave(t.Context())
		time.Sleep(20 * time.Second)

		text := b.pastPlaylist("rewind.m3u8")
		if other := a.pastPlaylist("rewind.m3u8"); other != text {
			t.Errorf("one edge lists\n%s\nand the other\n%s", text, other)
		}
		frames := b.frameNumbers(text)
		for i := 1; i < len(frames); i++ {
			if frames[i] != frames[i-1]+1 {
				t.Errorf("frame %d follows %d", frames[i], frames[i-1])
			}
		}
		elapsed := time.Since(c.began) // with the move, whose length varies
		if missing := int(elapsed/(100*time.Millisecond)) - len(frames); missing < 0 || missing > 60 {
			t.Errorf("%d frames in %v, want one for each 100 ms:\n%s", len(frames), elapsed, text)
		}
		if _, ranges := b.fetch("timeshift.json"); !strings.Contains(ranges, `"gaps":[]`) {
			t.Errorf("the window has gaps: %s", ranges)
		}
	})
}

// A source that allows one session cannot be moved exactly. What is lost keeps its time, so later frames are dated
// right to within two. It is a gap, unless the old edge is back before the handover, and holds a frame as in any short
// outage.
func TestTimeshiftKeepsTheTimeThatAMoveLoses(t *testing.T) {
	for phase := time.Duration(0); phase < time.Second; phase += 450 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			c := newTimeshiftCluster(t)
			c.maxSessions = 1
			a := c.add("a")
			time.Sleep(4 * time.Second)
			b := c.add("b")
			time.Sleep(4*time.Second + phase)
			c.update(func() { a.isDraining = true })
			a.Leave(t.Context())
			time.Sleep(8 * time.Second)

			var window struct {
				Ranges []struct{ Start, End float64 }
			}
			_, text := b.fetch("timeshift.json")
			proxytest.Must(t, json.Unmarshal([]byte(text), &window))
			frames := b.frameNumbers(b.pastPlaylist("rewind.m3u8"))
			var steps []int // other than to the next frame
			for i := 1; i < len(frames); i++ {
				if step := frames[i] - frames[i-1]; step != 1 {
					steps = append(steps, step)
				}
			}
			isOneLoss := len(steps) == 1 || len(steps) == 2 && steps[1] == 0 // both edges may record the next keyframe
			if !isOneLoss || steps[0] < 2 || steps[0] > 21 {
				t.Errorf("want one loss of at most 2 s in %v", frames)
			}
			end := window.Ranges[len(window.Ranges)-1].End - float64(c.began.Unix())
			if last := frames[len(frames)-1]; math.Abs(10*end-float64(last+1)) > 2.1 {
				t.Errorf("%s ends with frame %d", text, last)
			}
		})
	}
}

func TestTimeshiftURLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTimeshiftCluster(t)
		e := c.add("a")
		time.Sleep(time.Minute)
		at := c.began.Add(21 * time.Second)
		for _, name := range []string{
			fmt.Sprintf("index.m3u8?utc=%d&lutc=%d", at.Unix(), time.Now().Unix()),
			fmt.Sprintf("plain.m3u8?utc=%s&duration=5", at.UTC().Format(time.RFC3339)),
			fmt.Sprintf("archive-%d-5.m3u8", at.Unix()),
			fmt.Sprintf("index-%d-5.m3u8", at.Unix()),
			fmt.Sprintf("video-%d-600.m3u8", at.Unix()),
			fmt.Sprintf("archive-%d-now.m3u8", at.Unix()),
			fmt.Sprintf("timeshift_abs-%d.m3u8", at.Unix()),
			"timeshift_rel-39.m3u8",
		} {
			if first := e.frameNumbers(e.pastPlaylist(name))[0]; first <= 190 || first > 210 {
				t.Errorf("%s starts with frame %d, want the segment with frame 210", name, first)
			}
		}
		for name, want := range map[string]string{
			"rewind.mpd": `200 .*type="dynamic".*timeShiftBufferDepth="PT5\d.*</MPD>`,
			fmt.Sprintf("manifest.mpd?utc=%d&duration=9", at.Unix()): `200 .*PresentationDuration="PT9.000S"`,
			"index.m3u8":                      `200 .*\nweir_low.m3u8`,
			"timeshift.json":                  `200 {"window":3600,"now":946684860,"ranges":\[{"start":9466848`,
			"index.m3u8?utc=yesterday":        `400 .*neither Unix seconds`,
			"index.m3u8?utc=1&duration=60":    `404 .*nothing is recorded`,
			"weir_past_main_av_s1.m4s":        `404 `,
			"weir_past_main_none_all.m3u8":    `404 `,
			"weir_past_main_av_t0-1.m4s":      `404 `,
			"weir_past_main_av_p1-0-999.m3u8": `200 `,
			"live.mp4?utc=1":                  `400 .*always live.*index.m3u8`,
			"snapshot.mp4?%75tc=1":            `400 .*always live`,
			"weir_low.m3u8?utc=1":             `400 .*always live`,
			"rewind.m3u8?utc=1&duration=1m":   `404 .*nothing is recorded`,
			"../other/rewind.m3u8":            `404 `,
		} {
			status, body := e.fetch(name)
			if !regexp.MustCompile("(?s)^" + want).MatchString(fmt.Sprint(status, " ", body)) {
				t.Errorf("%s: got %d %s, want %s", name, status, body, want)
			}
		}
	})
}

func TestTimeOfUnrecordedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		if status, body := c.add("a").fetch("index.m3u8?utc=1"); status != http.StatusOK {
			t.Errorf("an origin should get the query: %d %s", status, body)
		}
		c.members = []string{"/hi", "/lo"}
		e := c.add("b")
		e.fetch("index.m3u8")
		if status, body := e.fetch("index.m3u8?utc=1"); status != 404 || !strings.Contains(body, "omit utc") {
			t.Errorf("a ladder ignores the query, and should refuse it: %d %s", status, body)
		}
	})
}

// Recordings take the fast path, unless a cookie decides whether shared caches may store them.
func TestRecordingsUnderCookieRuleNeedTheHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newTimeshiftCluster(t).add("a")
		time.Sleep(10 * time.Second)
		path := "/cam/" + pastFile.FindString(e.pastPlaylist("rewind.m3u8"))
		for rule, want := range map[string]bool{"/cam#credential=token": true, "/cam#credential=cookie:id": false} {
			e.setRule(t, rule)
			h := e.Hit(&proxy.FastRequest{Path: path, Viewer: &proxy.Viewer{Path: path, Cookie: "id=good"}})
			if h != nil {
				h.Done(0)
			}
			if (h != nil) != want {
				t.Errorf("%s under %s: on the fast path is %v", path, rule, h != nil)
			}
		}
	})
}
