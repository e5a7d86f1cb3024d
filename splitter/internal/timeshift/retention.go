package timeshift

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

const (
	// fileOverhead is charged for each file: its last block, and its share of the directory.
	fileOverhead = 8 << 10
	// startupDelay is how long no file expires after a start, since the cluster's sources may bring longer windows.
	startupDelay = 20 * time.Second
	// orphanTTL is how long a stream without a rule keeps its last window, in case that is a mistake.
	orphanTTL = time.Hour
	// clockStepDelay is how long no file expires after the system clock has jumped ahead by more than maxClockStep.
	clockStepDelay = time.Hour
	maxClockStep   = time.Minute
	// retryDelay is how long a file that cannot be sealed or deleted is left alone.
	retryDelay = time.Minute
	// fullDiskDelay is how long the disk must be full before files are given up for new ones.
	fullDiskDelay = 30 * time.Second
	// maxHeadroom is the most space that the files leave free on a disk that is smaller than the budget.
	maxHeadroom = 256 << 20
	// lossNotice is how long the alert of checkCrowding stands before a file that awaits its export makes room.
	lossNotice = 5 * time.Second
	// checkRounds is after how many tidyIntervals the files of a stream are compared with its directory.
	checkRounds = 4
)

var errBudget = errors.New("-timeshift.disk or the free space is too small for the segments that are being written")

// grace returns how long a file stays after it has left its window, for players with an older playlist.
func grace(window time.Duration) time.Duration {
	return min(max(window/10, 10*time.Second), 3*time.Minute)
}

// reserve charges n bytes, and first deletes the files that must go to keep the total within limit.
func (a *Archive) reserve(n, limit int64) error {
	charge := func() bool {
		fits := a.used+n <= limit
		if fits {
			a.used += n
		}
		return fits
	}
	if a.holds(charge) {
		return nil
	}
	if n > limit {
		return errBudget
	}
	a.deleting.Lock()
	defer a.deleting.Unlock()
	for !a.holds(charge) {
		s, f := a.claimOldest()
		if f == nil {
			return errBudget
		}
		if err := a.remove(s, f); err != nil {
			return err
		}
		a.update(func() { s.evictedTo = time.Unix(0, f.until()) })
	}
	return nil
}

// fitBudget limits the budget to what the disk has room for.
func (a *Archive) fitBudget() {
	a.deleting.Lock() // or a file may count neither as used nor as free
	defer a.deleting.Unlock()
	room, _ := a.disk.space(a.cfg.Dir)
	a.update(func() { room += a.used })
	a.budget.Store(min(a.cfg.Budget, max(room-min(room/8, maxHeadroom), 1)))
}

// noteFullDisk gives up a sixteenth of the files for each fullDiskDelay in which writes fail for lack of space. That
// keeps the newest media under a limit that fitBudget cannot see, such as a quota.
func (a *Archive) noteFullDisk() {
	limit := a.budget.Load()
	a.update(func() {
		since := time.Since(a.fullAt)
		if since >= fullDiskDelay {
			a.fullAt = time.Now()
		}
		if since >= fullDiskDelay && since < 2*fullDiskDelay {
			limit = a.used - a.used/16
		}
	})
	a.reserve(0, limit) //nolint:errcheck // the failed write is reported
}

// claimOldest marks as busy the file that is to make room, if there is any. Those that await their export go last.
func (a *Archive) claimOldest() (*stream, *localFile) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s, f := a.oldestFile(a.isExpendable)
	if f == nil && !a.crowdedAt.IsZero() && time.Since(a.crowdedAt) >= lossNotice {
		s, f = a.oldestFile((*localFile).canDelete)
	}
	if f != nil {
		f.isBusy = true
	}
	return s, f
}

// oldestFile returns the wanted file that is oldest in proportion to its stream's window. a.mu must be held.
func (a *Archive) oldestFile(isWanted func(*localFile) bool) (of *stream, oldest *localFile) {
	now, greatest := time.Now().UnixNano(), 0.0
	for _, s := range a.streams {
		i := slices.IndexFunc(s.files, isWanted)
		if i < 0 {
			continue
		}
		age := float64(now-s.files[i].until()) / float64(max(s.window, 1))
		if oldest == nil || age > greatest {
			of, oldest, greatest = s, s.files[i], age
		}
	}
	return of, oldest
}

func (a *Archive) awaitsExport(f *localFile) bool {
	return a.cfg.AwaitsExport != nil && a.cfg.AwaitsExport(f.stream, f.timeRange())
}

func (a *Archive) isExpendable(f *localFile) bool { return f.canDelete() && !a.awaitsExport(f) }

// checkCrowding raises an alert while the files that await their export take over three quarters of the budget. With
// exports that succeed, they take about half.
func (a *Archive) checkCrowding() {
	room := a.budget.Load() / 4 * 3
	for _, s := range a.allStreams() {
		a.update(func() {
			for _, f := range s.files {
				if a.awaitsExport(f) {
					room -= f.charged
				}
			}
		})
	}
	var isNew bool
	a.update(func() {
		isNew = room < 0 && a.crowdedAt.IsZero()
		if isNew {
			a.crowdedAt = time.Now()
		} else if room >= 0 {
			a.crowdedAt = time.Time{}
		}
	})
	if isNew {
		a.cfg.Log.Warn(crowdedMessage, zap.Error(errCrowded))
	}
}

