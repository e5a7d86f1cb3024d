package timeshift

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/event"
	"weir/proxy/sys/host"
	"weir/proxy/sys/osfile"
	"weir/splitter/internal/media/loadcache"
)

const (
	lockName         = "lock"
	lockPollInterval = 20 * time.Millisecond
	tidyInterval     = time.Second
	// yieldTimeout is how long the old process of an upgrade may go on recording.
	yieldTimeout = 10 * time.Second
	// shutdownTimeout is how long a process that stops goes on sealing files. The next one seals the rest.
	shutdownTimeout = 2 * time.Second

	indexCacheSize   = 128 << 20
	segmentCacheSize = 64 << 20
)

// Config configures an Archive. Only Window and Log are required.
type Config struct {
	Dir    string // "" if this edge only plays what others have recorded
	Budget int64  // in bytes
	// Window returns how much of a stream is kept, or 0 if it is not time-shifted. The result may change at any time.
	Window func(stream string) time.Duration
	// IsSuccessor is set in the new process of an upgrade, which waits until the old one has released Dir.
	IsSuccessor bool
	// Exports returns this edge's response to Window.AskExports.
	Exports func(stream string) ([]byte, error)
	// AwaitsExport reports whether any of a stream's media in a range has yet to be exported. It is called with a lock
	// held, and must neither block nor call the archive.
	AwaitsExport func(stream string, r Range) bool
	// IsFallback returns Format.IsFallback for a new segment.
	IsFallback func(stream, rendition string, r Range) bool

	Log        *zap.Logger
	Metrics    prometheus.Registerer
	Events     *event.Log
	Directory  proxy.Directory
	Peers      proxy.PeerRequester // required with Directory
	Membership proxy.Membership    // may be nil
}

// An Archive has the recorded segments of this edge, and finds those of the others. A nil Archive time-shifts no
// stream.
type Archive struct {
	cfg      Config
	indexes  *loadcache.Cache[*index]
	contents *loadcache.Cache[*[]byte]
	counters counters
	disk     disk
	budget   atomic.Int64       // Config.Budget, or less if the disk lacks the space
	locked   chan struct{}      // closed when this process has first owned the directory
	closing  context.Context    // done once it accepts no new appenders
	refuse   context.CancelFunc // ends closing
	fetches  sync.WaitGroup     // of listings

	// deleting is held while a file is chosen and deleted. Requests never wait for it. It is acquired before mu.
	deleting sync.Mutex

	mu         sync.Mutex // never held across I/O or Config.Window
	lock       *os.File
	isOwner    bool // this process may change the directory
	isStopped  bool
	streams    map[string]*stream
	views      map[string]*view
	appenders  int
	changes    int64     // the latest stream.version
	writers    int       // calls of append in progress
	used       int64     // bytes are charged before they are written, and until they have been deleted
	fullAt     time.Time // see noteFullDisk
	crowdedAt  time.Time // see checkCrowding; zero while the budget has room
	expiresAt  time.Time // no file expires before then
	openErr    error     // why the directory is not available yet
	problem    error     // the latest one that concerns no recording
	reportedAt time.Time // when one was last logged
}

// disk has the operations that tests make slow or fail.
type disk struct {
	write func(*os.File, []byte) (int, error)
	seal  func(file) (file, error)
	space func(dir string) (free, total int64)
}

// A stream has the files of a path at this edge. Archive.mu guards it.
type stream struct {
	path      string
	files     []*localFile // by start
	version   int64        // changes with the files
	appenders int
	withdraw  func() // ends its announcement; nil without one

	ruled   time.Duration // the window that its rule gives it, or 0
	window  time.Duration // the same, but it outlasts the rule by orphanTTL
	ruledAt time.Time     // when it last had a rule, or was loaded
	failure failure

	evictedTo time.Time // the end of the last file that has made room for others
}

// A localFile is a file that this process accounts for. Archive.mu guards it.
type localFile struct {
	file
	charged int64 // against the budget
	isOpen  bool  // an appender may add to it
	isBusy  bool  // it is being written, sealed, inspected or deleted

	// After a failure, sealing or deleting is not tried again before these times.
	sealAt, deleteAt time.Time
	failedAt         time.Time // when inspect could not read it; zero if it could
}

