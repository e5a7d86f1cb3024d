package store

import "testing"

// After handing its directory to another Disk, a closed Disk can still read, but modifies nothing.
func TestClosedDiskIsReadOnly(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old := startDisk(t, DiskOptions{Dir: dir})
	a, b := diskMetaOf(1), diskMetaOf(2)
	old.mustWrite(a, 0, []byte("a"))
	old.mustWrite(b, 0, []byte("b"))
	old.stop()

	next := startDisk(t, DiskOptions{Dir: dir})
	next.mustRead(a.ID, 0, []byte("a"))
	old.mustRead(a.ID, 0, []byte("a"))
	old.mustOpen(b.ID, 0, []byte("b"))
	if old.write(a, 1, []byte("more")) {
		t.Error("a closed disk accepted a write")
	}
	old.removeStubFile(chunkFileID{a.ID, 0}, diskBlock)
	next.mustRead(a.ID, 0, []byte("a"))
	next.Remove(b.ID)
	next.eventually("the chunk is gone", func() bool { return len(dirFiles(t, dir)) == 1 })
	if _, err := old.Read(b.ID, 0, make([]byte, 10)); err == nil {
		t.Error("read a deleted chunk")
	}
}
