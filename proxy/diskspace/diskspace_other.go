//go:build !linux

package diskspace

// Of reports unlimited space on this platform.
func Of(string) (free, total int64) { return unlimited, 0 }
