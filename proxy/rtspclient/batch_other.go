//go:build !linux

package rtspclient

import (
	"io"
	"syscall"
)

// pollableSocket returns nil, because reads are batched only on Linux.
func pollableSocket(io.Reader) syscall.RawConn { return nil }

func hasInput(uintptr) bool { return true }

func setLowWater(uintptr, int) {}
