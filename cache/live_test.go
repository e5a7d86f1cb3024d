package cache

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/cache/internal/media"
	"weir/cache/internal/store"
	"weir/cache/keys"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
)

// playlistExpiry is the age at which a liveOrigin playlist is stale.
const playlistExpiry = 500*time.Millisecond + 1

// A liveOrigin serves a live playlist of three segments, numbered from first, and those segments.
type liveOrigin struct {
	first atomic.Int64
	ended atomic.Bool
	epoch atomic.Value // a string that is included in each segment's body
}

func newLiveOrigin(first int64) *liveOrigin {
	l := &liveOrigin{}
	l.first.Store(first)
	l.epoch.Store("one")
	return l
}

func (l *liveOrigin) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	first := l.first.Load()
	if strings.HasSuffix(req.URL.Path, ".m3u8") {
		w.Header().Set("Content-Type", "application/vnd.apple.mpegurl")
		if !l.ended.Load() {
			w.Header().Set("Cache-Control", "no-cache")
		}
		fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
		for n := first; n < first+3; n++ {
			fmt.Fprintf(w, "#EXTINF:1,\nseg%d.ts\n", n)
		}
		if l.ended.Load() {
			io.WriteString(w, "#EXT-X-ENDLIST\n")
		}
		return
	}
	var n int64
	if fmt.Sscanf(req.URL.Path, "/live/seg%d.ts", &n); n < first || n > first+2 {
		http.NotFound(w, req)
		return
	}
	fmt.Fprintf(w, "segment %d of epoch %s", n, l.epoch.Load())
}

// A live playlist is fetched once per half target duration despite no-cache. Segments without caching headers are
// stored.
func TestLivePlaylist(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		l := newLiveOrigin(10)
		r := startCache(t, l.ServeHTTP, func(o *Options) { o.Prefetch = 0 }).public()
		for range 5 {
			r.expect(r.get("/live/index.m3u8?token=abc"), 200, "*", "")
			r.expect(r.get("/live/seg12.ts?token=xyz"), 200, "segment 12 of epoch one", "")
		}
		r.expectOriginRequests("/live/index.m3u8", 1)
		r.expectOriginRequests("/live/seg12.ts", 1)
		time.Sleep(playlistExpiry)
		r.get("/live/index.m3u8?token=abc")
		synctest.Wait() // the fill may still be running
		r.expectOriginRequests("/live/index.m3u8", 2)
		for _, req := range r.origin.requests("") {
			if req.URL.RawQuery != "" {
				t.Errorf("%s: an ignored parameter reached the origin", req.URL)
			}
		}
	})
}

// A 404 for a future segment is cached until the playlist lists that segment.
func TestCached404EndsWhenSegmentIsListed(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		l := newLiveOrigin(10)
		r := startCache(t, l.ServeHTTP, func(o *Options) { o.Prefetch = 0 })
		r.get("/live/index.m3u8")
		synctest.Wait() // let the playlist's fill end
		for range 3 {
			r.expect(r.get("/live/seg13.ts"), 404, "*", "")
		}
		r.expectOriginRequests("/live/seg13.ts", 1)
		l.first.Store(11)
		time.Sleep(playlistExpiry)
		proxytest.WaitFor(t, "the new playlist is there", func() bool {
			return strings.Contains(r.get("/live/index.m3u8").body, "seg13")
		})
		r.expect(r.get("/live/seg13.ts"), 200, "segment 13 of epoch one", "")
	})
}

func TestNewestSegmentIsPrefetched(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		l := newLiveOrigin(10)
		r := startCache(t, l.ServeHTTP)
		r.get("/live/index.m3u8")
		synctest.Wait() // let the playlist's fill end
		r.get("/live/seg12.ts")
		l.first.Store(11)
		time.Sleep(playlistExpiry)
		proxytest.WaitFor(t, "segment 13 is there before it is requested", func() bool {
			r.get("/live/index.m3u8")
			return len(r.origin.requests("/live/seg13.ts")) == 1
		})
		r.expect(r.get("/live/seg13.ts"), 200, "segment 13 of epoch one", "")
		r.expectOriginRequests("/live/seg13.ts", 1)
	})
}

