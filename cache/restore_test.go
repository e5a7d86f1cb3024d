package cache

import (
	"fmt"
	"os"
	"testing"

	"weir/proxy/proxytest"
)

// A request during the startup scan can start a second copy of an object. If a crash leaves that copy incomplete, the
// next start keeps the complete one.
func TestRestoreKeepsCompleteCopy(t *testing.T) {
	t.Parallel()
	const videos = 6 // several, because the scan order is random
	whole, part := t.TempDir(), t.TempDir()
	video := randomBytes(3<<20 + 5)
	in := func(dir string) func(*Options) { return func(o *Options) { o.Dir, o.Disk = dir, 64<<20 } }
	store := func(name, dir string, headers ...string) {
		t.Run(name, func(t *testing.T) {
			r := startCache(t, serveFile(video, `"f"`), in(dir))
			for i := range videos {
				path := fmt.Sprintf("/%d.mp4", i)
				r.get(path, headers...)
				proxytest.WaitFor(t, path+" is on disk", func() bool {
					o, _ := r.ListObjects(path, 1)
					return len(o) == 1 && o[0].Disk > 0 && (len(headers) > 0 || o[0].Disk >= o[0].Size)
				})
			}
		})
	}
	store("whole", whole)
	store("a part, later", part, "Range", "bytes=2000000-2000009")
	proxytest.Must(t, os.Remove(part+"/lock"))
	proxytest.Must(t, os.RemoveAll(part+"/purges"))
	proxytest.Must(t, os.CopyFS(whole, os.DirFS(part)))

	r := startCache(t, serveFile(video, `"f"`), in(whole))
	<-r.store.tiers.Disk.Scanned()
	for i := range videos {
		r.expect(r.get(fmt.Sprintf("/%d.mp4", i), "Cache-Control", "only-if-cached"), 200, video, "; hit")
	}
	r.expectOriginRequests("", 0)
}
