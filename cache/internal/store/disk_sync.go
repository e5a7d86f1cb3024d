package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"weir/proxy"
	"weir/proxy/sys/osfile"
)

// syncTimeout is how long SyncRemovals waits for the writers.
const syncTimeout = 5 * time.Second

// SyncRemovals waits until the files that have been removed so far are deleted, and flushes their directories, so that
// a power loss cannot bring a purged object back. It reports whether that has succeeded.
func (d *Disk) SyncRemovals(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	isSynced := !d.Paused()
	for isSynced && d.isRemoving() {
		isSynced = proxy.Sleep(ctx, time.Millisecond) && !d.Paused()
	}
	var unsynced [256]bool
	d.locked(func() { unsynced, d.work.unsynced = d.work.unsynced, unsynced })
	for i, isUnsynced := range unsynced {
		if !isUnsynced {
			continue
		}
		err := osfile.SyncDir(filepath.Join(d.o.Dir, fmt.Sprintf("%02x", i)))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.ReportError(err)
			isSynced = false
		}
	}
	return isSynced
}

func (d *Disk) isRemoving() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.work.removing > 0 && !d.IsClosed()
}
