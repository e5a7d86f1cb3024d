//go:build !linux

package store

// MachineMemory returns 0, because the amount of memory is unknown on this platform.
func MachineMemory() int64 { return 0 }
