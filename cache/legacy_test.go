package cache

import (
	"os"
	"testing"
)

// Files from an earlier release are served under the viewer's spelling, and survive another restart. Release 1
// wrote testdata/older after requests for /film(1).mp4?b=2&a=1 and /a+b.mp4.
func TestLegacyFilesAreServed(t *testing.T) {
	t.Run("known", func(t *testing.T) { testLegacyFiles(t, 0) })
	t.Run("notes", func(t *testing.T) { testLegacyFiles(t, 1) })
}

// testLegacyFiles runs the test with a limit of known loaded objects.
func testLegacyFiles(t *testing.T, loaded int) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/older")); err != nil {
		t.Fatal(err)
	}
	const stored = "stored by an older version"
	serve := serveText("from the origin", "Cache-Control", "max-age=600")
	disk := func(o *Options) { o.Dir, o.Disk, o.maxLoaded = dir, 64<<20, loaded }
	f := func(name, there string, ask func(t bubble, r *testCache)) {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t bubble) {
				r := startCache(t, serve, disk).public()
				<-r.store.tiers.Disk.Scanned()
				if loaded == 0 && !(r.isOnDisk(there) && r.isOnDisk("/a+b.mp4")) {
					t.Error("not all objects were loaded")
				}
				ask(t, r)
			})
		})
	}
	f("first", "/film(1).mp4?a=1&b=2", func(t bubble, r *testCache) {
		r.expect(r.get("/a%2Bb.mp4"), 200, "from the origin", "stored") // a different file on some origins
		r.expect(r.get("/a+b.mp4"), 200, stored, "; hit")
		r.expect(r.get("/film(1).mp4?b=2&a=1"), 200, stored, "; hit")
		r.expect(r.get("/film(1).mp4?b=2&a=3"), 200, "from the origin", "stored")
	})
	f("again", "%/film(1).mp4?b=2&a=1", func(t bubble, r *testCache) {
		r.expect(r.get("/film(1).mp4?b=2&a=1"), 200, stored, "; hit")
		r.expectOriginRequests("", 0)
	})
}
