// Package export writes the broadcasts in time-shift windows to files that stay.
//
// It does not follow the live streams. It compares the recorded times with a ledger of the exported ones, and writes
// what is due as a clip. The same step therefore makes up for a crash, a full disk or an edge that was away.
package export

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/event"
	"weir/proxy/monitor/stream"
	"weir/proxy/sys/osfile"
	"weir/splitter/internal/timeshift"
)

const (
	pollInterval = time.Second
	// A failed export is tried again after retryDelay, plus retryFactor times as long as the attempt has taken.
	retryDelay  = 5 * time.Second
	retryFactor = 4
	// finalConsultTimeout is how long an edge that stops waits for the others, before it writes a file anyway.
	finalConsultTimeout = time.Second
	// lossTTL is how long the status reports media that was deleted before its export.
	lossTTL = 24 * time.Hour
)

var errInterrupted = errors.New("a restart has interrupted a broadcast; its file will be written from the window")

// Config configures an Exporter.
type Config struct {
	Archive  *timeshift.Archive
	StateDir string // that of the archive
	// DirOf returns the directory for the files of a stream, or "". The result may change at any time.
	DirOf func(stream string) string
	// IsRunning reports whether a stream delivers at this edge, or waits for its source to return. Its fallback does
	// not count.
	IsRunning func(stream string) bool
	// CheckTracks returns an error if a running stream has video or audio that its files will lack.
	CheckTracks      func(stream string) error
	ReconnectTimeout time.Duration
	IsSuccessor      bool // this is the new process of an upgrade
	Log              *zap.Logger
	Events           *event.Log
}

// An Exporter writes one file at a time.
type Exporter struct {
	cfg       Config
	yielded   context.Context
	yield     context.CancelFunc
	finishing context.Context // done after Finish or Yield
	finish    context.CancelFunc
	done      chan struct{} // closed when Run returns
	saved     []byte        // the ledger on the disk

	mu      sync.Mutex // only Run changes what it guards, and so reads that without it
	ledger  ledger
	isReady bool   // the ledger is loaded, and no other process changes it
	claimed string // the stream that is being exported
	problem error  // why the ledger cannot be loaded or saved
}

// New returns an exporter.
func New(cfg Config) *Exporter {
	e := &Exporter{cfg: cfg, done: make(chan struct{})}
	e.yielded, e.yield = context.WithCancel(context.Background())
	e.finishing, e.finish = context.WithCancel(e.yielded)
	return e
}

// Yield leaves the exports, including one in progress, to the new process of an upgrade.
func (e *Exporter) Yield() { e.yield() }

// Finish makes Run write all that this edge has recorded and not yet exported, and waits until it has returned. The
// recordings must have ended. What is not complete after timeout is left to the next start.
func (e *Exporter) Finish(timeout time.Duration) {
	defer time.AfterFunc(timeout, e.yield).Stop()
	e.finish()
	<-e.done
}

// Run exports until ctx is done, or Yield or Finish is called.
func (e *Exporter) Run(ctx context.Context) {
	defer close(e.done)
	defer context.AfterFunc(ctx, e.yield)()
	ctx = e.yielded
	lock := e.acquire(e.finishing)
	if lock == nil {
		return
	}
	defer lock.Close() //nolint:errcheck // nothing was written
	defer e.update(func() { e.isReady = false })
	// At a start, the edge first has to join its cluster. Later, edges that have backed off must not collide again.
	for delay := settleDelay; proxy.Sleep(e.finishing, delay); delay = pollInterval/2 + rand.N(pollInterval) {
		e.visitAll(ctx, false)
	}
	if ctx.Err() == nil {
		e.visitAll(ctx, true)
	}
}

