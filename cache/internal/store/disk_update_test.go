package store

import (
	"bytes"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// changedMeta returns a copy of m with an X-Mark header and about size bytes of padding.
func changedMeta(m *testRecord, tag string, size int) *testRecord {
	c := *m
	c.Header = http.Header{"X-Mark": {tag}, "X-Long": {strings.Repeat("x", size)}}
	return &c
}

// waitForMeta waits until an object's current metadata is on disk.
func (r *testDisk) waitForMeta(id uint64) {
	r.t.Helper()
	r.eventually("the meta is written", func() bool {
		r.Disk.mu.Lock()
		defer r.Disk.mu.Unlock()
		o := r.files.objects[id]
		return o.current > 0 && !o.stale
	})
}

// expectMarkAfterRestart restarts the disk, and checks the number of chunks and the X-Mark in the object's metadata.
func expectMarkAfterRestart(t *testing.T, dir string, id uint64, chunks int, tag string) *testDisk {
	t.Helper()
	r := startDisk(t, DiskOptions{Dir: dir})
	for c, m := range r.found {
		if got := m.Header.Get("X-Mark"); c.id == id && got != tag {
			t.Errorf("found %v with the meta %q, want %q", c, got, tag)
		}
	}
	if len(r.found) != chunks {
		t.Errorf("found %v, want %d chunks", r.names(), chunks)
	}
	return r
}

func TestDiskUpdate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := func(size int) {
		t.Helper()
		r := startDisk(t, DiskOptions{Dir: dir})
		m := diskMetaOf(newDiskID())
		for n := range 3 {
			r.mustWrite(m, n, diskBodyOf(m.ID, n))
		}
		r.Update(changedMeta(m, "first", size))
		r.Update(changedMeta(m, "second", size))
		r.waitForMeta(m.ID)
		for n := range 3 {
			r.mustOpen(m.ID, n, diskBodyOf(m.ID, n))
		}
		r.stop()
		if got, want := r.Used(), dirSize(t, dir); got != want {
			t.Errorf("header of %d bytes: used = %d, files take %d", size, got, want)
		}
		r = expectMarkAfterRestart(t, dir, m.ID, 3, "second")
		for n := range 3 {
			r.mustRead(m.ID, n, diskBodyOf(m.ID, n))
		}
		r.Update(changedMeta(m, "third", 0))
		r.waitForMeta(m.ID)
		r.mustOpen(m.ID, 0, diskBodyOf(m.ID, 0))
		r.stop()
		r = expectMarkAfterRestart(t, dir, m.ID, 3, "third")
		r.Remove(m.ID)
		r.stop()
	}
	f(10)
	f(5000)
	f(50_000)
}

// When the file that holds an update is removed, the update is written to another file.
func TestDiskUpdateSurvivesItsFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir})
	m := diskMetaOf(newDiskID())
	for n := range 3 {
		r.mustWrite(m, n, diskBodyOf(m.ID, n))
	}
	r.Update(changedMeta(m, "new", 0))
	r.waitForMeta(m.ID)
	r.Remove(m.ID, 0)
	r.waitForMeta(m.ID)
	r.Remove(m.ID, 1)
	r.waitForMeta(m.ID)
	r.stop()
	expectMarkAfterRestart(t, dir, m.ID, 1, "new")
}

// A chunk written after an update gets the updated metadata, unless its own is newer.
func TestDiskUpdateThenPut(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir})
	m := diskMetaOf(newDiskID())
	r.mustWrite(m, 0, nil)
	r.Update(changedMeta(m, "purged", 0))
	r.mustWrite(m, 1, nil)
	r.waitForMeta(m.ID)
	r.stop()
	r = expectMarkAfterRestart(t, dir, m.ID, 2, "purged")
	newer := changedMeta(m, "newer", 0)
	newer.Answered = m.Answered.Add(time.Second)
	r.mustWrite(newer, 2, nil)
	r.waitForMeta(m.ID)
	r.Remove(m.ID, 2)
	r.waitForMeta(m.ID)
	r.stop()
	r = expectMarkAfterRestart(t, dir, m.ID, 2, "newer")
	growing := changedMeta(newer, "growing", 0)
	growing.Size, growing.Answered = -1, newer.Answered.Add(time.Second)
	r.Update(growing)
	r.waitForMeta(m.ID)
	whole := changedMeta(growing, "whole", 0)
	whole.Size = newer.Size
	r.mustWrite(whole, 2, nil)
	r.waitForMeta(m.ID)
	r.stop()
	expectMarkAfterRestart(t, dir, m.ID, 3, "whole")
}

// Of many queued updates, only the newest is written.
func TestDiskUpdatesCoalesce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	renaming, resume := make(chan struct{}), make(chan struct{})
	r := startDisk(t, DiskOptions{Dir: dir})
	m := diskMetaOf(newDiskID())
	r.mustWrite(m, 0, []byte("body"))
	r.fs.rename = func(from, to string) error {
		renaming <- struct{}{}
		<-resume
		return os.Rename(from, to)
	}
	for n := 1; n <= diskWriters; n++ {
		r.put(chunkWriteRequest{m, n, nil}, func(bool) {})
		<-renaming
	}
	for range 1000 {
		r.Update(changedMeta(m, "not this", 10))
	}
	r.Update(changedMeta(m, "this", 10))
	r.Disk.mu.Lock()
	if len(r.work.stale) != 1 {
		t.Errorf("%d updates wait, want 1", len(r.work.stale))
	}
	r.Disk.mu.Unlock()
	close(resume)
	r.waitForMeta(m.ID)
	r.stop()
	b, err := os.ReadFile(r.path(chunkFileID{m.ID, 0}))
	if err != nil || !bytes.HasSuffix(b, []byte("body")) || bytes.Contains(b, []byte("not this")) {
		t.Errorf("file: %v", err)
	}
	expectMarkAfterRestart(t, dir, m.ID, 1+diskWriters, "this")
}

// If updated metadata is too large for a file, the object is removed instead of keeping its old metadata.
func TestDiskUpdateImpossible(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir})
	m := diskMetaOf(newDiskID())
	for n := range 3 {
		r.mustWrite(m, n, nil)
	}
	r.Update(changedMeta(m, "too long", maxMetaSize))
	for n := range 3 {
		r.eventually("Gone is called", func() bool { return r.goneCount(chunkFileID{m.ID, n}) == 1 })
	}
	if files := dirFiles(t, dir); len(files) > 0 {
		t.Errorf("%v is left", files)
	}
}

func (d *Disk) Update(m MetadataRecord) { d.Refresh(func() MetadataRecord { return m }) }