// A request for a segment behind the live edge, or sequential requests for a VOD playlist, prefetch the next segment.
func TestFollowingSegmentIsPrefetched(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		for _, ended := range []bool{false, true} {
			l := newLiveOrigin(10)
			l.ended.Store(ended)
			r := startCache(t, l.ServeHTTP)
			r.get("/live/index.m3u8")
			synctest.Wait() // let the playlist's fill end
			r.get("/live/seg10.ts")
			if ended { // a single request may be a seek
				r.expectOriginRequests("/live/seg11.ts", 0)
				r.get("/live/seg11.ts")
			}
			next := "/live/seg11.ts"
			if ended {
				next = "/live/seg12.ts"
			}
			synctest.Wait()
			r.expectOriginRequests(next, 1)
			if !ended {
				r.expectOriginRequests("/live/seg12.ts", 0) // prefetched only when a viewer requests segment 11
			}
			r.expect(r.get(next), 200, "*", "")
			r.expectOriginRequests(next, 1)
		}
	})
}

// A prefetch uses the viewer's Host, and is cached under it.
func TestPrefetchKeepsHost(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		const host = "tv.example:8080"
		l := newLiveOrigin(10)
		r := startCacheWith(t, keepHost, l.ServeHTTP)
		r.get("/live/index.m3u8", "Host", host)
		synctest.Wait() // let the playlist's fill end
		r.get("/live/seg12.ts", "Host", host)
		l.first.Store(11)
		time.Sleep(playlistExpiry)
		proxytest.WaitFor(t, "segment 13 is there before it is requested", func() bool {
			r.get("/live/index.m3u8", "Host", host)
			return len(r.origin.requests("/live/seg13.ts")) == 1
		})
		r.expect(r.get("/live/seg13.ts", "Host", host), 200, "segment 13 of epoch one", "")
		r.expectOriginRequests("/live/seg13.ts", 1)
		if got := r.origin.requests("/live/seg13.ts")[0].Host; got != host {
			t.Errorf("the origin got a request for host %q, want %q", got, host)
		}
	})
}

// Playlists with the same path on different hosts are separate streams.
func TestStreamsOfTwoHosts(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		origins := map[string]*liveOrigin{"one.example": newLiveOrigin(10), "two.example": newLiveOrigin(500)}
		r := startCacheWith(t, keepHost, func(w http.ResponseWriter, req *http.Request) {
			origins[req.Host].ServeHTTP(w, req)
		},
			func(o *Options) { o.Prefetch = 0 })
		for range 2 {
			for host, l := range origins {
				first := l.first.Add(1)
				time.Sleep(playlistExpiry)
				proxytest.WaitFor(t, "the playlist has advanced", func() bool {
					return strings.Contains(r.get("/live/index.m3u8", "Host", host).body,
						fmt.Sprintf("seg%d.ts", first+2))
				})
			}
		}
		if n := r.metrics.restarts.Load(); n != 0 {
			t.Errorf("%d stream restarts, want none", n)
		}
	})
}

// An ended playlist that was live gets a short lifetime, so that viewers notice when the encoder resumes.
func TestEndedStreamResumes(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		for _, first := range []int64{0, 7} { // either seen live before, or recognized by its nonzero sequence number
			l := newLiveOrigin(first)
			r := startCache(t, l.ServeHTTP, func(o *Options) { o.Prefetch = 0 })
			if first == 0 {
				r.get("/live/index.m3u8")
				synctest.Wait() // let the playlist's fill end
			}
			l.ended.Store(true)
			time.Sleep(playlistExpiry)
			proxytest.WaitFor(t, "the end is seen", func() bool {
				return strings.Contains(r.get("/live/index.m3u8").body, "ENDLIST")
			})
			l.ended.Store(false)
			time.Sleep(playlistExpiry)
			proxytest.WaitFor(t, "the stream resumes", func() bool {
				return !strings.Contains(r.get("/live/index.m3u8").body, "ENDLIST")
			})
		}
	})
}

