package media

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"weir/cache/keys"
	"weir/proxy/format/playlist"
	"weir/proxy/traffic/manifest"
)

// Reusing the folder of the previous URI, or a path of the previous version, never changes a result.
func FuzzResolveAfterNeighbor(f *testing.F) {
	folders := []string{"", "c/", "../", "/", "//", "//h/", "a%2f/", "%61/", "a:b/", "a#/", "{$a}/", ";/"}
	files := []string{"2.ts", "b.m3u8", "b", "..", "", "2?a=/b&c", "2?", "2?a b", "2#a", "2?#", "a:b"}
	for _, base := range []string{"/a/b.m3u8", "/a b/é/c", "%/%61/b", "%/a%2Fb/c.m3u8"} {
		for _, folder := range folders {
			for _, file := range files {
				f.Add(base, folder+"1.ts", folder+file)
			}
		}
	}
	f.Fuzz(func(t *testing.T, base, previous, uri string) {
		r, fresh := &uriResolver{base: keys.BaseOf(base)}, &uriResolver{base: keys.BaseOf(base)}
		want := fresh.resolve(uri)
		for _, likely := range []keys.RequestTarget{r.resolve(previous), {}, want, {Path: want.Path, Query: "x"}} {
			if got := r.resolveLike(uri, likely); got != want {
				t.Errorf("in %q, %q after %q and like %q is %q, want %q", base, uri, previous, likely, got, want)
			}
		}
	})
}

func TestNewVersionAllocatesOnlyForNewSegments(t *testing.T) {
	version := func(first int) []byte {
		text := fmt.Appendf(nil, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
		for n := first; n < first+1000; n++ {
			text = fmt.Appendf(text, "#EXTINF:2,\n%d.ts?token=a\n", n)
		}
		return text
	}
	reader, text := Reader{Previous: Parse("/a.m3u8", LivePlaylist, version(10))}, version(12)
	var got *PlaylistSummary
	if n := testing.AllocsPerRun(3, func() { got = reader.Parse("/a.m3u8", LivePlaylist, text) }); n > 100 {
		t.Errorf("two new segments of 1,000 take %.0f allocations", n)
	}
	for _, first := range []int{0, 12, 2000} {
		got = reader.Parse("/a.m3u8", LivePlaylist, version(first))
		if !reflect.DeepEqual(got, Parse("/a.m3u8", LivePlaylist, version(first))) {
			t.Errorf("the previous version changes the one that begins at %d", first)
		}
	}
}

// Two MPDs with the same text share one result of the parser, which their summaries leave as it is.
func TestSummariesLeaveSharedResult(t *testing.T) {
	text := []byte(`<MPD><Period><AdaptationSet><Representation id="1"><SegmentList>` +
		`<SegmentURL media="1.m4s"/></SegmentList></Representation></AdaptationSet></Period></MPD>`)
	var p playlist.Parser
	for _, path := range []string{"/a/m.mpd", "/b/m.mpd"} {
		got, want := Reader{Parser: &p}.Parse(path, StaticMPD, text), Parse(path, StaticMPD, text)
		if len(want.Tracks[0].Segments) != 1 || !reflect.DeepEqual(got, want) {
			t.Errorf("%s has %+v, want %+v", path, got.Tracks, want.Tracks)
		}
	}
}

// Skipping the unchanged segments of a version never changes a result, whatever other playlists list them too.
func TestTrackerSkipsOnlyUnchangedSegments(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 1))
		fast, plain := NewStreamTracker(2, 1<<30), NewStreamTracker(2, 1<<30)
		now, end := time.Unix(1.7e9, 0), 100
		names, viewers := []int{7, 1000}[seed%2], 1+random.IntN(3)
		window := 12
		if viewers > 1 { // earlierNumberOf finds any one of several numbers, so no name may be listed twice
			window = 6
		}
		for step := range 60 {
			now = now.Add(2 * time.Second)
			end += []int{1, 1, 1, 1, 1, 0, 3, -1, 50}[random.IntN(9)]
			first, token := end-1-random.IntN(window), random.IntN(20)/19
			text := fmt.Appendf(nil, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
			for n := first; n < end; n++ {
				text = fmt.Appendf(text, "#EXTINF:2,\n%d.ts?%d\n", n%names, token)
			}
			name, m := fmt.Sprint("/a.m3u8?", random.IntN(viewers)), Parse("/a.m3u8", LivePlaylist, text)
			for _, stream := range plain.streams.Values() {
				stream.isDisplaced = true
			}
			got, want := fast.Update(name, m, now), plain.Update(name, m, now)
			if !reflect.DeepEqual(got, want) || !maps.Equal(fast.segments, plain.segments) {
				t.Fatalf("seed %d, step %d:\n got %+v %v\nwant %+v %v", seed, step, got, fast.segments, want, plain.segments)
			}
			stream, _ := fast.streams.Peek(name)
			weight := int64(0)
			for n, l := range stream.segments {
				weight += stream.weightOf(l.RequestTarget)
				if n <= stream.newest.Last-3*int64(stream.maxWindow) || n > stream.newest.Last {
					t.Fatalf("seed %d, step %d: segment %d is kept beside %d", seed, step, n, stream.newest.Last)
				}
			}
			if weight != stream.segmentWeight {
				t.Fatalf("seed %d, step %d: the segments weigh %d, want %d", seed, step, stream.segmentWeight, weight)
			}
		}
	}
}

// BenchmarkPlaylistVersion measures what the index and the cache spend on a new version of a DVR window.
func BenchmarkPlaylistVersion(b *testing.B) {
	const path = "/live/video/index.m3u8"
	for _, segments := range []int{3600, 18_000} {
		b.Run(fmt.Sprint(segments), func(b *testing.B) {
			index, tracker := manifest.NewIndex(), NewStreamTracker(1, 1<<30)
			start, first := time.Unix(1.7e9, 0).UTC(), 0
			timeOf := func(n int) time.Time { return start.Add(time.Duration(n) * 2 * time.Second) }
			b.ReportAllocs()
			for b.Loop() {
				b.StopTimer()
				first++
				text := fmt.Appendf(nil, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
				for n := first; n < first+segments; n++ {
					text = timeOf(n).AppendFormat(append(text, "#EXT-X-PROGRAM-DATE-TIME:"...), time.RFC3339)
					text = fmt.Appendf(text, "\n#EXTINF:2.000,\nseg-%d.m4s\n", n)
				}
				b.StartTimer()
				index.Add(path, text)
				reader := Reader{Parser: &index.Parser, Previous: tracker.Lookup(path)}
				tracker.Update(path, reader.Parse(path, LivePlaylist, text), timeOf(first))
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*segments), "ns/segment")
		})
	}
}