// claim marks as busy the first idle file of a stream that is wanted, if there is any.
func (a *Archive) claim(s *stream, isWanted func(*localFile) bool) *localFile {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, f := range s.files {
		if !f.isBusy && isWanted(f) {
			f.isBusy = true
			return f
		}
	}
	return nil
}

// remove deletes a file that the caller has claimed.
func (a *Archive) remove(s *stream, f *localFile) error {
	err := os.Remove(f.path())
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.isBusy, f.deleteAt = false, time.Now().Add(retryDelay)
		return err
	}
	s.files = slices.DeleteFunc(s.files, func(o *localFile) bool { return o == f }) // it stays busy for its appender
	a.used -= f.charged
	a.changed(s)
	return nil
}

func (a *Archive) allStreams() []*stream {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Values(a.streams))
}

// expireFiles deletes the files that exceed their window or the budget, until ctx is done.
func (a *Archive) expireFiles(ctx context.Context) {
	for last, round := time.Now(), 0; ctx.Err() == nil; proxy.Sleep(ctx, tidyInterval) {
		now := time.Now()
		a.noteClockStep(clockStep(last))
		last = now
		for _, s := range a.allStreams() {
			if round%checkRounds == 0 {
				a.dropMissing(s)
				a.checkFiles(s, round/checkRounds)
			}
			a.expire(s, now)
		}
		a.fitBudget() // applies only to new media: on a full disk, an ended broadcast must stay for its export
		a.checkCrowding()
		if err := a.reserve(0, a.cfg.Budget); !errors.Is(err, errBudget) {
			a.report("cannot delete a time-shift file", err)
		}
		round++
	}
}

func (a *Archive) noteClockStep(step time.Duration) {
	if step > maxClockStep {
		a.update(func() { a.expiresAt = time.Now().Add(clockStepDelay) })
	}
}

// dropMissing forgets the files of a stream that another program has deleted.
func (a *Archive) dropMissing(s *stream) {
	missing := map[string]*fileRef{}
	a.update(func() {
		for _, f := range s.files {
			missing[f.String()] = f.fileRef
		}
	})
	entries, err := os.ReadDir(a.dirOf(s.path))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return // reads and writes report it
	}
	for _, e := range entries {
		delete(missing, e.Name())
	}
	for _, ref := range missing { // a file that has been sealed meanwhile has another one
		if f := a.claim(s, func(f *localFile) bool { return f.fileRef == ref }); f != nil {
			a.report("cannot delete a time-shift file", a.remove(s, f))
		}
	}
}

// expire deletes the files that have left a stream's window and await no export. It forgets a stream without files.
func (a *Archive) expire(s *stream, now time.Time) {
	window := a.Keeps(s.path)
	var cutoff int64
	a.update(func() {
		if window != s.ruled {
			s.ruled = window
			a.announce(s)
		}
		if window > 0 || now.Sub(s.ruledAt) > orphanTTL {
			s.window, s.ruledAt = window, now
		}
		if now.After(a.expiresAt) {
			cutoff = now.Add(-s.window - grace(s.window)).UnixNano()
		}
	})
	isExpired := func(f *localFile) bool { return f.until() < cutoff && a.isExpendable(f) }
	a.deleting.Lock()
	defer a.deleting.Unlock()
	for f := a.claim(s, isExpired); f != nil; f = a.claim(s, isExpired) {
		a.report("cannot delete a time-shift file", a.remove(s, f))
	}
	var isUnused bool
	a.update(func() {
		isUnused = len(s.files) == 0 && s.appenders == 0 && now.Sub(s.failure.at) > retryDelay
		if isUnused {
			delete(a.streams, s.path)
		}
	})
	if isUnused {
		os.Remove(a.dirOf(s.path)) //nolint:errcheck // it stays if it has foreign files
	}
}

// sealFiles seals the files that no longer grow. That waits for the disk, which appenders should not.
func (a *Archive) sealFiles(ctx context.Context) {
	isDue := func(f *localFile) bool {
		isComplete := !f.isOpen || !a.isOwner
		return f.index != nil && isComplete && time.Now().After(f.sealAt)
	}
	for _, s := range a.allStreams() {
		for ctx.Err() == nil {
			f := a.claim(s, isDue)
			if f == nil {
				break
			}
			a.report("cannot complete a time-shift file", a.seal(s, f))
		}
	}
}

// seal seals a file that the caller has claimed.
func (a *Archive) seal(s *stream, f *localFile) error {
	sealed, err := a.disk.seal(f.file)
	if errors.Is(err, fs.ErrNotExist) {
		return a.remove(s, f)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	f.isBusy = false
	if err != nil {
		f.sealAt = time.Now().Add(retryDelay)
		return err
	}
	a.used += sealed.bytes + fileOverhead - f.charged
	f.file, f.charged = sealed, sealed.bytes+fileOverhead
	a.changed(s)
	return nil
}
