package store

import (
	"errors"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

func TestDiskBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, lines := observer.New(zapcore.WarnLevel)
		f := diskBackoff{log: zap.New(core)}
		if f.isPaused() {
			t.Error("paused before anything went wrong")
		}
		for _, want := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
			want *= time.Second
			if got := f.pause(syscall.EIO); got != want || !f.isPaused() {
				t.Errorf("pause = %v, want %v", got, want)
			}
			if got := f.pause(syscall.EIO); got != want {
				t.Errorf("pause during a pause = %v, want the same %v", got, want)
			}
			time.Sleep(want)
			if f.isPaused() {
				t.Errorf("paused for more than %v", want)
			}
		}
		if got := f.failures(); got != 16 {
			t.Errorf("failures = %d, want 16", got)
		}
		if got := lines.Len(); got < 3 || got > 4 {
			t.Errorf("%d lines were logged in 183 s, want one a minute", got)
		}
		f.reset()
		if got := f.pause(syscall.EIO); got != time.Second {
			t.Errorf("pause after something worked = %v, want 1s", got)
		}
	})
}

// faultyDisk starts a disk whose OS calls inject has replaced. set controls the error that they return.
func faultyDisk(
	t *testing.T, dir string, inject func(c *fileSystem, broken func() error),
) (r *testDisk, set func(error)) {
	t.Helper()
	var err error
	r = startDisk(t, DiskOptions{Dir: dir, Limit: 1 << 20, Largest: 128 << 10}, func(d *Disk) {
		inject(&d.fs, func() error { d.mu.Lock(); defer d.mu.Unlock(); return err })
	})
	return r, func(e error) { r.Disk.mu.Lock(); defer r.Disk.mu.Unlock(); err = e }
}

// While writes fail, stored chunks stay readable. Writing resumes after the disk recovers.
func TestDiskFails(t *testing.T) {
	f := func(what string, inject func(c *fileSystem, broken func() error)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			r, set := faultyDisk(t, dir, inject)
			m := diskMetaOf(newDiskID())
			r.mustWrite(m, 0, diskBodyOf(1, 1))
			set(syscall.EIO)
			if r.write(m, 1, []byte("b")) {
				t.Errorf("%s: written", what)
			}
			n := r.Failures()
			if n == 0 {
				t.Errorf("%s: no failure was counted", what)
			}
			for range 100 {
				if r.write(m, 1, []byte("b")) {
					t.Errorf("%s: written", what)
				}
			}
			if got := r.Failures(); got != n {
				t.Errorf("%s: the disk was tried during the pause: %d failures more", what, got-n)
			}
			r.mustOpen(m.ID, 0, diskBodyOf(1, 1))
			r.mustRead(m.ID, 0, diskBodyOf(1, 1))
			time.Sleep(minBackoff)
			if r.write(m, 1, []byte("b")) || r.Failures() == n {
				t.Errorf("%s: not tried again after the pause", what)
			}
			set(nil)
			time.Sleep(2 * minBackoff)
			r.mustWrite(m, 1, []byte("b"))
			r.mustOpen(m.ID, 1, []byte("b"))
			r.stop()
			if got, want := r.Used(), dirSize(t, dir); got != want || len(dirFiles(t, dir)) != 2 {
				t.Errorf("%s: used = %d, files take %d: %v", what, got, want, dirFiles(t, dir))
			}
		})
	}
	f("create", func(c *fileSystem, broken func() error) {
		c.create = func(name string) (*os.File, error) {
			if err := broken(); err != nil {
				return nil, &os.PathError{Op: "open", Path: name, Err: err}
			}
			return createFile(name)
		}
	})
	f("rename", func(c *fileSystem, broken func() error) {
		c.rename = func(from, to string) error {
			if err := broken(); err != nil {
				return err
			}
			return os.Rename(from, to)
		}
	})
	f("write", func(c *fileSystem, broken func() error) {
		c.create = func(name string) (*os.File, error) {
			if broken() == nil {
				return createFile(name)
			}
			return os.Open(os.DevNull) // read-only, so writes fail
		}
	})
}