// acquire waits for the old process of an upgrade, and loads the ledger. It returns nil if ctx is done first.
func (e *Exporter) acquire(ctx context.Context) (lock *os.File) {
	for ; ctx.Err() == nil; proxy.Sleep(ctx, pollInterval/10) {
		lock, err := osfile.TryLock(filepath.Join(e.cfg.StateDir, lockName))
		if err == nil {
			if err = e.load(); err == nil {
				return lock
			}
			err = errors.Join(err, lock.Close())
		}
		if !errors.Is(err, osfile.ErrInUse) {
			e.update(func() { e.problem = err })
		}
	}
	return nil
}

func (e *Exporter) update(change func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change()
}

func (e *Exporter) visitAll(ctx context.Context, isFinal bool) {
	disk, streams := e.cfg.Archive.Status(), map[string]timeshift.StreamStatus{}
	for _, s := range disk.Streams {
		streams[s.Path] = s
		if e.ledger.Streams[key(s.Path)] == nil && e.cfg.DirOf(s.Path) != "" {
			e.update(func() { e.ledger.Streams[key(s.Path)] = &entry{} })
		}
	}
	share := keptShare(disk)
	for k, x := range e.ledger.Streams {
		path := pathOf(k)
		j := &job{
			entry: x, path: path, dir: e.cfg.DirOf(path), stored: streams[path].Stored, isFinal: isFinal,
			schedule: newSchedule(time.Duration(share*float64(streams[path].Window)), e.cfg.ReconnectTimeout),
		}
		if isFinal {
			e.visitLast(ctx, j)
		} else {
			e.visit(ctx, j)
		}
		if streams[path].Bytes == 0 && x.Staged == nil && !x.hasRecentLoss() {
			e.update(func() { delete(e.ledger.Streams, k) })
		}
	}
	err := e.save()
	if err != nil && e.problem == nil {
		e.cfg.Log.Warn("cannot save the state of the exports", zap.Error(err))
	}
	e.update(func() { e.problem = err })
}

// A job is the export of one stream in one round.
type job struct {
	*entry
	schedule
	path, dir string
	stored    rangeSet // at this edge
	isFinal   bool     // the edge is stopping; it writes only its own media, since no other can ask it about that
}

// visitLast writes the files of a stream until none is left, one fails, or ctx is done.
func (e *Exporter) visitLast(ctx context.Context, j *job) {
	j.retryAt = time.Time{}
	for hasAdvanced := true; hasAdvanced && ctx.Err() == nil; {
		before := j.PendingSince
		e.visit(ctx, j)
		hasAdvanced = !j.PendingSince.Equal(before)
	}
	if !j.PendingSince.IsZero() {
		e.cfg.Log.Warn("an export is left to the next start", zap.String("path", proxy.RedactPath(j.path)))
	}
}

// visit writes the next file of a stream if that is due.
func (e *Exporter) visit(ctx context.Context, j *job) {
	e.review(j)
	began := time.Now()
	if began.Before(j.retryAt) {
		return
	}
	err := e.advance(ctx, j)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		if j.err == nil || errors.Is(j.err, errInterrupted) {
			e.cfg.Log.Warn("cannot export a broadcast", zap.String("path", proxy.RedactPath(j.path)), zap.Error(err))
		}
		e.update(func() { j.err, j.retryAt = err, time.Now().Add(retryDelay+retryFactor*time.Since(began)) })
	}
	e.review(j)
}

