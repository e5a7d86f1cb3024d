package cache

import (
	"net/http"
	"path/filepath"
	"testing"

	"weir/cache/purge"
	"weir/proxy/proxytest"
)

// One sweep removes all current deferred purges. A second sweep, which finds no purge file, does not count as a disk
// failure.
func TestSweepRemovesDeferredPurges(t *testing.T) {
	t.Parallel()
	r := startCacheWithStubs(t, t.TempDir(), http.NotFound)
	b, err := loadDeferredPurges(r.Cache, filepath.Join(t.TempDir(), "purges"))
	proxytest.Must(t, err)
	proxytest.Must(t, b.add(purge.Order{Prefix: "/live/", Soft: true}))
	if len(b.added) > 0 {
		t.Error("a soft purge started a sweep immediately")
	}
	for _, prefix := range []string{"/a/", "/b/"} {
		proxytest.Must(t, b.add(purge.Order{Prefix: prefix}))
	}
	for range 2 {
		if !b.sweep(t.Context()) || len(*b.rules.Load()) > 0 {
			t.Errorf("there are still %d deferred purges", len(*b.rules.Load()))
		}
	}
	if n := r.store.tiers.Disk.Failures(); n > 0 {
		t.Errorf("%d failures of the disk", n)
	}
}
