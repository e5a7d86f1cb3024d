//go:build !linux

package host

// OpenFileLimit returns 0, because the limit is unknown on this platform.
func OpenFileLimit() int { return 0 }

func readMemory() int64 { return 0 }
