package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"
)

// A file of the disk tier is a head, zeros up to a multiple of diskBlock, and the
// body. All numbers are little-endian.
//
//	 0  magic; its last byte is the version, of this table and of the meta
//	 8  id of the object
//	16  number of the chunk, 4 bytes
//	20  revision of the meta, 4 bytes
//	24  length of the meta, 4 bytes
//	28  where the body begins, 4 bytes
//	32  length of the body
//	40  xxhash64 of the body
//	48  xxhash64 of all before this and of the meta
//	56  the meta, JSON
//
// The body is the end of the file. Where it begins does not change as long as the
// file is the same one, so that it may be read from the file at any time.
const (
	diskMagic       = "WeirCch\x01"
	fixedHeaderSize = 56
	diskBlock       = 4096    // bytes: what files are counted in, and what a head may be rewritten in
	maxMetaSize     = 1 << 20 // bytes: the longest meta
)

// errBroken is of a file that is not, or no longer, what was written.
var errCorrupt = errors.New("broken")

// A diskHead is what stands before the body.
type fileHeader struct {
	id         uint64
	n          int
	revision   uint32 // counts the metas of an object: the highest is the newest
	bodyOffset int64  // where the body begins
	length     int64  // of the body
	sum        uint64 // of the body
	meta       []byte
}

// size is the bytes that the file takes on the disk.
func (h *fileHeader) size() int64 { return diskBlocks(h.bodyOffset + h.length) }

// diskBlocks rounds bytes up to what a file system takes for them.
func diskBlocks(n int64) int64 { return (n + diskBlock - 1) &^ (diskBlock - 1) }

// append adds the head to b, which is empty, without the zeros behind it.
func (h *fileHeader) append(b []byte) []byte {
	b = append(b, diskMagic...)
	b = binary.LittleEndian.AppendUint64(b, h.id)
	b = binary.LittleEndian.AppendUint32(b, uint32(h.n))
	b = binary.LittleEndian.AppendUint32(b, h.revision)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(h.meta)))
	b = binary.LittleEndian.AppendUint32(b, uint32(h.bodyOffset))
	b = binary.LittleEndian.AppendUint64(b, uint64(h.length))
	b = binary.LittleEndian.AppendUint64(b, h.sum)
	b = binary.LittleEndian.AppendUint64(b, headerChecksum(b, h.meta))
	return append(b, h.meta...)
}

func headerChecksum(fixed, meta []byte) uint64 {
	var x xxhash.Digest
	x.Reset()
	x.Write(fixed) //nolint:errcheck // cannot fail
	x.Write(meta)  //nolint:errcheck // cannot fail
	return x.Sum64()
}

// parseFixed reads all of a head but the meta, of which it returns the length. Nothing is
// verified yet but that it can be a head of a file of size bytes.
func parseFixed(b []byte, size int64) (h fileHeader, meta int, err error) {
	if len(b) < fixedHeaderSize || string(b[:8]) != diskMagic {
		return h, 0, fmt.Errorf("%w: not a file of this version", errCorrupt)
	}
	le := binary.LittleEndian
	h.id, h.n, h.revision = le.Uint64(b[8:]), int(le.Uint32(b[16:])), le.Uint32(b[20:])
	m := int64(le.Uint32(b[24:]))
	h.bodyOffset, h.length, h.sum = int64(le.Uint32(b[28:])), int64(le.Uint64(b[32:])), le.Uint64(b[40:])
	switch {
	case m > maxMetaSize, h.bodyOffset != diskBlocks(fixedHeaderSize+m):
		return h, 0, fmt.Errorf("%w: a head of impossible lengths", errCorrupt)
	case h.length < 0, size-h.bodyOffset != h.length:
		return h, 0, fmt.Errorf("%w: %d bytes of file for a body of %d", errCorrupt, size, h.length)
	}
	return h, int(m), nil
}

// readHead reads and verifies the head of a file of size bytes. buf is used if it is long
// enough; the meta may be a part of it. What is not right is errBroken; else err is the reader's.
func readHeader(r io.ReaderAt, size int64, buf []byte) (fileHeader, error) {
	first := buf[:min(int64(cap(buf)), size)]
	if _, err := r.ReadAt(first, 0); err != nil && err != io.EOF {
		return fileHeader{}, err
	}
	h, m, err := parseFixed(first, size)
	if err != nil {
		return h, err
	}
	if fixedHeaderSize+m > len(first) {
		first = make([]byte, fixedHeaderSize+m)
		if _, err := r.ReadAt(first, 0); err != nil && err != io.EOF {
			return h, err
		}
	}
	h.meta = first[fixedHeaderSize : fixedHeaderSize+m]
	if binary.LittleEndian.Uint64(first[48:]) != headerChecksum(first[:48], h.meta) {
		return h, fmt.Errorf("%w: checksum of the head", errCorrupt)
	}
	return h, nil
}
