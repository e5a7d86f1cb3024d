//go:build e2e

package store

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// mountTmpfs returns the directory of a new tmpfs of the given size, or skips the test.
func mountTmpfs(t *testing.T, size string) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		proxytest.Missing(t, "root, to mount a tmpfs: "+err.Error(), "")
	}
	t.Cleanup(func() { syscall.Unmount(dir, 0) }) //nolint:errcheck // a failure shows when the directory is removed
	return dir
}

// The file system is smaller than the disk tier's limit.
func TestDiskFull(t *testing.T) {
	dir := mountTmpfs(t, "4m")
	synctest.Test(t, func(t *testing.T) {
		r := startDisk(t, DiskOptions{Dir: dir})
		m := diskMetaOf(newDiskID())
		for n := range 8 { // older chunks are evicted
			r.mustWrite(m, n, make([]byte, 1<<20))
			r.mustOpen(m.ID, n, make([]byte, 1<<20))
		}
		r.stop()
		if got := len(dirFiles(t, dir)); got != 2 || r.Failures() > 0 {
			t.Errorf("%d files of 1 MiB are left on 4 MiB, want 2: %v; %d failures", got,
				dirFiles(t, dir), r.Failures())
		}
	})
}

func TestDiskReadOnly(t *testing.T) {
	dir := mountTmpfs(t, "4m")
	// After an I/O error, the kernel makes a file system read-only despite open files. A remount cannot do that.
	proxytest.Must(t, os.Symlink(filepath.Join(t.TempDir(), "lock"), filepath.Join(dir, "lock")))
	synctest.Test(t, func(t *testing.T) {
		r := startDisk(t, DiskOptions{Dir: dir})
		m := diskMetaOf(newDiskID())
		for n := range 3 {
			r.mustWrite(m, n, []byte("body"))
		}
		remount := func(flags uintptr) {
			t.Helper()
			if err := syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT|flags, ""); err != nil {
				t.Fatalf("remount: %v", err)
			}
		}
		remount(syscall.MS_RDONLY)
		if r.write(m, 3, nil) || r.Failures() == 0 {
			t.Error("written to a file system that is read-only")
		}
		r.mustOpen(m.ID, 0, []byte("body"))
		r.Update(changedMeta(m, "new", 0))
		r.Remove(m.ID, 1)
		remount(0)
		time.Sleep(maxBackoff)
		r.mustWrite(m, 3, nil)
		r.waitForMeta(m.ID)
		r.stop()
		if got := len(dirFiles(t, dir)); got != 3 {
			t.Errorf("%d files are left, want 3: %v", got, dirFiles(t, dir))
		}
		expectMarkAfterRestart(t, dir, m.ID, 3, "new").stop()
	})
}

func TestSaveMakesRoom(t *testing.T) {
	dir := mountTmpfs(t, "4m")
	synctest.Test(t, func(t *testing.T) {
		r := startDisk(t, DiskOptions{Dir: dir})
		r.mustWrite(diskMetaOf(newDiskID()), 0, make([]byte, 1<<20))
		os.WriteFile(filepath.Join(dir, "other"), make([]byte, 4<<20), 0o600) // as much as fits
		file := filepath.Join(dir, "purges")
		if Save(file, "list") == nil {
			t.Fatal("the disk is not full")
		}
		proxytest.Must(t, r.Save(file, "list"))
	})
}
