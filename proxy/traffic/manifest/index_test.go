package manifest

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

const (
	showMaster = `#EXTM3U
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",NAME="x,URI=no",URI="audio/en/index.m3u8"
#EXT-X-STREAM-INF:AVERAGE-BANDWIDTH=1,BANDWIDTH=3000000,CODECS="avc1,mp4a",AUDIO="a"
720p/index.m3u8?key=1
#EXT-X-STREAM-INF:BANDWIDTH=800000

# a comment
/show/360p/index.m3u8
#EXT-X-I-FRAME-STREAM-INF:BANDWIDTH=90000,URI="trick/index.m3u8"
`
	showMPD = `<?xml version="1.0"?><MPD maxSegmentDuration="PT4S"><!-- <Representation bandwidth="900000000"/> -->
<Period><AdaptationSet contentType="video"><Representation id="v1" bandwidth="9"/></AdaptationSet></Period>
<Period id="p">
 <AdaptationSet mimeType='video/mp4'>
  <SegmentTemplate initialization="$RepresentationID$/init.mp4" media="$RepresentationID$/s-$Number%05d$-v1.m4s"/>
  <Representation id="video/hd" bandwidth="5000000"/>
  <Representation id="video/sd" bandwidth = "1000000"></Representation>
 </AdaptationSet>
 <AdaptationSet lang="en"><BaseURL>audio/</BaseURL>
  <Representation id="en" mimeType="audio/mp4" bandwidth="200000"><BaseURL>en/all.mp4</BaseURL></Representation>
  <Representation id="de" mimeType="audio/mp4" bandwidth="100000">
   <SegmentList><SegmentURL media="de/1.m4s"/></SegmentList></Representation>
 </AdaptationSet>
 <AdaptationSet><BaseURL>https://elsewhere.example/x/</BaseURL>
  <Representation mimeType="text/vtt" bandwidth="1000"><BaseURL>y/z.vtt</BaseURL></Representation>
 </AdaptationSet>
</Period></MPD>`
	endList = "#EXT-X-ENDLIST\n"
)

func segments(uris ...string) string {
	return "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:2,\n" + strings.Join(uris, "\n#EXTINF:2,\n") + "\n"
}

func numbered(format string, first, count int) string {
	var uris []string
	for n := range count {
		uris = append(uris, fmt.Sprintf(format, first+n))
	}
	return segments(uris...)
}

func variants(uris ...string) string {
	const tag = "\n#EXT-X-STREAM-INF:BANDWIDTH=100\n"
	return "#EXTM3U" + tag + strings.Join(uris, tag) + "\n"
}

// indexOf returns an index of manifests, whose paths and texts alternate.
func indexOf(manifests ...string) *Index {
	x := NewIndex()
	for m := range slices.Chunk(manifests, 2) {
		x.Add(m[0], []byte(m[1]))
	}
	return x
}

