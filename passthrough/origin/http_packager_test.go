package origin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/alert"
	"weir/proxy/policy/renumber"
	"weir/proxy/proxytest"
)

const feedSegment = 2 * time.Second

// A feedPackager cuts any stream into segments of 2 s, under the same names as all others. A segment has the packager's
// name and its own number as its content.
type feedPackager struct {
	first    int           // the number of the segment that has ended at the start
	lag      time.Duration // by which it delivers the media late
	lacks    string        // a part of the paths that get 404
	isDown   bool
	delay    time.Duration
	frozenAt time.Duration // 0 while it runs
	hasEnded bool

	endedPath string // a part of the paths whose playlists have ended
}

// A feed is a site with the origins a and b, and a balancer on simulated time.
type feed struct {
	t         *testing.T
	began     time.Time
	hasDates  bool
	isDynamic bool   // its playlists have no Last-Modified
	tags      string // more lines in media playlists
	timedPath string // a part of the paths whose segments have timestamps, which follow from their numbers

	isClustered bool

	mu        sync.Mutex
	packagers map[string]*feedPackager
	queries   []string // of segments
}

// withFeed runs test with a packager b whose numbers are ahead of those of a by lead.
func withFeed(t *testing.T, lead int, test func(f *feed)) {
	synctest.Test(t, func(t *testing.T) {
		test(&feed{t: t, began: time.Now(), packagers: map[string]*feedPackager{
			"a": {first: 1000}, "b": {first: 1000 + lead},
		}})
		time.Sleep(time.Minute) // for abandoned requests
	})
}

func (f *feed) change(origin string, change func(p *feedPackager)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f.packagers[origin])
}

func (f *feed) newEdge(args ...string) *Balancer {
	o := parse(f.t, append([]string{"-origin.health-interval=0", "-origin", "http://a",
		"-origin", "http://b"}, args...)...)
	o.IsClustered = f.isClustered
	proxytest.Must(f.t, o.Validate())
	b := NewBalancer(o, prometheus.NewRegistry(), zap.NewNop())
	servePipes(b, f.respond)
	f.t.Cleanup(func() { closeIdle(b) })
	return b
}

func (f *feed) respond(addr string, r *http.Request) (string, time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p, name := f.packagers[addr[:1]], path.Base(r.URL.Path)
	elapsed := time.Since(f.began) - p.lag
	if p.frozenAt > 0 {
		elapsed = p.frozenAt
	}
	count := int((elapsed+time.Hour)/feedSegment - time.Hour/feedSegment)
	switch {
	case p.isDown:
		return hangUp, 0
	case p.lacks != "" && strings.Contains(r.URL.Path, p.lacks):
		return "404 Not Found", p.delay
	case name == "main.m3u8":
		return "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nfront/i.m3u8\n#EXT-X-STREAM-INF:BANDWIDTH=1\nrear/i.m3u8\n", 0
	case path.Ext(name) == ".mpd":
		born := f.began.Add(time.Duration(-p.first) * feedSegment).UTC().Format(time.RFC3339)
		return `<MPD type="dynamic" availabilityStartTime="` + born + `"><Period/></MPD>`, 0
	case p.endedPath != "" && strings.Contains(r.URL.Path, p.endedPath):
		return f.playlist(addr[:1], 0) + "#EXT-X-ENDLIST\n", 0
	case name == "subtitles.m3u8":
		return f.header(count, p.lag) + strings.ReplaceAll(f.playlist(addr[:1], count), ".ts", ".vtt"), p.delay
	case name == "private.m3u8":
		return "200 OK\r\nCache-Control: private\r\n\r\n" + f.playlist(addr[:1], count), p.delay
	case path.Ext(name) == ".vtt":
		return "WEBVTT\n\n", p.delay
	case path.Ext(name) == ".m3u8":
		return f.header(count, p.lag) + f.playlist(addr[:1], count), p.delay
	}
	f.queries = append(f.queries, r.URL.RawQuery)
	n, _ := strconv.Atoi(strings.TrimSuffix(name, ".ts"))
	if n > p.first+count {
		return "404 Not Found", p.delay
	}
	if f.timedPath != "" && strings.Contains(r.URL.Path, f.timedPath) {
		return timedSegment(n), p.delay
	}
	return addr[:1] + name, p.delay
}