// A file that cannot be deleted still counts against the limit, is no longer served, and is deleted once that works.
func TestDiskRemoveFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r, set := faultyDisk(t, dir, func(c *fileSystem, broken func() error) {
			c.remove = func(name string) error {
				if err := broken(); err != nil {
					return err
				}
				return os.Remove(name)
			}
		})
		m := diskMetaOf(newDiskID())
		for n := range 9 {
			r.mustWrite(m, n, make([]byte, 100<<10))
		}
		set(syscall.EROFS)
		if r.write(m, 9, make([]byte, 128<<10)) {
			t.Error("written without room")
		}
		if got := dirSize(t, dir); got > 1<<20 || got != r.Used() {
			t.Errorf("files take %d, used = %d", got, r.Used())
		}
		r.eventually("Gone is called", func() bool { return r.goneCount(chunkFileID{m.ID, 0}) == 1 })
		if _, _, err := r.Open(m.ID, 0); !errors.Is(err, errNotOnDisk) {
			t.Errorf("open what was evicted: %v", err)
		}
		set(nil)
		time.Sleep(minBackoff)
		r.mustWrite(m, 9, make([]byte, 128<<10))
		r.stop()
		if got := dirSize(t, dir); got != r.Used() {
			t.Errorf("files take %d, used = %d", got, r.Used())
		}
	})
}

// A failed metadata update is retried after the pause.
func TestDiskUpdateFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r, set := faultyDisk(t, dir, func(c *fileSystem, broken func() error) {
			c.create = func(name string) (*os.File, error) {
				if err := broken(); err != nil {
					return nil, err
				}
				return createFile(name)
			}
		})
		m := diskMetaOf(newDiskID())
		r.mustWrite(m, 0, diskBodyOf(m.ID, 0))
		set(syscall.ENOSPC)
		r.Update(changedMeta(m, "new", 8000))
		r.eventually("the disk is tried", func() bool { return r.Failures() > 0 })
		r.mustOpen(m.ID, 0, diskBodyOf(m.ID, 0))
		set(nil)
		r.waitForMeta(m.ID)
		r.mustOpen(m.ID, 0, diskBodyOf(m.ID, 0))
		r.stop()
		expectMarkAfterRestart(t, dir, m.ID, 1, "new")
	})
}

// If the cache directory is deleted while in use, it is created and locked again.
func TestDiskDirectoryRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir() + "/cache"
		r := startDisk(t, DiskOptions{Dir: dir})
		m := diskMetaOf(newDiskID())
		r.mustWrite(m, 0, []byte("a"))
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		r.mustWrite(m, 1, []byte("b"))
		r.mustOpen(m.ID, 1, []byte("b"))
		if _, _, err := r.Open(m.ID, 0); err == nil {
			t.Error("opened what was removed")
		}
		r.eventually("Gone is called", func() bool { return r.goneCount(chunkFileID{m.ID, 0}) == 1 })
		if _, err := OpenDisk(DiskOptions{Dir: dir, Limit: 1 << 20, Policy: "lru"}); !errors.Is(err, errDirInUse) {
			t.Errorf("open the new directory: %v, want that it is in use", err)
		}
	})
}

// A hung disk does not block put. After the shutdown timeout, the queued writes fail.
func TestDiskHangsDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, resume := t.TempDir(), make(chan struct{})
		r := startDisk(t, DiskOptions{Dir: dir}, func(d *Disk) {
			d.fs.rename = func(from, to string) error { <-resume; return os.Rename(from, to) }
		})
		var yes, no atomic.Int32
		for n := range 10 {
			r.put(chunkWriteRequest{diskMetaOf(1), n, nil}, func(ok bool) {
				if ok {
					yes.Add(1)
				} else {
					no.Add(1)
				}
			})
		}
		go func() {
			time.Sleep(shutdownTimeout + time.Second)
			close(resume)
		}()
		r.stop()
		if yes.Load() != diskWriters || no.Load() != 10-diskWriters {
			t.Errorf("%d written and %d not, want %d and the rest", yes.Load(), no.Load(), diskWriters)
		}
	})
}

func TestPingIgnoresHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		defer close(resume)
		r := startDisk(t, DiskOptions{Dir: t.TempDir()}, func(d *Disk) {
			d.fs.rename = func(from, to string) error { <-resume; return os.Rename(from, to) }
		})
		ram, err := NewRAM(4<<20, MinChunk, "lru")
		if err != nil {
			t.Fatal(err)
		}
		defer ram.Close()
		for n := range 2 * diskWriters {
			r.put(chunkWriteRequest{diskMetaOf(1), n, nil}, func(bool) {})
		}
		synctest.Wait()
		(&Tiers{RAM: ram, Disk: r.Disk}).Ping()
	})
}
