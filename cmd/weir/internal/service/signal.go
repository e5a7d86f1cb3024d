package service

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"go.uber.org/zap"

	"weir/proxy/cluster"
)

// heed calls f at each of some signals, until ctx is done. There may be none.
func OnSignal(ctx context.Context, f func(), signals ...os.Signal) {
	if len(signals) == 0 { // Notify would take all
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

// heedHangups reloads at SIGHUP, until ctx is done. What is in files of their own (certificates,
// users, keys, lists) is read again when it changes, without a signal.
func OnHangup(ctx context.Context, reload func() error, log *zap.Logger) {
	OnSignal(ctx, func() {
		if err := reload(); err != nil {
			log.Warn("not all is read again, what was read last goes on", zap.Error(err))
		}
	}, syscall.SIGHUP)
}

// reloadKeys has the keys of the cluster read again. c is nil for a node that is alone.
func ReloadClusterKeys(c *cluster.Cluster) error {
	if c == nil {
		return nil
	}
	return c.Reload()
}
