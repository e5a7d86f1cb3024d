package live

import (
	"testing"

	"weir/cache/keys"
	"weir/cache/media"
)

func TestTitleOf(t *testing.T) {
	f := func(a, b string, areListed, want bool) {
		t.Helper()
		var manifest *media.PlaylistSummary
		if areListed {
			manifest = &media.PlaylistSummary{Segments: []keys.RequestTarget{{Path: a}, {Path: b}}}
		}
		if got := titleOf(a, manifest) == titleOf(b, manifest); got != want {
			t.Errorf("%s and %s are of one title: %v", a, b, got)
		}
	}
	f("/a/chunk-0-00001.m4s", "/a/chunk-0-00012.m4s", false, true)
	f("/a/chunk-0-00001.m4s", "/a/chunk-1-00001.m4s", false, false)
	f("/1/1.ts", "/2/1.ts", false, false)
	f("/a/seg-1-v1.ts", "/a/seg-2-v1.ts", true, true)
	f("/a/9f3c.ts", "/b/e07a.ts", true, true)
}
