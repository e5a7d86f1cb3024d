//go:build !linux

package rtsp

import (
	"syscall"
	"time"
)

// takes knows nothing here: a full socket is what tells.
func (t *ackProgress) isProgressing(syscall.RawConn, time.Time, time.Duration) bool { return true }