func (f *localFile) isUnreadable() bool { return !f.failedAt.IsZero() }

func (f *localFile) canDelete() bool { return !f.isBusy && time.Now().After(f.deleteAt) }

// New locks and reads the directory, which it creates if necessary. If it is not available, Run waits for it.
func New(cfg Config) (*Archive, error) {
	a := &Archive{
		cfg: cfg, locked: make(chan struct{}), disk: disk{(*os.File).Write, file.seal, host.DiskSpace},
		indexes:  loadcache.New[*index](indexCacheSize, cfg.Log),
		contents: loadcache.New[*[]byte](segmentCacheSize, cfg.Log),
		streams:  map[string]*stream{}, views: map[string]*view{}, changes: time.Now().UnixNano(),
	}
	a.closing, a.refuse = context.WithCancel(context.Background())
	a.budget.Store(cfg.Budget)
	if err := a.open(); errors.Is(err, osfile.ErrInUse) {
		return nil, fmt.Errorf("time-shift directory %s: %w", cfg.Dir, err)
	}
	if cfg.Metrics != nil {
		cfg.Metrics.MustRegister(&collector{archive: a})
	}
	return a, nil
}

func (a *Archive) open() error {
	if a.cfg.Dir == "" {
		a.refuse()
		return nil
	}
	if a.cfg.IsSuccessor {
		return nil
	}
	return a.acquire(osfile.Lock)
}

