package host

import "syscall"

// DiskSpace returns the free and total bytes of the file system that holds dir.
func DiskSpace(dir string) (free, total int64) {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil || s.Blocks == 0 { // FUSE may report no size
		return unlimited, 0
	}
	block := int64(s.Bsize) //nolint:unconvert // the type differs between architectures
	return int64(s.Bavail) * block, int64(s.Blocks) * block
}
