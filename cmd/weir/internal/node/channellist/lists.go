// Package channellist turns M3U channel lists into sources, and keeps them up to date.
//
// Each list has one goroutine, and each channel is only a path and a target until it is watched. A fetched list is
// untrusted. This package drops the files, options and literal addresses that it must not name, and the balancer checks
// each address that it dials for a channel. The splitter enforces the limit on pulls.
package channellist

import (
	"context"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/config/source"
)

const (
	pollInterval  = time.Second     // between checks of a file for changes
	minRetryDelay = 2 * time.Second // after a failed fetch; it doubles with each further failure
	maxRetryDelay = 5 * time.Minute
)

// A PublishFunc receives the channels of all lists, as URL#options by path. It must not modify them.
type PublishFunc func(targets map[string]string, lists ...source.List)

// A Loader loads and reloads the channel lists of a node. It implements [proxy.Part].
type Loader struct {
	publish PublishFunc
	log     *zap.Logger

	configMu  sync.Mutex // serializes Configure and the end of Run; acquired before mu
	stop      context.CancelFunc
	workers   sync.WaitGroup
	isStopped bool

	mu    sync.Mutex
	lists []*listState
}

// A listState is the state of one -m3u. Loader.mu guards the fields after config.
type listState struct {
	listConfig
	current  *listSnapshot // the last good version; empty before the first
	loadedAt time.Time
	err      error // of the last attempt
}

// New returns a Loader without lists.
func New(publish PublishFunc, log *zap.Logger) *Loader {
	return &Loader{publish: publish, log: log.Named("m3u"), stop: func() {}}
}

// Configure replaces the lists with those of o, which must be valid, and starts loading each. A list keeps the channels
// at its path until it has loaded. Configure waits for the first attempts, but at most for timeout.
func (l *Loader) Configure(o Options, timeout time.Duration) {
	l.configMu.Lock()
	defer l.configMu.Unlock()
	if l.isStopped {
		return
	}
	l.stop()
	l.workers.Wait()
	var ctx context.Context
	ctx, l.stop = context.WithCancel(context.Background())
	attempts := make(chan struct{}, len(o))
	for _, li := range l.replace(o) {
		l.workers.Go(func() { l.watch(ctx, li, sync.OnceFunc(func() { attempts <- struct{}{} })) })
	}
	late := time.After(timeout)
	for range o {
		select {
		case <-attempts:
		case <-late:
			return
		}
	}
}

func (l *Loader) replace(o Options) (lists []*listState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, raw := range o {
		li := &listState{current: &listSnapshot{}}
		li.listConfig, _ = parseConfig(raw) // it has been validated
		if i := slices.IndexFunc(l.lists, func(old *listState) bool { return old.path == li.path }); i >= 0 {
			li.current, li.loadedAt = l.lists[i].current, l.lists[i].loadedAt
		}
		lists = append(lists, li)
	}
	l.lists = lists
	l.publishAll()
	return lists
}

// publishAll publishes the current version of every list. l.mu must be held.
func (l *Loader) publishAll() {
	targets := map[string]string{}
	var lists []source.List
	for _, li := range l.lists {
		if len(l.lists) == 1 {
			targets = li.current.targets
		} else {
			maps.Copy(targets, li.current.targets)
		}
		lists = append(lists, source.List{
			Path: li.path, Channels: li.current.paths, MaxPulls: li.maxPulls, Server: li.current.server,
			Numbers: li.current.numbers, Guides: li.current.guides,
		})
	}
	l.publish(targets, lists...)
}

// watch loads a list whenever it is due, until ctx is done. It calls attempted after each attempt.
func (l *Loader) watch(ctx context.Context, li *listState, attempted func()) {
	retryDelay := minRetryDelay
	for ctx.Err() == nil {
		version := fileVersionOf(li.file)
		isLoaded := l.load(ctx, li)
		attempted()
		switch {
		case !isLoaded && li.file == "":
			if li.reloadInterval > 0 {
				retryDelay = min(retryDelay, li.reloadInterval)
			}
			proxy.Sleep(ctx, retryDelay)
			retryDelay = min(2*retryDelay, maxRetryDelay)
		case li.reloadInterval == 0:
			return
		case li.file != "":
			waitForChange(ctx, li.file, version)
		default:
			retryDelay = minRetryDelay
			proxy.Sleep(ctx, li.reloadInterval)
		}
	}
}

