//go:build !linux || portable

package rtsp

import (
	"syscall"
	"time"
)

// isProgressing always reports true on this platform, where only the write timeout detects a stalled viewer.
func (t *tcpAckProgress) isProgressing(syscall.RawConn, time.Time, time.Duration) bool { return true }