// header is like that of nginx for a file.
func (f *feed) header(count int, lag time.Duration) string {
	if f.isDynamic {
		return ""
	}
	modified := f.began.Add(time.Duration(count)*feedSegment + lag)
	return "200 OK\r\nDate: " + time.Now().UTC().Format(http.TimeFormat) + "\r\nLast-Modified: " +
		modified.UTC().Format(http.TimeFormat) + "\r\n\r\n"
}

func (f *feed) playlist(origin string, count int) string {
	const window = 5
	p := f.packagers[origin]
	text := fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n%s", p.first+count-window+1, f.tags)
	for n := count - window + 1; n <= count; n++ {
		if f.hasDates {
			start := f.began.Add(time.Duration(n-1) * feedSegment)
			text += "#EXT-X-PROGRAM-DATE-TIME:" + start.UTC().Format(time.RFC3339) + "\n"
		}
		text += fmt.Sprintf("#EXTINF:2,%s\n%d.ts\n", origin, p.first+n)
	}
	if p.hasEnded {
		text += "#EXT-X-ENDLIST\n"
	}
	return text
}

// get sends the request of a viewer in pass-through, or for viewer 0 that of a cache.
func (f *feed) get(b *Balancer, viewer byte, url string) (status int, body string) {
	v := &proxy.Viewer{}
	if viewer > 0 {
		v.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, viewer}), 1)
	}
	res, err := b.RoundTrip(newRequest(f.t, "GET", url, nil).WithContext(proxy.WithViewer(context.Background(), v)))
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(text)
}

// originOf returns the packager whose playlist a viewer gets.
func (f *feed) originOf(b *Balancer, viewer byte, url string) string {
	_, text := f.get(b, viewer, url)
	_, title, _ := strings.Cut(text, "#EXTINF:2,")
	return title[:min(1, len(title))]
}

// A feedPlayer follows a playlist, and checks that it could play it.
type feedPlayer struct {
	*feed
	url    string
	viewer byte

	minWindow int

	next     uint64
	played   []renumber.Numbers
	origins  string // of the segments, each once
	contents map[string]string
	listed   map[uint64]string
	gotAt    time.Time
	longest  time.Duration // wait for a segment
}

func (f *feed) newPlayer(url string, viewer byte) *feedPlayer {
	return &feedPlayer{
		feed: f, url: url, viewer: viewer, contents: map[string]string{}, listed: map[uint64]string{}, gotAt: time.Now(),
	}
}

func (p *feedPlayer) reload(b *Balancer) {
	p.t.Helper()
	_, text := p.get(b, p.viewer, p.url)
	h, err := playlist.ReadHLS([]byte(text))
	proxytest.Must(p.t, err)
	if p.next == 0 {
		p.next = h.Sequence
	}
	if h.Sequence > p.next || h.Next() < p.next || h.Ended || len(h.Segments) < p.minWindow {
		p.t.Fatalf("%s: a player that needs segment %d gets\n%s", p.url, p.next, text)
	}
	for i, s := range h.Segments {
		n := renumber.NumbersOf(h, i)
		listed := fmt.Sprint(s.URI, " after ", n.Discontinuity)
		if known := p.listed[n.Sequence]; known != "" && known != listed {
			p.t.Fatalf("segment %d was %s, and is %s", n.Sequence, known, listed)
		}
		p.listed[n.Sequence] = listed
	}
	for ; p.next < h.Next(); p.next++ {
		uri := h.Segments[p.next-h.Sequence].URI
		status, media := p.get(b, p.viewer, path.Dir(p.url)+"/"+uri)
		if known := p.contents[uri]; status != http.StatusOK || (known != "" && known != media) {
			p.t.Fatalf("%s is %d %q, and was %q", uri, status, media, known)
		}
		p.contents[uri] = media
		p.played = append(p.played, renumber.NumbersOf(h, int(p.next-h.Sequence)))
		if !strings.HasSuffix(p.origins, media[:1]) {
			p.origins += media[:1]
		}
		p.longest, p.gotAt = max(p.longest, time.Since(p.gotAt)), time.Now()
	}
}