// The titles do not depend on the order of the manifests, and another edge gets those of the manifests from the links.
func TestTitles(t *testing.T) {
	for name, c := range map[string]struct {
		manifests []string
		paths     map[string]string // by title
	}{
		"unlisted": {
			nil, map[string]string{"/": "/x.m3u8 /", "/a": "/a/x.m3u8 /a/ /a/b /a/page.html", "/a/b": "/a/b/1.ts"},
		},
		"nested": {
			[]string{"/show/master.m3u8", showMaster, "/show/360p/index.m3u8", segments("segs/1.ts")},
			map[string]string{
				"/show": "/show/master.m3u8 /show/720p/1.ts /show/360p/index.m3u8 /show/360p/segs/1.ts " +
					"/show/audio/en/1.aac /show/trick/1.ts /show/mono.m3u8",
				"/show/other": "/show/other/1.ts",
			},
		},
		"flat": {
			[]string{"/h/cam1.m3u8", numbered("cam1%d.ts", 0, 3), "/h/cam2.m3u8", numbered("cam2%d.ts", 0, 3)},
			map[string]string{
				"/h/cam1": "/h/cam1.m3u8 /h/cam12.ts", "/h/cam2": "/h/cam20.ts",
				"/h/new": "/h/new.m3u8", "/h": "/h/a.jpg",
			},
		},
		"ffmpeg's names": {
			[]string{
				"/v/ep1.m3u8", numbered("ep1%d.ts", 0, 10) + endList, "/v/ep2.m3u8", numbered("ep2%d.ts", 0, 200) + endList,
				"/v/ep11.m3u8", numbered("ep11%d.ts", 0, 20) + endList,
			},
			map[string]string{
				"/v/ep1": "/v/ep10.ts /v/ep11.ts", "/v/ep2": "/v/ep20.ts /v/ep2199.ts", "/v/ep11": "/v/ep110.ts /v/ep1119.ts",
				"/v": "/v/ep30.ts",
			},
		},
		"numbers that begin like their playlist": {
			[]string{
				"/v/1.m3u8", numbered("%d.ts", 10, 100) + endList, "/v/a1.m3u8", numbered("a%d-x.ts", 10, 5) + endList,
			},
			map[string]string{"/v/1": "/v/10.ts /v/55.ts /v/109.ts", "/v/a1": "/v/a12-x.ts"},
		},
		"flat ladders": {
			[]string{
				"/h/a.m3u8", variants("a_hi.m3u8", "a_lo/index.m3u8"), "/h/a_hi.m3u8", numbered("a_hi-%d.ts", 0, 20),
				"/h/b.m3u8", variants("https://edge/h/b_hi.m3u8"),
			},
			map[string]string{"/h/a": "/h/a_hi.m3u8 /h/a_lo/index.m3u8 /h/a_hi-0.ts", "/h/b": "/h/b_hi.m3u8"},
		},
		"forms of one stream": {
			[]string{
				"/a/all.m3u8", variants("hi.m3u8", "lo.m3u8"), "/a/mobile.m3u8", variants("lo.m3u8"),
				"/a/lo.m3u8", segments("lo1.ts"), "/a/x.mpd", showMPD,
			},
			map[string]string{"/a": "/a/all.m3u8 /a/mobile.m3u8 /a/hi.m3u8 /a/lo1.ts /a/x.mpd /a/audio/de/1.m4s"},
		},
		"Wowza after a restart": {
			[]string{"/a/chunklist_w1234.m3u8", segments("media_w1234_1.ts")},
			map[string]string{"/a": "/a/chunklist_w1234.m3u8 /a/chunklist_w5678.m3u8 /a/media_w1234_1.ts"},
		},
		"dated": {
			[]string{"/a/i.m3u8", segments("2027/01/02/03/04/58-02000.ts", "2027/01/02/03/05/00-02000.ts")},
			map[string]string{"/a": "/a/2027/01/02/03/04/58-02000.ts /a/2027/01/02/03/05/00-02000.ts"},
		},
		"outermost": {
			[]string{"/m.m3u8", variants("a/b/x.m3u8", "a/x.m3u8"), "/a/m.m3u8", variants("b/x.m3u8", "c/x.m3u8")},
			map[string]string{"/": "/a/b/1.ts /a/c/1.ts /a/1.ts /a/c/x.m3u8"},
		},
		"other folders": {
			[]string{"/a/m.m3u8", variants("../b/1.m3u8", "/c/1.m3u8", "%2e%2e/d/1.m3u8", "/ab/1.m3u8", "/", "%zz")},
			map[string]string{"/b": "/b/1.m3u8", "/c": "/c/1.m3u8", "/d": "/d/1.m3u8", "/ab": "/ab/1.m3u8"},
		},
	} {
		reversed := slices.Collect(slices.Chunk(c.manifests, 2))
		slices.Reverse(reversed)
		for _, x := range []*Index{indexOf(c.manifests...), indexOf(slices.Concat(reversed...)...)} {
			peer := NewIndex()
			for _, link := range x.Links() {
				peer.AddLink(link)
			}
			for title, paths := range c.paths {
				for p := range strings.FieldsSeq(paths) {
					got, atPeer := x.Lookup(p).Stream, peer.Lookup(p).Stream
					if got.Title != title || got.Folder != atPeer.Folder || playlist.Of(p).IsManifest() && got != atPeer {
						t.Errorf("%s: %s is of %v, and of %v at a peer; want %s", name, p, got, atPeer, title)
					}
				}
			}
		}
	}
}

