package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"
)

// A cache file consists of a header, zero padding to a multiple of diskBlock, and the body. Integers are little-endian.
//
//	 0  magic; its last byte is the version of this layout and of the metadata
//	 8  object ID
//	16  chunk number, 4 bytes
//	20  metadata revision, 4 bytes
//	24  metadata length, 4 bytes
//	28  body offset, 4 bytes
//	32  body length
//	40  xxhash64 of the body
//	48  xxhash64 of the preceding bytes and the metadata
//	56  metadata, JSON
//
// The body extends to the end of the file. Its offset never changes within one file, so an open file can be read at any
// time.
const (
	diskMagic       = "WeirCch\x01"
	fixedHeaderSize = 56
	diskBlock       = 4096    // unit of space accounting, and the largest header that is rewritten in place
	maxMetaSize     = 1 << 20 // bytes
)

// errCorrupt reports a file that fails a format or checksum check.
var errCorrupt = errors.New("corrupt cache file")

// A fileHeader is the decoded header of a cache file.
type fileHeader struct {
	id         uint64
	n          int
	revision   uint32 // of the metadata; the highest among an object's files is current
	bodyOffset int64
	length     int64  // of the body
	sum        uint64 // of the body
	meta       []byte
}

// size returns the bytes that the file occupies on disk.
func (h *fileHeader) size() int64 { return diskBlocks(h.bodyOffset + h.length) }

// diskBlocks rounds n up to a multiple of diskBlock.
func diskBlocks(n int64) int64 { return (n + diskBlock - 1) &^ (diskBlock - 1) }

// append encodes the header, without padding, into b, which must be empty.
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

// parseFixed decodes the fixed part of the header of a file of the given size, and returns the length of the metadata.
// It checks the lengths, but no checksum.
func parseFixed(b []byte, size int64) (h fileHeader, meta int, err error) {
	if len(b) < fixedHeaderSize || string(b[:8]) != diskMagic {
		return h, 0, fmt.Errorf("%w: unknown format or version", errCorrupt)
	}
	le := binary.LittleEndian
	h.id, h.n, h.revision = le.Uint64(b[8:]), int(le.Uint32(b[16:])), le.Uint32(b[20:])
	m := int64(le.Uint32(b[24:]))
	h.bodyOffset, h.length, h.sum = int64(le.Uint32(b[28:])), int64(le.Uint64(b[32:])), le.Uint64(b[40:])
	switch {
	case m > maxMetaSize, h.bodyOffset != diskBlocks(fixedHeaderSize+m):
		return h, 0, fmt.Errorf("%w: invalid lengths in the header", errCorrupt)
	case h.length < 0, size-h.bodyOffset != h.length:
		return h, 0, fmt.Errorf("%w: file size %d does not match body length %d", errCorrupt, size, h.length)
	}
	return h, int(m), nil
}

// readHeader reads and verifies the header of a file of the given size. The returned metadata may alias buf. An invalid
// header gives errCorrupt; other errors come from r.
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
		return h, fmt.Errorf("%w: header checksum mismatch", errCorrupt)
	}
	return h, nil
}
