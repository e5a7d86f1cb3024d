package live

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/config/source"
)

const (
	// ReconnectSpacing is the delay between connection attempts when many feeds connect to one origin. It allows about
	// 50 per second.
	ReconnectSpacing = 20 * time.Millisecond
	// alwaysPollInterval is how often alwaysPaths is read.
	alwaysPollInterval = time.Second
	// refusedPollInterval is the delay between the attempts of KeepAlive after the origin has refused a login. Package
	// pull already limits repeated logins, but each attempt still dials. A changed source is tried without this delay.
	refusedPollInterval = 5 * time.Second
)

// KeepAlive keeps the feed of a path running without viewers, and restarts it when it ends, until ctx is done. If the
// source's URL or options change, it lets the feed end once that has no viewers, so that the change takes effect.
func (r *Registry) KeepAlive(ctx context.Context, path string) {
	var kept *Feed
	var keptTarget string      // what kept is pulled from
	var keptClaim proxy.Holder // the edge that kept is pulled through
	var retryAt time.Time
	for ; ctx.Err() == nil; proxy.Sleep(ctx, keepAliveDelay()) {
		target := r.pullTarget(path)
		switch isChanged := target != keptTarget; {
		case isChanged && kept != nil && kept.State() == Up, !isChanged && time.Now().Before(retryAt):
			continue
		case isChanged && kept != nil && slices.Contains(kept.Holders(), keptClaim):
			continue // this edge would count as a viewer there, and keep the old URL in use
		case isChanged:
			r.negative.errors.Remove(StreamKey{Path: path})
		}
		f, err := r.Open(ctx, StreamKey{Path: path})
		if kept, keptTarget, retryAt = f, target, (time.Time{}); err != nil {
			r.cfg.Log.Debug("cannot start an always-on source", zap.String("path", path), zap.Error(err))
		} else {
			keptClaim, _ = f.PreferredHolder()
		}
		if IsLoginRefused(err) {
			retryAt = time.Now().Add(refusedPollInterval)
		}
	}
}

// keepAliveDelay returns the time until the next round of KeepAlive. It ends on a grid, so that many sources share a few
// wake-ups, which cost more than their rounds.
func keepAliveDelay() time.Duration {
	const grid = 100 * time.Millisecond
	return DefaultJoinGrace/2 - time.Duration(time.Now().UnixNano())%grid
}

// pullTarget returns the URLs and options of the source at path, without those that only describe it.
func (r *Registry) pullTarget(path string) string {
	c := r.sourceConfig(path)
	return source.Config{Endpoint: c.Endpoint, TrackOptions: c.TrackOptions, Backups: c.Backups}.Target()
}

// alwaysPaths returns the sorted paths of the streams that this edge pulls even without viewers.
func (r *Registry) alwaysPaths(others *otherRecorders) []string {
	paths := append(others.exclude(r.Timeshifted()), r.origins.Always()...)
	slices.Sort(paths)
	return paths
}

// keepAlwaysAlive runs KeepAlive for each of alwaysPaths, as they come and go.
func (r *Registry) keepAlwaysAlive(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	running := map[string]context.CancelFunc{}
	others := &otherRecorders{reg: r, claimedAt: map[string]time.Time{}}
	for ; ctx.Err() == nil; proxy.Sleep(ctx, alwaysPollInterval) {
		paths := r.alwaysPaths(others)
		for path, stop := range running {
			if _, ok := slices.BinarySearch(paths, path); !ok {
				stop()
				delete(running, path)
			}
		}
		started := 0
		for _, path := range paths {
			if running[path] != nil {
				continue
			}
			ctx, stop := context.WithCancel(ctx)
			delay := time.Duration(started) * ReconnectSpacing // one origin may have many of them
			wg.Go(func() {
				defer stop()
				proxy.Sleep(ctx, delay)
				r.KeepAlive(ctx, path)
			})
			running[path] = stop
			started++
		}
	}
}