func TestFilesOutsideTheirStream(t *testing.T) {
	x := indexOf("/a/v/i.m3u8", segments("../x.ts", "/ads/x.ts"), "/b/i.m3u8", segments("/ads/x.ts"))
	if f := x.Lookup("/a/x.ts"); f.Title != "/a" || f.Referrer.Title != "/a/v" || f.IsShared {
		t.Errorf("got %+v", f)
	}
	if f := x.Lookup("/ads/x.ts"); f.Title != "/ads" || !f.IsShared {
		t.Errorf("got %+v", f)
	}
}

func TestDurationsAndRates(t *testing.T) {
	const parts = "#EXT-X-PART-INF:PART-TARGET=0.2\n#EXT-X-MAP:URI=\"init1.mp4\"\n#EXTINF:3,\nseg9.mp4\n" +
		"#EXT-X-PART:DURATION=0.2,URI=\"p1.mp4\"\n#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"p2.mp4\"\n"
	x := indexOf(
		"/show/master.m3u8", showMaster, "/show/360p/index.m3u8", numbered("s-%d-v1.ts?a=b", 1, 99)+endList,
		"/show/audio/en/index.m3u8", segments("1.aac"), "/ll/i.m3u8", numbered("seg%d.mp4", 7, 2)+parts,
		"/vod/x.mpd", showMPD, "/live/x.mpd", strings.Replace(showMPD, "<MPD", `<MPD type="dynamic"`, 1),
	)
	x.Observe("/ll/seg7.mp4", 250_000)
	type facts struct {
		isLive     bool
		seconds    float64
		rate, peak proxy.BitRate
	}
	for name, want := range map[string]facts{
		"/show/master.m3u8":             {false, 0, 3e6, 3e6},
		"/show/trick/index.m3u8":        {false, 0, 9e4, 9e4},
		"/show/360p/s-50-v1.ts":         {false, 2, 8e5, 8e5},
		"/show/audio/en/1.aac":          {true, 2, 0, 0},
		"/show/720p/unlisted.ts":        {false, 0, 0, 3e6},
		"/ll/seg8.mp4":                  {true, 2, 1e6, 0},
		"/ll/seg9.mp4":                  {true, 3, 1e6, 0},
		"/ll/p3.mp4":                    {true, 0.2, 1e6, 0},
		"/ll/init1.mp4":                 {true, 0, 1e6, 0},
		"/ll/movie2.mp4":                {},
		"/vod/video/sd/s-00007-v1.m4s":  {false, 4, 1e6, 5201000},
		"/live/video/hd/s-00007-v1.m4s": {true, 4, 5e6, 5201000},
	} {
		f := x.Lookup(name)
		if got := (facts{f.IsLive, f.Duration.Seconds(), f.Rate, f.PeakRate}); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestViewersAddNoEntries(t *testing.T) {
	for _, c := range [][2]string{
		{"v.m3u8?token=ID", "%d.ts?token=ID"}, {"chunklist_wID.m3u8", "media_wID_%d.ts"},
		{"5f0c-ID-77ab/v.m3u8", "%d.ts"},
	} {
		x, sizes := NewIndex(), map[int]bool{}
		for viewer := range 10 {
			expand := strings.NewReplacer("ID", fmt.Sprint(1_000_000+viewer)).Replace
			variant, _, _ := strings.Cut("/a/"+expand(c[0]), "?")
			x.Add("/a/playlist.m3u8", []byte(variants(expand(c[0]))))
			x.Add(variant, []byte(numbered(expand(c[1]), 1, 3)))
			segment, _, _ := strings.Cut(fmt.Sprintf(expand(c[1]), 2), "?")
			if f := x.Lookup(folderOf(variant) + "/" + segment); f.Title != "/a" || !f.IsLive {
				t.Errorf("%v: got %+v", c, f)
			}
			sizes[x.weight+x.subfolders.Len()] = true
		}
		if len(sizes) != 1 {
			t.Errorf("%v: the sizes were %v", c, sizes)
		}
	}
}

func TestSessionsBelowNamedPlaylists(t *testing.T) {
	for _, c := range []struct{ channels, variant, title string }{
		{"news", "v_wSESSION.m3u8", "/h"},
		{"news", "5f0c-SESSION-77ab/v.m3u8", "/h"},
		{"news sport", "CHANNEL_wSESSION.m3u8", "/h/CHANNEL"},
		{"news sport", "5f0c-SESSION-77ab/v.m3u8", "/h"},
		{"news sport", "5f0c-1234-77ab-CHANNEL/v.m3u8", "/h/CHANNEL"}, // an ID that is no session
	} {
		x, peer, channels, sizes := NewIndex(), NewIndex(), strings.Fields(c.channels), map[int]bool{}
		x.OnLink = func(l Link) { peer.AddLink(l) }
		for viewer := range 20 {
			channel := channels[viewer%len(channels)]
			expand := strings.NewReplacer("SESSION", fmt.Sprint(1_000_000+viewer), "CHANNEL", channel).Replace
			top, variant := expand("/h/CHANNEL.m3u8"), expand("/h/"+c.variant)
			x.Add(top, []byte(variants(variant)))
			for _, edge := range []*Index{x, peer} {
				edge.Add(variant, []byte(numbered(TrimExt(variant)+"_%d.ts", 1, 3)))
				f := edge.Lookup(TrimExt(variant) + "_2.ts")
				if viewer >= len(channels) && (f.Title != expand(c.title) || !f.IsLive) {
					t.Errorf("%v: got %+v", c, f)
				}
			}
			if viewer < 2*len(channels) {
				continue
			}
			sizes[x.weight+x.subfolders.Len()+peer.weight] = true
			if got := x.Lookup(top).Title; len(channels) > 1 && got != TrimExt(top) {
				t.Errorf("%v: %s is of %s", c, top, got)
			}
		}
		if len(sizes) != 1 {
			t.Errorf("%v: the sizes were %v", c, sizes)
		}
	}
}

func TestVersionIsReadOnce(t *testing.T) {
	x, n := indexOf("/a/i.m3u8", numbered("%d.ts?token=a", 0, 100)), 0
	texts := [][]byte{[]byte(numbered("%d.ts?token=b", 0, 100)), []byte(numbered("%d.ts?token=c", 0, 100))}
	allocations := testing.AllocsPerRun(10, func() {
		n++
		x.Add("/a/i.m3u8", texts[n%2])
	})
	if allocations > 1 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestIndexIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := NewIndex()
		for n := range 200 {
			x.Add("/live/i.m3u8", []byte(numbered("%d-%[1]d.ts", n, 5)))
			<-time.After(2 * time.Second)
		}
		if len(x.files) > 21 || !x.Lookup("/live/190-190.ts").IsLive {
			t.Errorf("a live stream has %d files", len(x.files))
		}
		var uris []string
		for n := range 2 * maxEntries {
			uris = append(uris, fmt.Sprint(n, "/i.m3u8"))
		}
		for n := range 300 {
			x.Add(fmt.Sprintf("/%0900d/m.m3u8", n), []byte(variants(uris...)))
			if subfolders, manifests, _ := x.Len(); n == 0 && (subfolders != maxEntries || manifests != maxEntries+2) {
				t.Errorf("one playlist has brought %d subfolders and %d manifests", subfolders, manifests)
			}
		}
		if x.weight > MaxIndexBytes || x.subfolders.Len() != MaxSubfolders || len(x.files) > 0 || len(x.folders) >= 300 {
			t.Errorf("%d bytes, %d subfolders, %d files", x.weight, x.subfolders.Len(), len(x.files))
		}
	})
}