func (p *feedPlayer) discontinuities() uint64 { return p.played[len(p.played)-1].Discontinuity }

// play lets players reload once a second.
func play(b *Balancer, seconds int, players ...*feedPlayer) {
	for range seconds {
		next := time.After(time.Second)
		for _, p := range players {
			p.reload(b)
		}
		<-next
	}
}

var packagerFaults = map[string]func(f *feed, p *feedPackager){
	"dies":    func(_ *feed, p *feedPackager) { p.isDown = true },
	"freezes": func(f *feed, p *feedPackager) { p.frozenAt = time.Since(f.began) },
	"ends":    func(f *feed, p *feedPackager) { p.frozenAt, p.hasEnded = time.Since(f.began), true },
	"hangs":   func(_ *feed, p *feedPackager) { p.delay = 30 * time.Second },
	"lacks":   func(_ *feed, p *feedPackager) { p.lacks = "/" },
}

func TestFailoverContinuesThePlaylist(t *testing.T) {
	for fault, inject := range packagerFaults {
		for _, lead := range []int{-300, -15, 15, 300} {
			for mode := range 4 {
				hasDates, viewer := mode%2 == 0, byte(mode/2)
				t.Run(fmt.Sprint(fault, lead, hasDates, viewer), func(t *testing.T) {
					withFeed(t, lead, func(f *feed) {
						f.hasDates, f.isDynamic = hasDates, lead == -15 && fault != "ends"
						b := f.newEdge()
						video, audio := f.newPlayer("/tv/video/i.m3u8", viewer), f.newPlayer("/tv/audio/i.m3u8", viewer)
						video.minWindow, audio.minWindow = 5, 5
						play(b, 5, video, audio)
						first := video.origins
						f.change(first, func(p *feedPackager) { inject(f, p) })
						play(b, 40, video, audio)
						if len(video.origins) != 2 || audio.origins != video.origins || video.discontinuities() != 1 {
							t.Errorf("video from %s, audio from %s, numbers %v", video.origins, audio.origins, video.played)
						}
						if n := min(len(video.played), len(audio.played)); !slices.Equal(video.played[:n], audio.played[:n]) {
							t.Errorf("the video has the numbers %v, and the audio %v", video.played, audio.played)
						}
						limit := cmp.Or(map[string]time.Duration{"freezes": 10, "hangs": 7}[fault], 5)
						if video.longest > limit*time.Second {
							t.Errorf("a wait of %v", video.longest)
						}
						if query := strings.Join(f.queries, ""); query != "" {
							t.Errorf("the origins get the queries %s", query)
						}
					})
				})
			}
		}
	}
}

func TestReplicaGetsNoDiscontinuity(t *testing.T) {
	check := func(lag time.Duration, lead int, hasDates bool, want uint64) {
		t.Helper()
		withFeed(t, 0, func(f *feed) {
			f.hasDates = hasDates
			b, p := f.newEdge(), f.newPlayer("/tv/i.m3u8", 0)
			play(b, 5, p)
			other := strings.Trim("ab", p.origins)
			f.change(other, func(p *feedPackager) { p.lag, p.first = lag, p.first+lead })
			f.change(p.origins, func(p *feedPackager) { p.isDown = true })
			play(b, 70, p)
			if len(p.origins) != 2 || p.discontinuities() != want {
				t.Errorf("lag %v, lead %d, dates %v: from %s, %v", lag, lead, hasDates, p.origins, p.played)
			}
		})
	}
	for _, hasDates := range []bool{false, true} {
		check(0, 0, hasDates, 0)
		check(6*time.Second, 0, hasDates, 0)
		check(-4*time.Second, 0, hasDates, 0)
		check(5*time.Minute, 0, hasDates, 1)
	}
	check(40*time.Second, 0, true, 0)
	check(40*time.Second, 0, false, 1)
	check(0, -1, true, 1)
	check(0, 1, true, 1)
}

