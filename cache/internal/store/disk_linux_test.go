package store

import (
	"os"
	"testing"
	"testing/synctest"
)

func TestDiskFullWhileWriting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startDisk(t, DiskOptions{Dir: t.TempDir()}, func(d *Disk) {
			d.fs.create = func(string) (*os.File, error) { return os.OpenFile("/dev/full", os.O_WRONLY, 0) }
		})
		if r.write(diskMetaOf(1), 0, []byte("a")) || r.Failures() != 1 || r.Used() != 0 {
			t.Errorf("%d failures, used = %d", r.Failures(), r.Used())
		}
	})
}