// Unlisted media without caching headers may be a snapshot, unless it is named like a segment. A forced reload
// refetches either.
func TestUnlistedMedia(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		if t.player.revalidates() || t.player.startsWith("HEAD") {
			return // the bodies count origin requests, of which these players cause more
		}
		for name, ttl := range map[string]string{"/a.mp4": "1", "/cam1.mp4": "1", "/a1.ts": "3600", "/a.m4s": "3600"} {
			r := startCache(t, countingOrigin(nil)).public()
			r.expect(r.get(name), 200, "1", "stored")
			got := r.get(name)
			r.expect(got, 200, "1", "; hit")
			if status := got.Header.Get("Cache-Status"); !strings.HasSuffix(status, "ttl="+ttl) {
				t.Errorf("%s: got %q, want a lifetime of %s s", name, status, ttl)
			}
			r.expect(r.get(name, "Cache-Control", "no-cache"), 200, "2", "fwd=stale")
		}
	})
}

// After an encoder restart, reused segment names are not served from the cache.
func TestRestart(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		l := newLiveOrigin(0)
		r := startCache(t, l.ServeHTTP, func(o *Options) { o.Prefetch = 0 })
		l.first.Store(5)
		r.get("/live/index.m3u8")
		synctest.Wait() // let the playlist's fill end
		for n := 5; n < 8; n++ {
			r.get(fmt.Sprintf("/live/seg%d.ts", n))
		}
		l.epoch.Store("two")
		l.first.Store(0)
		time.Sleep(playlistExpiry)
		proxytest.WaitFor(t, "the restart is seen", func() bool {
			return strings.Contains(r.get("/live/index.m3u8").body, "seg0.ts")
		})
		l.first.Store(5)
		r.expect(r.get("/live/seg5.ts"), 200, "segment 5 of epoch two", "")
	})
}

func TestFrozenStream(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		l := newLiveOrigin(0)
		r := startCache(t, l.ServeHTTP, func(o *Options) { o.StalledPlaylist = "404" })
		r.expect(r.get("/live/index.m3u8"), 200, "*", "")
		proxytest.WaitFor(t, "the frozen playlist gets a 404", func() bool {
			time.Sleep(playlistExpiry)
			return r.get("/live/index.m3u8").StatusCode == 404
		})
		if s := r.Status().(Status); s.Frozen != 1 {
			t.Errorf("%d frozen streams", s.Frozen)
		}
		if err := r.Ready(); err != nil { // the alert is that of the stream
			t.Errorf("ready: %v", err)
		}
	})
}

// lowLatencyOrigin serves an LL-HLS playlist with blocking reloads. Like gohlslib, it sends no-cache and no ETag.
func lowLatencyOrigin(parts *atomic.Int64, wake *sync.Cond) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		msn, part, _, ok := media.ParseBlockingReload(req.URL.RawQuery)
		wake.L.Lock()
		for ok && parts.Load() <= (msn-1)*4+int64(part) {
			wake.Wait()
		}
		wake.L.Unlock()
		have := parts.Load()
		w.Header().Set("Content-Type", "application/vnd.apple.mpegurl")
		w.Header().Set("Cache-Control", "no-cache")
		io.WriteString(w, "#EXTM3U\n#EXT-X-VERSION:9\n#EXT-X-TARGETDURATION:2\n#EXT-X-PART-INF:PART-TARGET=0.5\n"+
			"#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.5\n#EXT-X-MEDIA-SEQUENCE:1\n")
		for n := range have {
			fmt.Fprintf(w, "#EXT-X-PART:DURATION=0.5,URI=\"part%d.mp4\"\n", n)
			if n%4 == 3 {
				fmt.Fprintf(w, "#EXTINF:2,\nseg%d.mp4\n", n/4+1)
			}
		}
	}
}

func TestAllWaitersLearnThatAnEventIsOver(t *testing.T) {
	for _, mark := range [][]string{nil, {"1"}} {
		forEachPlayer(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, _ *http.Request) {
				<-time.After(time.Second)
				w.Header()[stream.EventOverHeader] = mark
				w.Header().Set("Cache-Control", "no-store")
				w.WriteHeader(http.StatusServiceUnavailable)
			})
			var wg sync.WaitGroup
			for range 3 {
				wg.Go(func() {
					if got := r.get("/live/ll.m3u8?_HLS_msn=2").Header[stream.EventOverHeader]; len(got) != len(mark) {
						t.Errorf("the header is %q, want %q", got, mark)
					}
				})
			}
			wg.Wait()
		})
	}
}

