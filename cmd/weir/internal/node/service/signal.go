package service

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"go.uber.org/zap"

	"weir/proxy/server/cluster"
)

// OnSignal calls f for each of the signals that arrives, until ctx is done. Without signals it returns at once.
func OnSignal(ctx context.Context, f func(), signals ...os.Signal) {
	if len(signals) == 0 { // Notify would relay every signal
		return
	}
	received := make(chan os.Signal, 1)
	signal.Notify(received, signals...)
	defer signal.Stop(received)
	for {
		select {
		case <-ctx.Done():
			return
		case <-received:
			f()
		}
	}
}

// OnHangup calls reload for each SIGHUP until ctx is done. Certificates, users, keys and address lists need no signal:
// their files are watched.
func OnHangup(ctx context.Context, reload func() error, log *zap.Logger) {
	OnSignal(ctx, func() {
		if err := reload(); err != nil {
			log.Warn("reload failed; keeping the previous configuration", zap.Error(err))
		}
	}, syscall.SIGHUP)
}

// ReloadClusterKeys rereads the cluster's key file. c may be nil.
func ReloadClusterKeys(c *cluster.Cluster) error {
	if c == nil {
		return nil
	}
	return c.Reload()
}
