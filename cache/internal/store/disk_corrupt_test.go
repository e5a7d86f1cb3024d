package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// restartWithCorruptFile writes two objects, applies change to the file of one, and restarts the disk. It checks that
// the other object survived, and returns the disk and the damaged chunk's name.
func restartWithCorruptFile(t *testing.T, change func(file string)) (*testDisk, chunkFileID) {
	t.Helper()
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir})
	good, bad := chunkFileID{newDiskID(), 0}, chunkFileID{newDiskID(), 3}
	for _, c := range []chunkFileID{good, bad} {
		r.mustWrite(diskMetaOf(c.id), c.n, diskBodyOf(1, 1))
	}
	r.stop()
	change(r.path(bad))
	r = startDisk(t, DiskOptions{Dir: dir})
	r.mustRead(good.id, good.n, diskBodyOf(1, 1))
	r.mustOpen(good.id, good.n, diskBodyOf(1, 1))
	return r, bad
}

// The startup scan detects and deletes a file with a corrupt header.
func TestDiskCorruptHeader(t *testing.T) {
	t.Parallel()
	f := func(what string, change func(b []byte) []byte) {
		t.Helper()
		r, bad := restartWithCorruptFile(t, func(file string) { rewriteFile(t, file, change) })
		if r.found[bad] != nil {
			t.Errorf("%s: found", what)
		}
		if _, _, err := r.Open(bad.id, bad.n); !errors.Is(err, errNotOnDisk) {
			t.Errorf("%s: open: %v", what, err)
		}
		if _, err := os.Stat(r.path(bad)); err == nil {
			t.Errorf("%s: the file was left", what)
		}
		if got, want := r.Used(), dirSize(t, r.o.Dir); got != want {
			t.Errorf("%s: used = %d, files take %d", what, got, want)
		}
		if r.Failures() == 0 {
			t.Errorf("%s: no failure was counted", what)
		}
	}
	flip := func(at int) func([]byte) []byte {
		return func(b []byte) []byte { b[at] ^= 4; return b }
	}
	f("magic", flip(0))
	f("version", flip(7))
	f("id", flip(9))
	f("number", flip(16))
	f("revision", flip(20))
	f("length of the meta", flip(24))
	f("body offset", flip(29))
	f("length of the body", flip(32))
	f("checksum of the body", flip(40))
	f("checksum of the header", flip(48))
	f("meta", flip(60))
	f("empty", func(b []byte) []byte { return nil })
	f("less than a header", func(b []byte) []byte { return b[:50] })
	f("half a meta", func(b []byte) []byte { return b[:100] })
	f("no body", func(b []byte) []byte { return b[:diskBlock] })
	f("truncated", func(b []byte) []byte { return b[:len(b)-1] })
	f("longer", func(b []byte) []byte { return append(b, 0) })
	f("torn header", func(b []byte) []byte { clear(b[100:diskBlock]); return b })
}

