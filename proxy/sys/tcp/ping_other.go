//go:build !linux

package tcp

import (
	"context"
	"errors"
	"syscall"
	"time"
)

// Ping needs Linux.
func Ping(context.Context, syscall.RawConn, time.Duration) error { return errors.ErrUnsupported }