// The playlist of an event becomes its recording, which has all segments of the last packager.
func TestRecordingIsWholeAfterAFailover(t *testing.T) {
	withFeed(t, 15, func(f *feed) {
		b, p := f.newEdge(), f.newPlayer("/tv/i.m3u8", 0)
		play(b, 2, p)
		f.change(p.origins, func(p *feedPackager) { p.isDown = true })
		play(b, 2, p)
		f.change(p.origins[1:], func(p *feedPackager) { packagerFaults["ends"](f, p) })
		time.Sleep(2 * time.Minute)
		if _, text := f.get(b, 0, p.url); strings.Count(text, ".ts?"+renumber.TagParameter) != 5 {
			t.Errorf("got\n%s", text)
		}
	})
}

func TestHiccupIsNoReasonToChangePackagers(t *testing.T) {
	withFeed(t, 15, func(f *feed) {
		b, p := f.newEdge(), f.newPlayer("/tv/i.m3u8", 0)
		play(b, 5, p)
		f.change(p.origins, func(p *feedPackager) { p.delay = 2500 * time.Millisecond })
		play(b, 1, p)
		f.change(p.origins[:1], func(p *feedPackager) { p.delay = 0 })
		play(b, 4, p)
		if len(p.origins) != 1 || p.discontinuities() != 0 {
			t.Errorf("from %s, %v", p.origins, p.played)
		}
	})
}

func TestSegmentNeverComesFromAnotherPackager(t *testing.T) {
	for lead, want := range map[int]int{0: http.StatusOK, 15: http.StatusNotFound} {
		withFeed(t, 0, func(f *feed) {
			b, p := f.newEdge(), f.newPlayer("/tv/i.m3u8", 0)
			play(b, 2, p)
			f.change(strings.Trim("ab", p.origins), func(p *feedPackager) { p.first += lead })
			f.change(p.origins, func(p *feedPackager) { p.isDown = true })
			for _, when := range []string{"before", "after"} {
				if status, media := f.get(b, 0, "/tv/999.ts"); status != want {
					t.Errorf("lead %d, %s the playlist has moved: %d %q", lead, when, status, media)
				}
				play(b, 2, p)
			}
		})
	}
}

// An ejected replica has sent the playlist, so the hung one is still the first candidate for the segment. Asking for
// its playlist must not postpone the hedge.
func TestHungReplicaDelaysSegmentOnlyOnce(t *testing.T) {
	withFeed(t, 0, func(f *feed) {
		b, p := f.newEdge(), f.newPlayer("/tv/i.m3u8", 0)
		play(b, 2, p)
		other := strings.Trim("ab", p.origins)
		f.change(other, func(p *feedPackager) { p.isDown = true })
		for i := range 50 {
			f.get(b, 0, fmt.Sprintf("/other%d/i.m3u8", i))
		}
		f.change(other, func(p *feedPackager) { p.isDown = false })
		f.change(p.origins, func(p *feedPackager) { p.delay = 30 * time.Second })
		for _, url := range []string{p.url, "/tv/1001.ts"} {
			began := time.Now()
			if status, _ := f.get(b, 0, url); status != http.StatusOK || time.Since(began) > 1100*time.Millisecond {
				t.Errorf("%s: %d after %v", url, status, time.Since(began))
			}
		}
	})
}

