//go:build !linux || portable

package tcp

import (
	"io"
	"syscall"
)

// pollableSocket returns nil, because reads are batched only on Linux.
func pollableSocket(io.Reader) syscall.RawConn { return nil }

func (*BatchReader) readSocket(uintptr) (done bool) { return true }

func (*BatchReader) setLowWater(int) {}

func (*BatchReader) acknowledge() {}

func (*BatchReader) awaitInput() {}
