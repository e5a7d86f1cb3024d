package cache

import (
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/purge"
)

func TestPingBlocksOnHeldLock(t *testing.T) {
	t.Parallel()
	r := startCacheWithStubs(t, t.TempDir(), http.NotFound)
	for name, l := range map[string]sync.Locker{
		"table": &r.store.table.shards[7].mu, "background": &r.background.mu,
		"deferred purges": r.purges.deferred.Locker(),
	} {
		l.Lock()
		done := make(chan struct{})
		go func() { r.Ping(); close(done) }()
		select {
		case <-done:
			t.Errorf("Ping returned while the %s lock was held", name)
		case <-time.After(20 * time.Millisecond):
		}
		l.Unlock()
		<-done
	}
}

func TestPingIgnoresSlowPurgeFile(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("x", "Cache-Control", "max-age=600"), func(o *Options) {
			o.Dir, o.Disk = t.TempDir(), 16<<20
		})
		written := make(chan error)
		r.purges.deferred.Save = func(string, any) error { return <-written }
		go r.purge(purge.Order{Prefix: "/old/"})
		synctest.Wait()
		r.Ping()
		r.expect(r.get("/a.txt"), 200, "x", "stored")
		close(written)
		synctest.Wait()
	})
}
