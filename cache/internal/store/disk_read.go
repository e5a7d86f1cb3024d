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

// Open returns a chunk's file, positioned at the body for sendfile, and the body's length. The caller must close it.
// Open fails with ErrUnverified until Read or Verify has checked the file.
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
		f.Close() //nolint:errcheck // read-only
		return nil, 0, d.handleReadError(c, err)
	}
	d.index.touch(c.key())
	return f, c.length, nil
}

// Read reads a whole chunk into b and verifies its checksum. It removes a corrupt file.
func (d *Disk) Read(id uint64, n int, b []byte) (int, error) {
	c, err := d.lookup(id, n, false)
	if err != nil {
		return 0, err
	}
	if int64(len(b)) < c.length {
		return 0, fmt.Errorf("read %s: a buffer of %d bytes is too small for %d", c.name(), len(b), c.length)
	}
	b = b[:c.length]
	if err := d.readFile(c, b); err != nil {
		return 0, d.handleReadError(c, err)
	}
	d.markVerified(c)
	d.index.touch(c.key())
	return len(b), nil
}

func (d *Disk) readFile(c *chunkFile, b []byte) error {
	f, at, err := d.openFile(c)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // read-only
	if _, err := f.ReadAt(b, at); err != nil && !(errors.Is(err, io.EOF) && len(b) == 0) {
		return err
	}
	if xxhash.Sum64(b) != c.sum {
		return fmt.Errorf("%w: checksum mismatch in %s", errCorrupt, f.Name())
	}
	return nil
}

// Verify checks a chunk's checksum, so that Open accepts it. It removes a corrupt file.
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

func (d *Disk) verifyFile(c *chunkFile) error {
	f, at, err := d.openFile(c)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // read-only
	sum := xxhash.New()
	if _, err := io.Copy(sum, io.NewSectionReader(f, at, c.length)); err != nil {
		return err
	}
	if sum.Sum64() != c.sum {
		return fmt.Errorf("%w: checksum mismatch in %s", errCorrupt, f.Name())
	}
	return nil
}

// openFile opens a chunk's file and returns the body offset. It reads the offset from the file, because replaceFile can
// swap in one with another offset at any time.
func (d *Disk) openFile(c *chunkFile) (*os.File, int64, error) {
	f, err := openRegular(d.path(c.name()), os.O_RDONLY)
	if err != nil {
		return nil, 0, err
	}
	h, err := readFixedHeader(f)
	if err == nil && (h.id != c.id || h.n != c.n || h.length != c.length) {
		err = fmt.Errorf("%w: %s holds a different chunk", errCorrupt, f.Name())
	}
	if err != nil {
		f.Close() //nolint:errcheck // read-only
		return nil, 0, err
	}
	return f, h.bodyOffset, nil
}

// readFixedHeader reads the fixed part of a file's header, and checks it against the file's size.
func readFixedHeader(f *os.File) (fileHeader, error) {
	info, err := f.Stat()
	if err != nil {
		return fileHeader{}, err
	}
	if !info.Mode().IsRegular() {
		return fileHeader{}, fmt.Errorf("%w: %s is not a regular file", errCorrupt, f.Name())
	}
	var b [fixedHeaderSize]byte
	if _, err := f.ReadAt(b[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return fileHeader{}, err
	}
	h, _, err := parseFixed(b[:], info.Size())
	return h, err
}

// handleReadError counts a failed read, and removes the file unless the error may be transient, such as EMFILE.
func (d *Disk) handleReadError(f *chunkFile, err error) error {
	var removed bool
	d.locked(func() {
		removed = f.removing // removed while it was being read
		if !removed && isPermanent(err) {
			d.scheduleRemoval(f, true)
		}
	})
	if removed {
		return errNotOnDisk
	}
	d.backoff.count(err)
	return err
}

// isPermanent reports whether a read error will recur.
func isPermanent(err error) bool {
	return errors.Is(err, errCorrupt) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) ||
		errors.Is(err, syscall.EIO)
}
