package health

import (
	"context"
	"errors"
	"syscall"
	"time"

	"weir/proxy"
)

// Quickest is the least time between two probes of an origin that fails, unless
// -origin.check is less.
const MinProbeInterval = 200 * time.Millisecond

// Sleep waits for d, for ever if that is 0; it reports whether ctx still goes on.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		<-ctx.Done()
		return false
	}
	return proxy.Sleep(ctx, d)
}

// SleepUntil is proxy.Sleep with the time at which it ends.
func SleepUntil(ctx context.Context, t time.Time) bool {
	return proxy.Sleep(ctx, time.Until(t))
}

// OwnFault reports whether a dial failed because this machine has run out of files or
// ports.
func IsLocalError(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.EADDRNOTAVAIL)
}
