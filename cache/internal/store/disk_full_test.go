package store

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

// On a full file system, old files are evicted even below the limit, and some space stays free.
func TestFullDiskDropsTheOldest(t *testing.T) {
	t.Parallel()
	const total = 10 << 20
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir, Limit: 1 << 30}, func(d *Disk) {
		d.fs.free = func(string) (int64, int64) { return total - dirSize(t, dir), total }
	})
	body := make([]byte, 500_000)
	var ids []uint64
	for range 60 {
		m := diskMetaOf(newDiskID())
		r.mustWrite(m, 0, body)
		ids = append(ids, m.ID)
	}
	if sum := dirSize(t, dir); sum > total-reservedSpace(total) || sum < total/2 {
		t.Errorf("files take %d of %d bytes", sum, total)
	}
	r.mustOpen(ids[59], 0, body)
	left := 0
	for _, id := range ids[:20] {
		if _, _, err := r.Open(id, 0); !errors.Is(err, errNotOnDisk) {
			left++
		}
	}
	if left > 5 { // each shard evicts its own oldest file, so the order is approximate
		t.Errorf("%d of the 20 oldest files are there", left)
	}
	if n := r.Failures(); n > 0 {
		t.Errorf("%d failures", n)
	}
}

// A quota shows only as EDQUOT, after which old files are evicted and the write is retried.
func TestQuotaDropsTheOldest(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir}, func(d *Disk) {
		d.fs.create = func(name string) (*os.File, error) {
			if len(dirFiles(t, dir)) >= 5 {
				return nil, &os.PathError{Op: "open", Path: name, Err: syscall.EDQUOT}
			}
			return createFile(name)
		}
	})
	for range 20 {
		m := diskMetaOf(newDiskID())
		r.mustWrite(m, 0, diskBodyOf(m.ID, 0))
		r.mustOpen(m.ID, 0, diskBodyOf(m.ID, 0))
	}
}
