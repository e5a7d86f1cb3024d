//go:build unix && (!linux || race) && !portable

package tcp

import "syscall"

// Write writes b to the non-blocking socket fd.
func Write(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }

func read(fd uintptr, b []byte) (int, error) { return syscall.Read(int(fd), b) }
