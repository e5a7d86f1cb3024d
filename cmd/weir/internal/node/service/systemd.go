package service

import (
	"context"

	"github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"

	"weir/proxy"
)

// NotifySystemd reports to systemd that the service is ready, and then pings its watchdog until ctx is done. Without
// systemd it does nothing. It skips the pings while live returns an error. live fails only on a deadlock, because a
// restart disconnects all viewers; /readyz reports lesser problems.
func NotifySystemd(ctx context.Context, live func() error, log *zap.Logger) {
	if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
		log.Warn("cannot notify systemd", zap.Error(err))
	}
	FeedWatchdog(ctx, live, log)
}

// FeedWatchdog is NotifySystemd without the readiness message, for a process that an upgrade started.
func FeedWatchdog(ctx context.Context, live func() error, log *zap.Logger) {
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("invalid systemd watchdog settings", zap.Error(err))
	}
	if timeout == 0 {
		return
	}
	for proxy.Sleep(ctx, timeout/3) {
		if live() != nil {
			continue
		}
		if _, err := daemon.SdNotify(false, daemon.SdNotifyWatchdog); err != nil {
			log.Warn("cannot notify the systemd watchdog", zap.Error(err))
		}
	}
}
