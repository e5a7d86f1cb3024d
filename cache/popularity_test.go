package cache

import (
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"weir/proxy"
)

var librarySegment = strings.Repeat("x", 120<<10) // 33 fill 4 MiB of RAM, and 132 a disk of 16 MiB

// serveLibrary serves any segment, and playlists of three. Only the title "live" is live, and "whole" has no ranges.
func serveLibrary(w http.ResponseWriter, req *http.Request) {
	const live = "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\n0.ts\n#EXTINF:4,\n1.ts\n#EXTINF:4,\n2.ts\n"
	switch name := req.URL.Path; {
	case name == "/live/index.m3u8":
		serveText(live)(w, req)
	case path.Ext(name) == ".m3u8":
		serveText(live+"#EXT-X-ENDLIST\n")(w, req)
	case path.Dir(name) == "/whole":
		serveText(strings.Repeat(librarySegment, 3), "Cache-Control", "max-age=600")(w, req)
	default:
		serveFile(librarySegment, `"1"`)(w, req)
	}
}

// play requests the first n segments of a title in a bubble, and returns the number of requests that went upstream.
func (r *testCache) play(title string, n int, headers ...string) int {
	r.t.Helper()
	before := len(r.origin.requests(""))
	for i := range n {
		r.expect(r.get(fmt.Sprintf("/%s/%d.ts", title, i), headers...), 200, "*", "")
		synctest.Wait() // for the disk
	}
	return len(r.origin.requests("")) - before
}

func (r *testCache) expectCached(title string, n int) {
	r.t.Helper()
	if misses := r.play(title, n); misses > 0 {
		r.t.Errorf("%d of %d segments of %s were not cached", misses, n, title)
	}
}

func smallTiers(dir string) func(*Options) {
	return func(o *Options) { o.Memory, o.Dir, o.Disk, o.Slice = 4<<20, dir, 16<<20, 256<<10 }
}

func TestFullDiskAdmitsOnlyPopularObjects(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveLibrary, smallTiers(t.TempDir()))
		r.play("first", 132)
		if !r.isOnDisk("/first/131.ts") {
			t.Error("a disk with free space did not store a segment")
		}
		for _, title := range []string{"sliced", "whole"} {
			name := "/" + title + "/0.ts"
			r.play(title, 1)
			if r.isOnDisk(name) {
				t.Errorf("%s was written after one request", name)
			}
			r.expectCached(title, 1)
			r.expectCached(title, 1)
			if !r.isOnDisk(name) {
				t.Errorf("%s was not written after three requests", name)
			}
		}
		if n := r.store.tiers.Disk.Failures(); n > 0 {
			t.Errorf("%d disk failures", n)
		}
	})
}

func TestWarmOverridesAdmission(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveLibrary, smallTiers(t.TempDir()))
		for range 3 {
			r.play("hit", 132)
		}
		r.play("new", 2) // only in RAM
		r.play("new", 90, "User-Agent", warmUserAgent)
		r.emptyRAM()
		r.expectCached("new", 90)
	})
}

func TestUnwatchedWarmTitlesGiveWay(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveLibrary, smallTiers(t.TempDir()))
		for range 2 {
			r.play("unwatched", 132, "User-Agent", warmUserAgent)
		}
		for range 3 {
			r.play("watched", 60)
		}
		r.expectCached("watched", 60)
	})
}

func TestRestartDoesNotFlushDisk(t *testing.T) {
	t.Parallel()
	tiers := smallTiers(t.TempDir())
	inBubble(t, func(t bubble) { startCache(t, serveLibrary, tiers).play("old", 132) })
	inBubble(t, func(t bubble) {
		r := startCache(t, serveLibrary, tiers)
		r.play("scan", 200)
		r.expectCached("old", 132)
	})
}

// More viewers wait for a prefetched segment than RAM has room for, and the disk is full.
func TestPrefetchedSegmentsAreFetchedOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveLibrary, smallTiers(t.TempDir()))
		r.play("first", 132)
		for title := range 40 {
			r.get(fmt.Sprintf("/t%d/index.m3u8", title))
			r.play(fmt.Sprint("t", title), 2)
		}
		for title := range 40 {
			r.expect(r.get(fmt.Sprintf("/t%d/2.ts", title)), 200, "*", "; hit")
			synctest.Wait()
		}
	})
}

// An edge keeps its own objects rather than a peer's, but needs no owner for a hot title or a live stream.
func TestCopiesOfPeerObjects(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveLibrary, func(o *Options) { o.Memory = 4 << 20 })
		r.env.Peers = &fakeOwner{proxy.Alone, []string{"cache:/own", "cache:/more"}}
		r.env.Neighbors.Edges = struct{ proxy.PeerRequester }{}
		for range 8 {
			r.play("hot", 8)
		}
		r.play("own", 10)
		r.play("rare", 100)
		r.expectCached("own", 10)
		r.play("more", 100)
		r.expectCached("hot", 8)

		r.play("more", 40, "User-Agent", warmUserAgent) // nothing can score higher
		r.get("/live/index.m3u8")
		r.play("live", 3)
		r.play("rare", 4)
		r.expectCached("live", 3)
	})
}

// An unloaded object that loses some of its files is completed from the origin.
func TestEvictionFromStubs(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveLibrary, smallTiers(t.TempDir()), func(o *Options) { o.Slice = 64 << 10 }).public()
		r.play("old", 120)
		r.unloadAll()
		r.play("new", 40, "User-Agent", warmUserAgent)
		disk := r.store.tiers.Disk
		if n := disk.NumLoaded(); n != 40 {
			t.Errorf("%d objects are loaded, want only the 40 new ones", n)
		}
		for i := range 120 {
			r.expect(r.get(fmt.Sprintf("/old/%d.ts", i)), 200, librarySegment, "")
			synctest.Wait()
		}
		if n := disk.Failures(); n > 0 {
			t.Errorf("%d disk failures", n)
		}
	})
}

// A live stream has filled the disk, and each of its segments had more viewers than a later title has.
func TestPastLiveSegmentsGiveWay(t *testing.T) {
	t.Parallel()
	const mpd = `<MPD type="dynamic" timeShiftBufferDepth="PT8S" maxSegmentDuration="PT2S"><Period><AdaptationSet>` +
		`<Representation><SegmentTemplate media="$Number$.ts"/></Representation></AdaptationSet></Period></MPD>`
	for _, manifest := range []string{"/live/i.m3u8", "/live/i.mpd"} {
		inBubble(t, func(t bubble) {
			var first atomic.Int32
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				manifests := map[string]string{".m3u8": numberedPlaylist(int(first.Load()), ""), ".mpd": mpd}
				text, ok := manifests[path.Ext(req.URL.Path)]
				if ok {
					serveText(text)(w, req)
					return
				}
				serveLibrary(w, req)
			}, smallTiers(t.TempDir()))
			for n := range 200 {
				first.Store(int32(n + 1))
				r.get(manifest, "Cache-Control", "no-cache")
				for range 5 {
					r.get(fmt.Sprintf("/live/%d.ts", n+4))
					synctest.Wait()
				}
			}
			r.play("movie", 66)
			r.expectCached("movie", 66)
		})
	}
}
