package vod

import (
	"fmt"
	"sync"
	"time"

	"weir/proxy/monitor/alert"
)

// Alerts reports unavailable folders and buckets, and linear channels that skip assets.
func (l *Library) Alerts() (all []alert.Alert) {
	var probes sync.WaitGroup
	errs := make([]error, len(l.mounts))
	for i, m := range l.mounts { // the folders of one NAS all hang together
		probes.Go(func() { errs[i] = l.probeFolder(m) })
	}
	probes.Wait()
	for i, m := range l.mounts {
		if err := errs[i]; err != nil {
			message := "the VOD folder of " + m.pathPrefix + " is not available"
			all = append(all, alert.Alert{
				Kind: alert.StorageFailed, Subject: m.pathPrefix, Message: message, Error: err.Error(),
			})
		}
		if r := m.access.bucket.Rejection(); r != nil {
			message := "the VOD bucket of " + m.pathPrefix + " is not available"
			all = append(all, alert.Alert{
				Kind: alert.BucketRejects, Subject: m.pathPrefix, Message: message, Error: r.Error(), Since: r.Since,
			})
		}
	}
	for path := range l.channelFiles {
		if skipped := l.SkippedAssets(path); len(skipped) > 0 {
			message := fmt.Sprintf("the channel skips %d of its assets", len(skipped))
			all = append(all, alert.Alert{
				Kind: alert.AssetsSkipped, Path: path, Message: message, Error: skipped[0].Error(),
			})
		}
	}
	return all
}

const folderProbeTimeout = time.Second

// probeFolder is checkFolder with a timeout. A system call on a network mount may hang until its server returns, so
// each mount has at most one under way.
func (l *Library) probeFolder(m *mount) error {
	if m.folder == "" {
		return nil
	}
	select {
	case result := <-l.folderProbes.DoChan(m.pathPrefix+m.origin, func() (any, error) { return nil, m.checkFolder() }):
		return result.Err
	case <-time.After(folderProbeTimeout):
		return fmt.Errorf("the folder %s does not respond", m.folder)
	}
}
