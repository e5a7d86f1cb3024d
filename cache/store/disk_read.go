package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/cespare/xxhash/v2"
)

// Open returns the file of a chunk at its first byte, to be read by a sendfile of length bytes; the
// caller closes it. It fails with errNotOnDisk, with ErrUnverified (see Read), or with what the system says.
func (d *Disk) Open(id uint64, n int) (f *os.File, length int64, err error) {
	c, err := d.lookup(id, n, true)
	if err != nil {
		return nil, 0, err
	}
	f, at, err := d.openFile(c)
	if err != nil {
		return nil, 0, d.handleReadError(c, err)
	}
	if _, err := f.Seek(at, io.SeekStart); err != nil {
		f.Close() //nolint:errcheck // only read
		return nil, 0, d.handleReadError(c, err)
	}
	d.index.touch(c.key())
	return f, c.length, nil
}

// Read reads a chunk whole into b and verifies it; a broken one is removed.
func (d *Disk) Read(id uint64, n int, b []byte) (int, error) {
	c, err := d.lookup(id, n, false)
	if err != nil {
		return 0, err
	}
	if int64(len(b)) < c.length {
		return 0, fmt.Errorf("read %s into %d bytes: it has %d", c.name(), len(b), c.length)
	}
	b = b[:c.length]
	if err := d.readFile(c, b); err != nil {
		return 0, d.handleReadError(c, err)
	}
	d.markVerified(c)
	d.index.touch(c.key())
	return len(b), nil
}

func (d *Disk) readFile(c *diskFile, b []byte) error {
	f, at, err := d.openFile(c)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	if _, err := f.ReadAt(b, at); err != nil && !(errors.Is(err, io.EOF) && len(b) == 0) {
		return err
	}
	if xxhash.Sum64(b) != c.sum {
		return fmt.Errorf("%w: checksum of %s", errCorrupt, f.Name())
	}
	return nil
}

// Verify reads a chunk through, so that open returns it from now on; a broken one is removed.
func (d *Disk) Verify(id uint64, n int) error {
	c, err := d.lookup(id, n, false)
	if err != nil {
		return err
	}
	if err := d.verifyFile(c); err != nil {
		return d.handleReadError(c, err)
	}
	d.markVerified(c)
	return nil
}

func (d *Disk) verifyFile(c *diskFile) error {
	f, at, err := d.openFile(c)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	sum := xxhash.New()
	if _, err := io.Copy(sum, io.NewSectionReader(f, at, c.length)); err != nil {
		return err
	}
	if sum.Sum64() != c.sum {
		return fmt.Errorf("%w: checksum of %s", errCorrupt, f.Name())
	}
	return nil
}

// openFile opens the file of a chunk and says where its body begins. It asks the file itself: another
// one may take its place at any time, with the same body elsewhere (see move).
func (d *Disk) openFile(c *diskFile) (*os.File, int64, error) {
	f, err := os.Open(d.path(c.name()))
	if err != nil {
		return nil, 0, err
	}
	h, err := readFixedHeader(f)
	if err == nil && (h.id != c.id || h.n != c.n || h.length != c.length) {
		err = fmt.Errorf("%w: %s is another chunk", errCorrupt, f.Name())
	}
	if err != nil {
		f.Close() //nolint:errcheck // only read
		return nil, 0, err
	}
	return f, h.bodyOffset, nil
}

// fixedOf reads what stands first in a file, and compares it with its length.
func readFixedHeader(f *os.File) (fileHeader, error) {
	info, err := f.Stat()
	if err != nil {
		return fileHeader{}, err
	}
	if !info.Mode().IsRegular() {
		return fileHeader{}, fmt.Errorf("%w: %s is no file", errCorrupt, f.Name())
	}
	var b [fixedHeaderSize]byte
	if _, err := f.ReadAt(b[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return fileHeader{}, err
	}
	h, _, err := parseFixed(b[:], info.Size())
	return h, err
}

// failed is what becomes of a chunk that could not be read: it goes, unless the reason may be another one
// (too many open files).
func (d *Disk) handleReadError(f *diskFile, err error) error {
	var evicted bool
	d.locked(func() {
		evicted = f.removing // removed while it was being read
		if !evicted && isPermanent(err) {
			d.scheduleRemoval(f, true)
		}
	})
	if evicted {
		return errNotOnDisk
	}
	d.backoff.count(err)
	return err
}

// isLost is whether what could not be read will not be read the next time either.
func isPermanent(err error) bool {
	return errors.Is(err, errCorrupt) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, syscall.EIO)
}