func TestFormsOfAStreamShareItsTitle(t *testing.T) {
	for want, names := range map[string][2]string{
		"/zlm/cam": {"/zlm/cam/hls", "/zlm/cam/hls.fmp4"}, "/ome/cam": {"/ome/cam/llhls", "/ome/cam/ts:playlist"},
		"/flat/hls1": {"/flat/hls1", "/flat/hls2"},
	} {
		x := indexOf(names[0]+".m3u8", variants("a.m3u8"), names[1]+".m3u8", variants("b.m3u8"))
		if got := x.Lookup(names[0] + ".m3u8").Title; got != want || IsUnnamed(names[0]+".m3u8") {
			t.Errorf("%v: the title is %s, want %s", names, got, want)
		}
	}
}

func TestIndexOfASmallHost(t *testing.T) {
	x := NewIndex()
	x.maxWeight = minIndexBytes
	for n := range 20_000 {
		x.Add(fmt.Sprintf("/%d/m.m3u8", n), []byte(variants("lo.m3u8")))
	}
	if _, manifests, most := x.Len(); x.weight > minIndexBytes || manifests > most || manifests < most/2 {
		t.Errorf("%d bytes, and %d of %d manifests", x.weight, manifests, most)
	}
}

func TestEvictedVariantRejoinsItsStream(t *testing.T) {
	x := indexOf("/a/m.m3u8", variants("lo.m3u8"))
	x.manifests.Remove("/a/lo.m3u8")
	x.Add("/a/m.m3u8", []byte(variants("lo.m3u8")))
	if got := x.Lookup("/a/lo.m3u8").Title; got != "/a" {
		t.Errorf("got %s", got)
	}
}