// Blocking reloads for the same part share one origin request. Those that the newest cached playlist satisfies are
// served from it.
func TestBlockingReload(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		var parts atomic.Int64
		parts.Store(5)
		wake := sync.NewCond(&sync.Mutex{})
		r := startCache(t, lowLatencyOrigin(&parts, wake), func(o *Options) { o.Prefetch = 0 })
		r.expect(r.get("/live/ll.m3u8"), 200, "*", "")
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				got := r.get(fmt.Sprintf("/live/ll.m3u8?utm_id=%d&_HLS_msn=2&_HLS_part=1", i))
				r.expect(got, 200, "*", "")
				if !strings.Contains(got.body, "part5.mp4") {
					t.Errorf("the playlist lacks the requested part:\n%s", got.body)
				}
			})
		}
		proxytest.WaitFor(t, "the origin gets a request", func() bool { return len(r.origin.requests("")) == 2 })
		wake.L.Lock()
		parts.Store(7)
		wake.L.Unlock()
		wake.Broadcast()
		wg.Wait()
		r.expectOriginRequests("", 2)
		r.expect(r.get("/live/ll.m3u8?_HLS_msn=2&_HLS_part=2"), 200, "*", "hit") // the last response also has part 6
		r.expect(r.get("/live/ll.m3u8?_HLS_msn=2&_HLS_part=0"), 200, "*", "hit")
		r.expectOriginRequests("", 2)
		if got := r.origin.requests("")[1].URL.RawQuery; got != "_HLS_msn=2&_HLS_part=1" {
			t.Errorf("the origin got %q", got)
		}
	})
}

// A plain reload is served from the playlist that a blocking reload fetched, but one with no-cache goes to the origin.
func TestReloadOfLowLatency(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		var parts atomic.Int64
		parts.Store(6)
		r := startCache(t, lowLatencyOrigin(&parts, sync.NewCond(&sync.Mutex{})), func(o *Options) { o.Prefetch = 0 })
		r.expect(r.get("/live/ll.m3u8?_HLS_msn=2&_HLS_part=1"), 200, "*", "stored")
		r.expect(r.get("/live/ll.m3u8"), 200, "*", "; hit")
		r.expect(r.get("/live/ll.m3u8", "Cache-Control", "no-cache"), 200, "*", "stored")
	})
}

// Segments are invalidated before any viewer can get the playlist that reveals the restart.
func TestPlaylistIsProcessedBeforeItIsPublished(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		var first atomic.Int64
		first.Store(1000)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText(fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n#EXTINF:2,\n%[1]d.ts\n",
				first.Load()))(w, req)
		}, func(o *Options) { o.Prefetch = 0 })
		r.get("/live/i.m3u8")
		before, _ := r.store.table.find("/live/i.m3u8", nil)
		restarts := 0
		r.log = r.log.WithOptions(zap.Hooks(func(e zapcore.Entry) error {
			if e.Message != "stream restarted; its cached segments will be revalidated" {
				return nil
			}
			restarts++
			now, _ := r.store.table.find("/live/i.m3u8", nil)
			if latest, _ := r.getLatest("/live/i.m3u8"); now != nil && now != before ||
				latest != nil && latest != before {
				t.Error("the new playlist is there already")
			}
			return nil
		}))
		first.Store(1)
		time.Sleep(5 * time.Second)
		r.get("/live/i.m3u8")
		if restarts != 1 {
			t.Errorf("%d restarts were logged, want 1", restarts)
		}
	})
}

// markStale scans the table once, however many segment directories an MPD has.
func TestMarkStaleScansTableOnce(t *testing.T) {
	c := &Cache{store: &storage{table: newObjectTable()}}
	for n := range 1000 {
		o := &object{store: c.store}
		o.meta.Store(&objectMetadata{
			BaseMetadata: store.BaseMetadata{Key: fmt.Sprintf("/vod/%d.m4s", n)}, Path: "/vod/1.m4s",
			Class: media.Segment,
		})
		c.store.insert(o, nil)
	}
	var dirs []keys.RequestTarget
	for n := range 100 {
		dirs = append(dirs, keys.RequestTarget{Path: fmt.Sprintf("/live/%d/", n)})
	}
	cost := func(of []keys.RequestTarget) float64 {
		return testing.AllocsPerRun(5, func() { c.markStale(of, "", time.Now()) })
	}
	if one, all := cost(dirs[:1]), cost(dirs); all > 2*one {
		t.Errorf("%v allocations for one directory, %v for %d", one, all, len(dirs))
	}
}
