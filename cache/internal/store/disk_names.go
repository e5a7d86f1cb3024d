package store

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"path/filepath"
	"strconv"
	"strings"
)

// A chunkFileID identifies a cache file by object ID and chunk number.
type chunkFileID struct {
	id uint64
	n  int
}

// key returns the chunk's ID in the eviction index. It is well distributed, because object IDs are random.
func (c chunkFileID) key() uint64 { return c.id ^ uint64(c.n)*0x9e3779b97f4a7c15 }

// String returns the base name of the file.
func (c chunkFileID) String() string {
	var id [8]byte
	binary.BigEndian.PutUint64(id[:], c.id)
	b := hex.AppendEncode(make([]byte, 0, 32), id[:])
	return string(strconv.AppendInt(append(b, '.'), int64(c.n), 10))
}

// subdir returns the name of the subdirectory that holds the file.
func (c chunkFileID) subdir() string { return c.String()[:2] }

// path returns the absolute path of a chunk's file.
func (d *Disk) path(c chunkFileID) string {
	name := c.String()
	return d.o.Dir + string(filepath.Separator) + name[:2] + string(filepath.Separator) + name
}

// maxDiskChunk is the highest chunk number that a file name can hold.
const maxDiskChunk = math.MaxInt32

const tempSuffix = ".tmp"

// tempName returns the name of a file while this process writes it. Temporary files with another tag are left over from
// a crash.
func (d *Disk) tempName(name string) string { return name + "." + d.tempTag + tempSuffix }

// parseName parses the name of a cache file, and returns its tag if it is temporary. ok is false for files that do not
// belong to the cache.
func parseName(name string) (c chunkFileID, tag string, ok bool) {
	id, rest, _ := strings.Cut(name, ".")
	if rest, ok = strings.CutSuffix(rest, tempSuffix); ok {
		if rest, tag, _ = strings.Cut(rest, "."); tag == "" {
			return c, "", false
		}
	}
	x, err1 := strconv.ParseUint(id, 16, 64)
	n, err2 := strconv.ParseUint(rest, 10, 31)
	c = chunkFileID{x, int(n)}
	return c, tag, err1 == nil && err2 == nil && c.String() == id+"."+rest
}