// acquire takes over the directory.
func (a *Archive) acquire(lockFile func(string) (*os.File, error)) error {
	if err := os.MkdirAll(a.cfg.Dir, 0o700); err != nil {
		return err
	}
	lock, err := lockFile(filepath.Join(a.cfg.Dir, lockName))
	if err != nil {
		return err
	}
	if err := a.load(true); err != nil {
		return errors.Join(err, lock.Close())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lock, a.isOwner, a.expiresAt = lock, true, time.Now().Add(startupDelay)
	if a.openErr != nil {
		a.openErr, a.problem = nil, nil
	}
	close(a.locked)
	return nil
}

// load replaces the streams with those in the directory. With the lock, it recovers from a crash.
func (a *Archive) load(hasLock bool) error {
	entries, err := os.ReadDir(a.cfg.Dir)
	if err != nil {
		return err
	}
	streams, used := map[string]*stream{}, int64(0)
	for _, e := range entries {
		if s := a.loadStream(e, hasLock); s != nil {
			streams[s.path], used = s, used+s.bytes()
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range streams {
		a.changed(s)
	}
	for _, s := range a.streams { // after the new announcements, so that other edges miss nothing
		s.files = nil
		a.changed(s)
	}
	a.streams, a.used = streams, used
	return nil
}

// loadStream returns the stream of an entry of the directory, or nil if it has none.
func (a *Archive) loadStream(e fs.DirEntry, hasLock bool) *stream {
	if !e.IsDir() || !streamDirectory.MatchString(e.Name()) {
		return nil
	}
	dir, verify := filepath.Join(a.cfg.Dir, e.Name()), time.Duration(0)
	if hasLock {
		verify = writebackDelay
	}
	d := scanDirectory(dir, "", verify)
	h, err := d.identify()
	if hasLock {
		for _, path := range d.torn {
			err = cmp.Or(err, os.Remove(path))
		}
		a.report("skipping time-shift files", cmp.Or(append(d.problems, err)...))
	}
	if h.Format == nil || directoryOf(h.Stream) != e.Name() {
		return nil
	}
	s := &stream{path: h.Stream, ruled: h.Window, window: h.Window, ruledAt: time.Now()}
	for _, f := range d.files {
		f.stream = s.path
		s.add(&localFile{file: f, charged: f.diskSize() + fileOverhead})
	}
	return s
}

// diskSize returns the most that a file takes from now on, if it gets no further segment.
func (f file) diskSize() int64 {
	if f.index == nil {
		return f.bytes
	}
	if info, err := os.Stat(f.path()); err == nil {
		return max(info.Size(), f.index.sealedSize())
	}
	return f.index.sealedSize()
}

func (s *stream) add(f *localFile) {
	i, _ := slices.BinarySearchFunc(s.files, f, func(a, b *localFile) int { return cmp.Compare(a.start, b.start) })
	s.files = slices.Insert(s.files, i, f)
}

func (s *stream) bytes() (n int64) {
	for _, f := range s.files {
		n += f.charged
	}
	return n
}

// snapshot returns the current state of the readable files.
func (s *stream) snapshot() []file {
	files := make([]file, 0, len(s.files))
	for _, f := range s.files {
		if !f.isUnreadable() {
			files = append(files, f.file)
		}
	}
	return files
}

// changed makes a change of a stream's files visible to windows and other edges. a.mu must be held.
func (a *Archive) changed(s *stream) {
	a.changes++
	s.version = a.changes
	if (len(s.files) > 0) != (s.withdraw != nil) {
		a.announce(s)
	}
}

// announce replaces the announcement of a stream. Its rank is the window that a rule gives it. a.mu must be held.
func (a *Archive) announce(s *stream) {
	if s.withdraw != nil {
		defer s.withdraw()
	}
	s.withdraw = nil
	if len(s.files) > 0 && a.cfg.Directory != nil {
		s.withdraw = a.cfg.Directory.Announce(announcementPrefix+s.path, uint64(s.ruled))
	}
}

// Keeps returns how much of a stream is kept, or 0 if it is not time-shifted. An edge without a directory has no rules,
// and takes the longest window that another edge announces.
func (a *Archive) Keeps(stream string) (window time.Duration) {
	switch {
	case a == nil:
	case a.cfg.Dir != "":
		return a.cfg.Window(stream)
	case a.cfg.Directory != nil:
		for _, h := range a.announcements(stream) {
			window = max(window, time.Duration(h.Rank))
		}
	}
	return window
}

// Run seals and deletes files until ctx is done, and then releases the directory.
func (a *Archive) Run(ctx context.Context) {
	var wg sync.WaitGroup
	if a.cfg.Dir != "" {
		wg.Go(func() { a.own(ctx) })
	}
	for proxy.Sleep(ctx, viewTTL) {
		a.forgetViews()
	}
	a.update(func() { a.isStopped = true })
	a.refuse()
	wg.Wait()
	a.fetches.Wait()
}

// Yield refuses new appenders. Run releases the directory for the new process of an upgrade when the open ones have
// closed, after ten seconds at most. The archive can still be read afterward.
func (a *Archive) Yield() {
	if a != nil {
		a.refuse()
	}
}

// own looks after the directory from the moment that it is free until Yield is called or ctx is done.
func (a *Archive) own(ctx context.Context) {
	if !a.holds(func() bool { return a.isOwner }) && !a.awaitLock() {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for proxy.Sleep(a.closing, tidyInterval) {
			a.sealFiles(a.closing)
		}
	})
	a.expireFiles(a.closing)
	wg.Wait()

	ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	for a.holds(func() bool { return a.appenders > 0 }) && proxy.Sleep(ctx, lockPollInterval) {
	}
	a.release()
}

// awaitLock waits for a late mount, or for the old process of an upgrade, whose files it announces meanwhile.
func (a *Archive) awaitLock() bool {
	a.load(false) //nolint:errcheck // acquire reports it
	for began := time.Now(); ; {
		err, interval := a.acquire(osfile.TryLock), lockPollInterval
		if err == nil {
			return true
		}
		if !errors.Is(err, osfile.ErrInUse) || time.Since(began) > 2*yieldTimeout {
			a.report("the time-shift directory is not available; nothing is recorded until it is", err)
			a.update(func() { a.openErr = err })
			interval = tidyInterval
		}
		if !proxy.Sleep(a.closing, interval) {
			return false
		}
	}
}

// release waits for the writes in progress, and unlocks the directory. In an upgrade it leaves the sealing to the new
// process, which is waiting to record.
func (a *Archive) release() {
	a.update(func() { a.isOwner = false })
	for a.holds(func() bool { return a.writers > 0 }) {
		time.Sleep(lockPollInterval)
	}
	if a.holds(func() bool { return a.isStopped }) {
		ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
		defer cancel()
		a.sealFiles(ctx)
	}
	a.lock.Close() //nolint:errcheck // nothing was written
}

func (a *Archive) update(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
}

func (a *Archive) holds(condition func() bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return condition()
}
