//go:build !linux

package host

// DiskSpace reports unlimited space on this platform.
func DiskSpace(string) (free, total int64) { return unlimited, 0 }