// review brings the entry of a stream up to date with its files and its feed.
func (e *Exporter) review(j *job) {
	pending, isRunning := j.stored.without(j.Done), e.cfg.IsRunning(j.path)
	wasPending := j.dir != "" && !j.PendingSince.IsZero() && j.Staged == nil
	isLost := wasPending && !j.stored.has(j.PendingSince) && !j.Done.has(j.PendingSince)
	if isLost {
		e.cfg.Log.Warn("media was deleted before its export", zap.String("path", proxy.RedactPath(j.path)))
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if isLost {
		j.LostAt = time.Now().UTC()
	}
	if isRunning {
		j.runningAt = time.Now()
	}
	j.PendingSince = time.Time{}
	if len(pending) > 0 && j.dir != "" {
		j.PendingSince = pending[0].Start.UTC()
	}
	isComplete := j.PendingSince.IsZero() && j.Staged == nil
	hasResumed := isRunning && errors.Is(j.err, errInterrupted)
	if isComplete || hasResumed {
		j.err = nil
	}
}

func (e *Exporter) advance(ctx context.Context, j *job) (err error) {
	defer proxy.Recover(e.cfg.Log, proxy.ScopePackager, func(cause error) { err = cause })
	if j.Staged != nil {
		return e.publish(j)
	}
	if j.PendingSince.IsZero() {
		return nil
	}
	w, err := j.request(timeshift.Range{}).Window(ctx, e.cfg.Archive)
	if err != nil {
		return err
	}
	all, fallback := j.recorded(ctx, w)
	e.update(func() { j.skipFallback(fallback, all) })
	if _, isDue := j.next(all); !isDue {
		return nil
	}
	// Each edge claims before it asks, so of two that export at once, at least one sees the other's claim.
	e.update(func() { e.claimed = j.path })
	defer e.update(func() { e.claimed = "" })
	if isFree, err := e.consult(ctx, j, w); !isFree && !j.isFinal {
		return err
	}
	if r, isDue := j.next(all); isDue {
		return e.export(ctx, j, w, r)
	}
	return nil
}

// A peerState is what an edge reports to the others about a stream.
type peerState struct {
	Done      rangeSet
	IsClaimed bool
}

// PeerState returns the response to timeshift.Window.AskExports.
func (e *Exporter) PeerState(path string) ([]byte, error) {
	hasRule := e.cfg.DirOf(path) != ""
	e.mu.Lock()
	defer e.mu.Unlock()
	s := peerState{IsClaimed: e.claimed == path || hasRule && !e.isReady}
	if x := e.ledger.Streams[key(path)]; x != nil {
		s.Done, s.IsClaimed = x.Done, s.IsClaimed || x.Staged != nil
	}
	return json.Marshal(s)
}

// consult adds the exports of other edges to the ledger, and reports whether none of them is exporting the stream.
func (e *Exporter) consult(ctx context.Context, j *job, w *timeshift.Window) (isFree bool, err error) {
	if j.isFinal { // the others may be stopping too
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, finalConsultTimeout)
		defer cancel()
	}
	responses, err := w.AskExports(ctx)
	if err != nil {
		return false, err
	}
	isFree = true
	for _, body := range responses {
		var s peerState
		if err := json.Unmarshal(body, &s); err != nil {
			return false, fmt.Errorf("reading the exports of another edge: %w", err)
		}
		e.update(func() { j.markDone(s.Done) })
		isFree = isFree && !s.IsClaimed
	}
	return isFree, nil
}

// IsPending implements timeshift.Config.AwaitsExport. Without the ledger, all media of a stream with a rule is pending.
func (e *Exporter) IsPending(path string, r timeshift.Range) bool {
	if e.cfg.DirOf(path) == "" {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.ledger.Streams[key(path)]
	return x == nil || len(rangeSet{r}.without(x.Done)) > 0
}

// Paths returns the streams in the ledger. After a loss, that includes those without a recording.
func (e *Exporter) Paths() (paths []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for k := range e.ledger.Streams {
		paths = append(paths, pathOf(k))
	}
	return paths
}

// Status describes the export of a stream, or returns nil if it has no rule.
func (e *Exporter) Status(path string) *stream.Export {
	s := &stream.Export{Dir: e.cfg.DirOf(path)}
	if s.Dir == "" {
		return nil
	}
	tracksErr := e.cfg.CheckTracks(path)
	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.ledger.Streams[key(path)]; x != nil {
		s.LastFile, s.PendingSince, s.Error = x.LastFile, x.PendingSince, x.problem()
	}
	if err := cmp.Or(e.problem, tracksErr); s.Error == "" && err != nil {
		s.Error = err.Error()
	}
	return s
}
