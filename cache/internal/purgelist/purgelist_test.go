package purgelist

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/cache/internal/store"
	"weir/cache/keys"
	"weir/cache/purge"
	"weir/proxy/proxytest"
)

func TestRecentPurgesAreBounded(t *testing.T) {
	r := Rule{true, time.Now(), func(Object) bool { return false }}
	var l Recent
	l.rules.Store(new(slices.Repeat([]Rule{r}, maxPurges)))
	l.Add(r)
	if len(l.all()) != 2 || !l.all()[0].AppliesTo(Object{}) {
		t.Errorf("%d purges are remembered, want the newest and one that matches everything", len(l.all()))
	}
}

// startDisk returns an empty disk tier that runs until the test ends.
func startDisk(t *testing.T) *store.Disk {
	disk, err := store.OpenDisk(store.DiskOptions{
		Dir: t.TempDir(), Limit: 16 << 20, Largest: 1 << 20, Queue: 1 << 20, Policy: "lru", Hash: keys.Hash,
		Log: zap.NewNop(),
	})
	proxytest.Must(t, err)
	done := make(chan error)
	go func() { done <- disk.Run(t.Context(), func(store.MetadataRecord, int) {}) }()
	t.Cleanup(func() { proxytest.Must(t, <-done) })
	<-disk.Scanned()
	return disk
}

// One sweep removes all current deferred purges. A second sweep, which finds no purge file, does not count as a disk
// failure.
func TestSweepRemovesDeferredPurges(t *testing.T) {
	t.Parallel()
	b, err := Load(Config{File: filepath.Join(t.TempDir(), "purges"), Save: store.Save, Disk: startDisk(t)})
	proxytest.Must(t, err)
	proxytest.Must(t, b.Add(purge.Order{Prefix: "/live/", Soft: true}))
	if len(b.added) > 0 {
		t.Error("a soft purge started a sweep immediately")
	}
	for _, prefix := range []string{"/a/", "/b/"} {
		proxytest.Must(t, b.Add(purge.Order{Prefix: prefix}))
	}
	for range 2 {
		if !b.sweep(t.Context()) || len(*b.rules.Load()) > 0 {
			t.Errorf("there are still %d deferred purges", len(*b.rules.Load()))
		}
	}
	if n := b.Disk.Failures(); n > 0 {
		t.Errorf("%d failures of the disk", n)
	}
}
