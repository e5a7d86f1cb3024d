package timeshift

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// writebackDelay is the media at the end of an unsealed file that a power loss may have damaged. Linux writes dirty
// pages after 30 s. Checking whole files would add gigabytes of reads to a start.
const writebackDelay = time.Minute

// A fileRef identifies a file in the cluster.
type fileRef struct {
	edge   string // "" for this one
	stream string
	dir    string // of the stream, if the file is at this edge
	fileName
}

func (r *fileRef) path() string { return filepath.Join(r.dir, r.String()) }

// key returns the key of the file in caches.
func (r *fileRef) key() string { return r.stream + "/" + r.prefix() }

// open opens a file of this edge, which may have been sealed since r was made.
func (r *fileRef) open() (*os.File, error) {
	f, err := os.Open(r.path())
	if r.isSealed() || !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	entries, _ := os.ReadDir(r.dir) // err stands
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), r.prefix()+"_") {
			return os.Open(filepath.Join(r.dir, e.Name()))
		}
	}
	return nil, err
}

// A file is the state of a file at one moment.
type file struct {
	*fileRef
	index *index // nil if it is sealed, and intact
}

// until returns the end of the file's last segment, in Unix nanoseconds.
func (f file) until() int64 {
	if f.index == nil {
		return f.end
	}
	return f.index.last().End().UnixNano()
}

func (f file) timeRange() Range { return Range{time.Unix(0, f.start), time.Unix(0, f.until())} }

// readAt reads exactly size bytes.
func readAt(f io.ReaderAt, offset, size, maxSize int64) ([]byte, error) {
	if offset < 0 || size < 0 || size > maxSize {
		return nil, errDamaged
	}
	b := make([]byte, size)
	n, err := f.ReadAt(b, offset)
	switch {
	case n == len(b):
		return b, nil
	case err == io.EOF:
		return nil, errDamaged
	}
	return nil, err
}

// readBlock reads the block at offset, with the lead bytes before it.
func readBlock(f io.ReaderAt, offset, lead int64) ([]byte, error) {
	head, err := readAt(f, offset, blockHeadSize, maxIndexSize)
	if err != nil {
		return nil, err
	}
	return readAt(f, offset-lead, lead+blockHeadSize+int64(binary.BigEndian.Uint32(head)), maxIndexSize)
}

func readHeader(f io.ReaderAt) (h header, encoded []byte, err error) {
	encoded, err = readBlock(f, int64(len(magic)), int64(len(magic)))
	if errors.Is(err, errDamaged) { // perhaps of another version
		encoded, err = readAt(f, 0, int64(len(magic)), maxIndexSize)
	}
	if err == nil {
		h, _, err = cutHeader(encoded)
	}
	return h, encoded, err
}

// readIndex returns the index of a file of this edge. Without an intact one at its end, it scans the file.
func (r *fileRef) readIndex(verify time.Duration) (*index, error) {
	f, err := r.open()
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // it is read-only
	if footer, err := readAt(f, r.bytes-footerSize, footerSize, footerSize); err == nil {
		size := int64(binary.BigEndian.Uint32(footer))
		encoded, _ := readAt(f, r.bytes-footerSize-size, size, maxIndexSize) // nil does not parse
		if x, err := parseIndex(encoded, r); err == nil {
			return x, nil
		}
	}
	return r.scanIndex(f, verify)
}

// scanIndex returns the index that scanFile finds.
func (r *fileRef) scanIndex(f *os.File, verify time.Duration) (x *index, err error) {
	encoded, err := scanFile(f, verify)
	if err == nil {
		x, err = parseIndex(encoded, r)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name(), err)
	}
	return x, nil
}

// scanFile returns the encoded index of the segments before the first torn one. It compares the checksums of those that
// end less than verify before the last.
func scanFile(f io.ReaderAt, verify time.Duration) ([]byte, error) {
	_, encoded, err := readHeader(f)
	if err != nil {
		return nil, err
	}
	var segments []*Segment
	var starts []int // of their entries in encoded
	for offset := int64(len(encoded)); len(encoded) < maxIndexSize; {
		var entry []byte
		entry, err = readBlock(f, offset, 0)
		s, _ := cutEntry(entry, offset)
		if s == nil {
			break
		}
		offset = s.extent.end()
		if _, err = readAt(f, offset-1, 1, 1); err != nil {
			break
		}
		segments, starts, encoded = append(segments, s), append(starts, len(encoded)), append(encoded, entry...)
	}
	if err != nil && !errors.Is(err, errDamaged) {
		return nil, err
	}
	for i, s := range segments {
		if segments[len(segments)-1].End().Sub(s.End()) >= verify {
			continue
		}
		if _, err := readExtent(f, s.extent); errors.Is(err, errDamaged) {
			return encoded[:starts[i]], nil
		} else if err != nil {
			return nil, err
		}
	}
	return encoded, nil
}

func readExtent(f io.ReaderAt, e extent) ([]byte, error) {
	b, err := readAt(f, e.offset, e.size, maxSegmentSize)
	if err == nil && !e.matches(b) {
		return nil, errDamaged
	}
	return b, err
}

// A directory is what a scan has found in the directory of a stream.
type directory struct {
	files    []file
	torn     []string // the paths of unsealed files without a whole segment
	problems []error  // of the files that have been skipped
}

// scanDirectory lists the files of a stream. It opens only the unsealed ones.
func scanDirectory(dir, stream string, verify time.Duration) (d directory) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		d.problems = append(d.problems, err)
	}
	for _, e := range entries {
		name, ok := parseFileName(e.Name())
		if !ok || !e.Type().IsRegular() {
			if ext := filepath.Ext(e.Name()); strings.HasPrefix(ext, extension) && ext != extension+formatVersion {
				d.problems = append(d.problems, fmt.Errorf("%s: %w", filepath.Join(dir, e.Name()), errVersion))
			}
			continue
		}
		f := file{fileRef: &fileRef{stream: stream, dir: dir, fileName: name}}
		var err error
		if !f.isSealed() {
			f.index, err = f.readIndex(verify)
		}
		switch {
		case err == nil:
			d.files = append(d.files, f)
		case errors.Is(err, errDamaged):
			d.torn = append(d.torn, f.path())
		default:
			d.problems = append(d.problems, err)
		}
	}
	return d
}

// identify returns the newest readable header of the directory, which names its stream.
func (d directory) identify() (h header, err error) {
	for _, file := range slices.Backward(d.files) {
		var f *os.File
		if f, err = file.open(); err != nil {
			continue
		}
		h, _, err = readHeader(f)
		f.Close() //nolint:errcheck // it is read-only
		if err == nil {
			break
		}
	}
	return h, err
}

// seal cuts a file after its last segment, adds its index, and renames it. The file is flushed first, so that its name
// is true after a power loss.
func (f file) seal() (sealed file, err error) {
	ref := *f.fileRef
	ref.end, ref.bytes = f.until(), f.index.sealedSize()
	out, err := os.OpenFile(f.path(), os.O_WRONLY, 0)
	if err != nil {
		return f, err
	}
	end := f.index.last().extent.end()
	if err = out.Truncate(end); err == nil {
		encoded := slices.Clip(f.index.encoded)
		_, err = out.WriteAt(binary.BigEndian.AppendUint32(encoded, uint32(len(encoded))), end)
	}
	if err := errors.Join(err, out.Sync(), out.Close()); err != nil {
		return f, err
	}
	return file{fileRef: &ref}, os.Rename(f.path(), ref.path())
}