func rewriteFile(t *testing.T, file string, change func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, change(b), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A corrupt body is detected on its first read.
func TestDiskCorruptBody(t *testing.T) {
	t.Parallel()
	f := func(what string, change func(b []byte) []byte) {
		t.Helper()
		r, bad := restartWithCorruptFile(t, func(file string) { rewriteFile(t, file, change) })
		if r.found[bad] == nil {
			t.Errorf("%s: not found", what)
		}
		if _, _, err := r.Open(bad.id, bad.n); !errors.Is(err, ErrUnverified) {
			t.Errorf("%s: open: %v", what, err)
		}
		if _, err := r.Read(bad.id, bad.n, make([]byte, 1<<20)); !errors.Is(err, errCorrupt) {
			t.Errorf("%s: read: %v", what, err)
		}
		r.eventually("Gone is called", func() bool { return r.goneCount(bad) == 1 })
		if _, err := r.Read(bad.id, bad.n, make([]byte, 1<<20)); !errors.Is(err, errNotOnDisk) {
			t.Errorf("%s: read again: %v", what, err)
		}
		if _, err := os.Stat(r.path(bad)); err == nil {
			t.Errorf("%s: the file was left", what)
		}
	}
	f("first byte", func(b []byte) []byte { b[diskBlock] ^= 1; return b })
	f("last byte", func(b []byte) []byte { b[len(b)-1] ^= 128; return b })
	f("torn", func(b []byte) []byte { clear(b[2*diskBlock:]); return b })
}

// Files that another program changes are dropped when they are opened.
func TestDiskChangedWhileRunning(t *testing.T) {
	t.Parallel()
	f := func(what string, change func(file string) error) {
		t.Helper()
		r := startDisk(t, DiskOptions{Dir: t.TempDir()})
		c := chunkFileID{newDiskID(), 0}
		r.mustWrite(diskMetaOf(c.id), 0, diskBodyOf(1, 1))
		if err := change(r.path(c)); err != nil {
			t.Fatal(err)
		}
		if _, _, err := r.Open(c.id, 0); err == nil {
			t.Errorf("%s: opened", what)
		}
		r.eventually("Gone is called", func() bool { return r.goneCount(c) == 1 })
		if got := r.Used(); got != 0 {
			t.Errorf("%s: used = %d", what, got)
		}
		r.mustWrite(diskMetaOf(c.id), 1, []byte("b"))
	}
	f("removed", os.Remove)
	f("truncated", func(file string) error { return os.Truncate(file, 2*diskBlock) })
	f("emptied", func(file string) error { return os.Truncate(file, 0) })
	f("a directory", func(file string) error {
		return errors.Join(os.Remove(file), os.MkdirAll(filepath.Join(file, "x"), 0o700))
	})
}

// The scan leaves foreign files alone, and deletes leftover temporary and corrupt cache files.
func TestDiskForeignFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	plant := func(name string) string {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700),
			os.WriteFile(name, []byte("mine"), 0o600)); err != nil {
			t.Fatal(err)
		}
		return name
	}
	var owned []string
	for _, name := range []string{
		"notes.txt", "ab/notes.txt", "xy/0123456789abcdef.1", "ab/ab23456789abcdef.1/deep", "cd",
		"ab/ab23456789abcdef.01",
	} {
		owned = append(owned, plant(name))
	}
	notMine := []string{plant("ab/ab00000000000000.1.OLD.tmp"), plant("ab/ab00000000000000.1")}
	elsewhere := plant("01/0223456789abcdef.0") // in the wrong subdirectory

	r := startDisk(t, DiskOptions{Dir: dir})
	if len(r.found) > 0 {
		t.Errorf("found %v", r.names())
	}
	for _, f := range append(owned, elsewhere) {
		if _, err := os.Stat(f); err != nil {
			t.Errorf("a foreign file was removed: %v", err)
		}
	}
	for _, f := range notMine {
		if _, err := os.Stat(f); err == nil {
			t.Errorf("%s was left", f)
		}
	}
	if r.Used() != 0 {
		t.Errorf("used = %d", r.Used())
	}
	r.mustWrite(diskMetaOf(0xab<<56), 0, nil)
	if r.write(diskMetaOf(0xcd<<56), 0, nil) {
		t.Error("written to a subdirectory that is a file")
	}
}

// A cache file under another chunk's name is rejected.
func TestDiskRenamedFile(t *testing.T) {
	t.Parallel()
	other := chunkFileID{newDiskID(), 9}
	r, bad := restartWithCorruptFile(t, func(file string) {
		if err := os.Rename(file,
			filepath.Join(filepath.Dir(file), chunkFileID{other.id, other.n}.String())); err != nil {
			t.Fatal(err)
		}
	})
	if r.found[bad] != nil || r.found[other] != nil {
		t.Errorf("found %v", r.names())
	}
}
