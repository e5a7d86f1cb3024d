package live

import (
	"testing"

	"weir/cache/keys"
	"weir/proxy/traffic/manifest"
)

func TestTitleOf(t *testing.T) {
	f := func(a, b string, areListed, want bool) {
		t.Helper()
		l := NewTracker(manifest.NewIndex(), 1<<20)
		if areListed {
			l.Index.Add("/i.m3u8", []byte("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n"+a+"\n#EXTINF:2,\n"+b+"\n"))
		}
		if got := l.renditionOf(keys.Key{}, a) == l.renditionOf(keys.Key{}, b); got != want {
			t.Errorf("%s and %s are of one title: %v", a, b, got)
		}
	}
	f("/a/chunk-0-00001.m4s", "/a/chunk-0-00012.m4s", false, true)
	f("/a/chunk-0-00001.m4s", "/a/chunk-1-00001.m4s", false, false)
	f("/1/1.ts", "/2/1.ts", false, false)
	f("/a/seg-1-v1.ts", "/a/seg-2-v1.ts", true, true)
	f("/a/9f3c.ts", "/b/e07a.ts", true, true)
}
