package health

import (
	"context"
	"errors"
	"syscall"
	"time"

	"weir/proxy"
)

// MinProbeInterval is the shortest interval between probes of a failing origin, unless -origin.health-interval is
// shorter.
const MinProbeInterval = 200 * time.Millisecond

// Sleep waits for d and returns true, or returns false as soon as ctx is done. If d is not positive, it waits only for
// ctx.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		<-ctx.Done()
		return false
	}
	return proxy.Sleep(ctx, d)
}

// SleepUntil waits until t. It returns false if ctx ended first.
func SleepUntil(ctx context.Context, t time.Time) bool {
	return proxy.Sleep(ctx, time.Until(t))
}

// IsLocalError reports whether a dial failed because this host ran out of file descriptors or ports.
func IsLocalError(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.EADDRNOTAVAIL)
}