// A fileVersion changes when a file is written. It is zero for a missing file.
type fileVersion struct{ size, modifiedAt int64 }

func fileVersionOf(name string) fileVersion {
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		return fileVersion{}
	}
	return fileVersion{info.Size(), info.ModTime().UnixNano()}
}

// waitForChange returns when a file differs from loaded and is no longer being written, or when ctx is done.
func waitForChange(ctx context.Context, name string, loaded fileVersion) {
	for last := loaded; proxy.Sleep(ctx, pollInterval); {
		now := fileVersionOf(name)
		if now != loaded && now == last {
			return
		}
		last = now
	}
}

// load makes one attempt to load a list, and reports whether it succeeded. A failure keeps the current version.
func (l *Loader) load(ctx context.Context, li *listState) bool {
	log := l.log.With(zap.String("list", li.path), zap.String("from", li.location()))
	defer proxy.Recover(log, proxy.ScopeSource, nil)
	s, err := li.load(ctx, li.current.targets) // only this goroutine writes li.current
	if ctx.Err() != nil {
		return false
	}
	l.record(li, s, err)
	if err != nil {
		log.Warn("cannot load the channel list", zap.Int("channels_kept", li.current.Channels), zap.Error(err))
		return false
	}
	log.Info("channel list loaded",
		zap.Int("channels", s.Channels), zap.Int("filtered", s.Filtered), zap.Int("skipped", s.Skipped))
	if s.privateGuides > 0 {
		log.Info("/playlist.m3u leaves out a guide of the channel list, because its URL has credentials or is not HTTP")
	}
	if s.Skipped > 0 {
		log.Warn("skipped entries of the channel list", zap.Int("skipped", s.Skipped),
			zap.Stringers("first", s.SkippedLines))
	}
	return true
}

func (l *Loader) record(li *listState, s *listSnapshot, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if li.err = err; err == nil {
		li.current, li.loadedAt = s, time.Now()
		l.publishAll()
	}
}

// Run implements [proxy.Part]. It stops reloading when ctx is done.
func (l *Loader) Run(ctx context.Context) error {
	<-ctx.Done()
	l.configMu.Lock()
	defer l.configMu.Unlock()
	l.isStopped = true
	l.stop()
	l.workers.Wait()
	return nil
}

// A Status describes one list. It contains no credentials.
type Status struct {
	Path     string `json:"path"`
	Location string `json:"location"` // the file name, or the scheme and host
	EntryCounts
	MaxPulls int       `json:"max,omitempty"`
	LoadedAt time.Time `json:"loaded_at,omitzero"`
	Error    string    `json:"error,omitempty"` // of the last attempt
}

// Lists returns the status of each list.
func (l *Loader) Lists() []Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make([]Status, len(l.lists))
	for i, li := range l.lists {
		all[i] = Status{
			Path: li.path, Location: li.location(), EntryCounts: li.current.EntryCounts, MaxPulls: li.maxPulls,
			LoadedAt: li.loadedAt,
		}
		if li.err != nil {
			all[i].Error = li.err.Error()
		}
	}
	return all
}

// Status implements [proxy.Part].
func (l *Loader) Status() any { return map[string][]Status{"lists": l.Lists()} }

// Ready implements [proxy.Part]. A list that fails only degrades the node, since it fails on every node.
func (l *Loader) Ready() error {
	var errs []error
	for _, s := range l.Lists() {
		if s.Error != "" {
			errs = append(errs, proxy.DegradedError("channel list "+s.Path+": "+s.Error))
		}
	}
	return proxy.JoinReadiness(errs...)
}
