//go:build e2e

package media

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
)

// The tracker's byte limit bounds its real heap use.
func TestStreamsWeight(t *testing.T) {
	var b strings.Builder
	b.WriteString("#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-PLAYLIST-TYPE:VOD\n")
	for i := range 500 {
		fmt.Fprintf(&b, "#EXTINF:4,\nsegment-%08d.ts\n", i)
	}
	b.WriteString("#EXT-X-ENDLIST\n")
	const limit = 2 << 20
	s := NewStreamTracker(4096, limit)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	for i := range 100 {
		for range 2 {
			s.Update(fmt.Sprintf("/v.m3u8?x=%d", i), Parse("/v.m3u8", LivePlaylist, []byte(b.String())), time.Now())
		}
		if s.weight > limit {
			t.Fatalf("%d bytes after %d playlists", s.weight, i+1)
		}
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if used := int64(after.HeapAlloc) - int64(before.HeapAlloc); used > 2*limit {
		t.Errorf("%d bytes of heap for a weight of %d", used, s.weight)
	}
	if n := s.streams.Len(); n < 5 {
		t.Errorf("%d playlists are remembered", n)
	}
	for s.streams.Len() > 0 {
		s.streams.RemoveOldest()
	}
	if s.weight != 0 || len(s.segments) != 0 {
		t.Errorf("an empty tracker has %d bytes and %d indexed segments", s.weight, len(s.segments))
	}
}