func TestOnlyViewersOfTheFailedPackagerAreRenumbered(t *testing.T) {
	withFeed(t, -300, func(f *feed) {
		b := f.newEdge()
		var players []*feedPlayer
		for viewer := range byte(12) {
			players = append(players, f.newPlayer("/tv/i.m3u8", viewer+1))
		}
		play(b, 5, players...)
		f.change("a", func(p *feedPackager) { p.isDown = true })
		play(b, 10, players...)
		f.change("a", func(p *feedPackager) { p.isDown = false })
		next := f.newEdge()
		next.PlaylistOffsets().Restore(b.PlaylistOffsets().Snapshot())
		play(next, 10, players...)
		counts := map[string]int{}
		for _, p := range players {
			counts[fmt.Sprint(p.origins, p.discontinuities())]++
		}
		if len(counts) != 2 || counts["ab1"] == 0 || counts["b0"] == 0 {
			t.Errorf("viewers by origins and discontinuities: %v", counts)
		}
	})
}

func TestRenditionsMoveTogether(t *testing.T) {
	for _, lead := range []int{0, 300} {
		withFeed(t, lead, func(f *feed) {
			one, two := f.newEdge(), f.newEdge() // the owners of the two playlists
			front, rear := f.newPlayer("/tv/front/i.m3u8", 0), f.newPlayer("/tv/rear/i.m3u8", 0)
			f.get(one, 0, "/tv/main.m3u8")
			f.get(two, 0, "/tv/main.m3u8")
			for second := range 20 {
				if second == 5 {
					f.change(rear.origins, func(p *feedPackager) { p.lacks = "rear" })
				}
				rear.reload(two)
				one.PlaylistOffsets().Merge(two.PlaylistOffsets().All())
				play(one, 1, front)
				two.PlaylistOffsets().Merge(one.PlaylistOffsets().All())
			}
			if len(rear.origins) != 2 || front.origins != rear.origins || front.discontinuities() != rear.discontinuities() {
				t.Errorf("lead %d: one from %s, the other from %s", lead, front.origins, rear.origins)
			}
		})
	}
}

// A player that changes its bit rate matches the renditions by their numbers.
func TestLateRenditionHasTheNumbersOfTheOthers(t *testing.T) {
	withFeed(t, -300, func(f *feed) {
		b, low := f.newEdge(), f.newPlayer("/tv/low/i.m3u8", 0)
		play(b, 5, low)
		first := low.origins
		f.change(first, func(p *feedPackager) { p.isDown = true })
		play(b, 20, low)
		f.change(first, func(p *feedPackager) { p.isDown = false })
		resetHealth(b)
		high := f.newPlayer("/tv/high/i.m3u8", 0)
		play(b, 5, low, high)
		if got, want := high.played, low.played[len(low.played)-len(high.played):]; !slices.Equal(got, want) {
			t.Errorf("from %s: %v, want %v", high.origins, got, want)
		}
	})
}

func TestStreamsSpreadAndRenditionsDoNot(t *testing.T) {
	check := func(renditions ...string) {
		t.Helper()
		withFeed(t, 300, func(f *feed) {
			counts := map[string]int{}
			for n := range 40 {
				origins := map[string]bool{}
				for _, name := range renditions {
					url := strings.NewReplacer("NAME", fmt.Sprint("ch", 10+n), "NUMBER", fmt.Sprint(301+n)).Replace(name)
					origins[f.originOf(f.newEdge(), 0, url)] = true // an edge that knows nothing
				}
				for origin := range origins {
					counts[origin]++
				}
			}
			if counts["a"]+counts["b"] != 40 || min(counts["a"], counts["b"]) < 10 {
				t.Errorf("%v: the origins serve %v of 40 streams", renditions, counts)
			}
		})
	}
	check("/live/NAME/index.m3u8")
	check("/a/b/c/NAME/index.m3u8")
	for _, layout := range []string{
		"/hls/NAME.m3u8", "/hls/ch_NUMBER.m3u8", "/hls/stream-NUMBER.m3u8", "/live/videoNUMBER/i.m3u8",
		"/live/audio-NUMBER/i.m3u8", "/live/hd_NAME/i.m3u8", "/a/live/stream_NUMBER/i.m3u8", "/a/live/en_NAME/i.m3u8",
	} {
		check(layout)
	}
	check("/NAME/video/index.m3u8", "/NAME/audio_de/index.m3u8", "/NAME/720p/index.m3u8")
	check("/live/NAME/0/index.m3u8", "/live/NAME/stream_1/index.m3u8", "/live/NAME/v2/p.m3u8", "/live/NAME/en/i.m3u8")
	check("/live/NAME/video.m3u8", "/live/NAME/commentary.m3u8")
	check("/NAME/stream_0.m3u8", "/NAME/out1.m3u8", "/NAME/audio.m3u8", "/NAME/index.m3u8")
	check("/hls/NAME_low.m3u8", "/hls/NAME_commentary.m3u8", "/hls/NAME_hi/index.m3u8", "/hls/NAME/video/index.m3u8")
}