func TestIndexConcurrency(t *testing.T) {
	x := indexOf("/show/master.m3u8", showMaster)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for n := range 200 {
				x.Add("/show/720p/index.m3u8", []byte(numbered("%d.ts", n, 3)))
				x.Observe("/show/720p/1.ts", 1)
				if f := x.Lookup("/show/720p/1.ts"); f.Title != "/show" || !f.IsLive {
					t.Errorf("got %+v", f)
				}
			}
		})
	}
	wg.Wait()
}

// No manifest can claim folders outside its own.
func FuzzIndex(f *testing.F) {
	f.Add("/show/master.m3u8", []byte(showMaster))
	f.Add("/dash/x.mpd", []byte(showMPD))
	f.Add("/", []byte(segments("/a/b/c", "//h/x", "a/b?c/d", "1.ts", "2.ts")))
	f.Add("/a/x.m3u8",
		[]byte("\ufeff#EXTM3U\r\n#EXT-X-MEDIA:URI=\"../b/x\r\n#EXT-X-STREAM-INF:BANDWIDTH=-1\r\n%2e%2e/c\r\n"))
	f.Fuzz(func(t *testing.T, name string, text []byte) {
		if clean, err := proxy.CleanPath(name); err != nil || clean != name {
			return
		}
		x := indexOf(name, string(text))
		for _, link := range x.Links() {
			got := x.Lookup(link.Path + "/1.ts")
			if !isBelow(link.Path+"/1.ts", got.Folder) || got.PeakRate < 0 || got.PeakRate > playlist.MaxRate {
				t.Errorf("%v: got %+v", link, got)
			}
		}
	})
}

func BenchmarkLookup(b *testing.B) {
	x := indexOf("/show/master.m3u8", showMaster, "/show/720p/index.m3u8", numbered("seg-%06d.m4s", 100, 30))
	for name, path := range map[string]string{
		"unlisted": "/live/cam/seg-000123.m4s", "listed": "/show/720p/seg-000129.m4s",
		"numbered": "/show/720p/seg-000101.m4s", "playlist": "/show/720p/index.m3u8",
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				x.Lookup(path)
			}
		})
	}
}

// BenchmarkIndexMemory reports the heap and the counted weight of 10,000 streams.
func BenchmarkIndexMemory(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	renditions := []string{"1/i.m3u8", "2/i.m3u8", "3/i.m3u8", "4/i.m3u8", "5/i.m3u8"}
	vod := []byte(numbered("segment-%d.ts", 0, 2000) + endList)
	for name, add := range map[string]func(x *Index, dir string){
		"live": func(x *Index, dir string) {
			for n := range int(unlistedTTL/(2*time.Second)) + 1 {
				x.Add(dir+"index.m3u8", []byte(numbered("segment-%d.ts", n, 6)))
			}
		},
		"VOD": func(x *Index, dir string) {
			x.Add(dir+"master.m3u8", []byte(variants(renditions...)))
			for _, r := range renditions {
				x.Add(dir+r, vod)
			}
		},
	} {
		b.Run(name, func(b *testing.B) {
			before, x := heap(), NewIndex()
			for n := range 10_000 {
				add(x, fmt.Sprintf("/library/title-%05d/", n))
			}
			b.ReportMetric((heap()-before)/(1<<20), "heap-MiB")
			b.ReportMetric(float64(x.weight)/(1<<20), "counted-MiB")
		})
	}
}