// Streams whose folders are named like renditions follow each other, but not to the end of an old broadcast.
func TestNeighborDoesNotEndAStream(t *testing.T) {
	withFeed(t, 300, func(f *feed) {
		b := f.newEdge()
		one, two := f.newPlayer("/a/live/1/i.m3u8", 0), f.newPlayer("/a/live/2/i.m3u8", 0)
		play(b, 4, one, two)
		f.change(strings.Trim("ab", one.origins), func(p *feedPackager) { p.endedPath = "/2/" })
		f.change(one.origins, func(p *feedPackager) { p.lacks = "/1/" })
		play(b, 30, one, two)
		if len(one.origins) != 2 || len(two.origins) != 1 {
			t.Errorf("one is from %s, the other from %s", one.origins, two.origins)
		}
	})
}

// An MPD lists the same files without a tag, and a key may have a server of its own.
func TestOtherURLsWorkAfterAFailover(t *testing.T) {
	withFeed(t, 0, func(f *feed) {
		f.packagers["k"] = &feedPackager{}
		b, p := f.newEdge("-origin", "http://k#path=/keys"), f.newPlayer("/tv/i.m3u8", 0)
		play(b, 2, p)
		other := strings.Trim("ab", p.origins)
		f.change(other, func(p *feedPackager) { p.first += 300 })
		f.change(p.origins, func(p *feedPackager) { p.isDown = true })
		play(b, 2, p)
		if _, media := f.get(b, 0, "/tv/1300.ts"); media != other+"1300.ts" {
			t.Errorf("a segment without a tag is %q", media)
		}
		_, tag, _ := strings.Cut(p.listed[p.next-1], "?")
		f.get(b, 0, "/keys/1?md5=a&"+strings.Fields(tag)[0])
		if query := f.queries[len(f.queries)-1]; query != "md5=a" {
			t.Errorf("the key server gets the query %q", query)
		}
	})
}

func TestAlertOnPackagersThatCannotBeContinued(t *testing.T) {
	check := func(name, tags string, lead int, want bool) {
		t.Helper()
		withFeed(t, lead, func(f *feed) {
			f.tags = tags
			b := f.newEdge()
			for viewer := range byte(8) {
				f.get(b, viewer+1, "/tv/"+name)
			}
			all := b.Alerts()
			if hasAlert := len(all) == 1 && all[0].Kind == alert.OriginsDiffer; hasAlert != want {
				t.Errorf("%s with %q, lead %d: %v", name, tags, lead, all)
			}
		})
	}
	const lowLatency = "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES\n"
	for lead, differs := range map[int]bool{0: false, 15: true} {
		check("i.mpd", "", lead, differs)
		check("i.m3u8", lowLatency, lead, differs)
		check("i.m3u8", "#EXT-X-BYTERANGE:100@0\n", lead, differs)
		check("i.m3u8", "", lead, false)
	}
}
