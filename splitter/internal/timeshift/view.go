package timeshift

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"weir/proxy"
)

const (
	announcementPrefix = "timeshift "
	// refreshInterval is the age at which a request has a listing fetched again. It waits for the result only if the
	// listing is older than maxListingAge, and only until the fetch has taken listingDelay.
	refreshInterval = 400 * time.Millisecond
	maxListingAge   = 800 * time.Millisecond
	listingDelay    = time.Second
	// The files of an edge that does not respond stay in the window until it has left the cluster. They stay for
	// minSilence, because it also leaves briefly in an upgrade, and no longer than maxSilence.
	minSilence = 5 * time.Second
	maxSilence = time.Minute
	// viewTTL is how long a view is kept without a request.
	viewTTL = time.Minute
)

var (
	// ErrNothingRecorded is the refusal of a stream without a window.
	ErrNothingRecorded = &proxy.Refusal{Reason: proxy.NotFound, Detail: "nothing of this stream is recorded"}
	errGone            = &proxy.Refusal{Reason: proxy.NotFound, Detail: "this part of the recording is gone"}
)

// A view merges the files of a stream that this process has with those of others. Archive.mu guards it.
type view struct {
	listings map[string]*listing // by edge; "" is the directory while another process owns it
	usedAt   time.Time

	window  *Window // nil after a change of the listings
	version int64   // of the local stream in window
	history []Range // see Window.History
}

// A listing is the copy of the files that another process has of a stream.
type listing struct {
	files     []file
	version   int64
	askedAt   time.Time
	validAt   time.Time     // when a fetch last succeeded
	fetched   chan struct{} // closed at the end of the fetch in progress; nil without one
	waitingAt time.Time     // when the first fetch since then began; zero without one
}

// silence returns how long the process has owed a response.
func (l *listing) silence() time.Duration {
	if l.waitingAt.IsZero() {
		return 0
	}
	return time.Since(l.waitingAt)
}

// Window returns what the cluster has of a stream. It returns the same pointer until that changes. The error is a
// NotFound refusal if there is nothing, or ErrEdgeSilent if that is unknown.
func (a *Archive) Window(ctx context.Context, path string) (*Window, error) {
	if a == nil {
		return nil, ErrNothingRecorded
	}
	w, err := a.knownWindow(ctx, path)
	return a.unlessSilent(path, w, err)
}

// StoredWindow is like Window, but also succeeds if all media is older than the window, or the stream has no rule.
func (a *Archive) StoredWindow(ctx context.Context, path string) (*Window, error) {
	w, err := a.mergeListings(ctx, path, a.Keeps(path))
	return a.unlessSilent(path, w, err)
}

// LocalWindow is like StoredWindow with only the files of this edge, so it waits for no other.
func (a *Archive) LocalWindow(path string) (*Window, error) {
	var files []file
	a.update(func() {
		if s := a.streams[path]; s != nil {
			files = s.snapshot()
		}
	})
	if len(files) == 0 {
		return nil, ErrNothingRecorded
	}
	return newWindow(a, path, a.Keeps(path), files), nil
}

// unlessSilent returns w and err, or ErrEdgeSilent while an edge that has never responded is worth waiting for.
func (a *Archive) unlessSilent(path string, w *Window, err error) (*Window, error) {
	timeout := minSilence // the rest of the window is better than nothing
	if err != nil {
		timeout = maxSilence
	}
	if a.hasListing(path, func(l *listing) bool { return l.validAt.IsZero() && l.isLate() && l.silence() < timeout }) {
		return nil, ErrEdgeSilent
	}
	return w, err
}

// knownWindow is Window without regard to edges that have never responded.
func (a *Archive) knownWindow(ctx context.Context, path string) (*Window, error) {
	length := a.Keeps(path)
	if length == 0 {
		return nil, ErrNothingRecorded
	}
	w, err := a.mergeListings(ctx, path, length)
	if err == nil && time.Since(w.end()) >= length {
		return nil, ErrNothingRecorded
	}
	return w, err
}

// mergeListings returns the window of a stream that has files of any age.
func (a *Archive) mergeListings(ctx context.Context, path string, length time.Duration) (*Window, error) {
	v, pending := a.refresh(path, a.holdersOf(ctx, path))
	for _, l := range pending {
		select {
		case <-l.fetched:
		case <-time.After(l.timeout() - l.silence()):
		case <-ctx.Done():
			return nil, proxy.Refused(ctx.Err())
		}
	}
	w := a.merge(v, path, length)
	if len(w.ranges) == 0 {
		return nil, ErrNothingRecorded
	}
	return w, nil
}

// Watch updates in the background what this edge knows of a stream's files at other edges. An edge that may take the
// recording over calls it regularly, since it cannot ask an edge that has failed where its recording ends. The archive
// must have a Directory.
func (a *Archive) Watch(path string) { a.refresh(path, a.announcers(path)) }

// holdersOf returns the other edges that have files of a stream.
func (a *Archive) holdersOf(ctx context.Context, path string) []string {
	if a.cfg.Directory == nil {
		return nil
	}
	if a.holds(func() bool { return a.views[path] == nil }) {
		ctx, cancel := context.WithTimeout(ctx, minSilence) // after an upgrade, the process has yet to join
		defer cancel()
		a.cfg.Directory.AwaitAnnouncements(ctx)
	}
	return a.announcers(path)
}

// announcers is like holdersOf, but does not wait. The archive must have a Directory.
func (a *Archive) announcers(path string) (edges []string) {
	for _, h := range a.announcements(path) {
		edges = append(edges, h.Edge)
	}
	return edges
}

// refresh returns the view of a stream, and copies of the listings to wait for. It starts the fetches that are due.
func (a *Archive) refresh(path string, edges []string) (v *view, pending []listing) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.cfg.Dir != "" && !a.isOwner {
		edges = append(edges, "")
	}
	if v = a.views[path]; v == nil {
		v = &view{listings: map[string]*listing{}}
		a.views[path] = v
	}
	v.usedAt = time.Now()
	v.follow(edges)
	for edge, l := range v.listings {
		if l.isDue() && !a.isStopped {
			l.askedAt, l.fetched = time.Now(), make(chan struct{})
			l.waitingAt = cmp.Or(l.waitingAt, l.askedAt)
			version := l.version
			a.fetches.Go(func() { a.fetchListing(v, l, &fileRef{edge: edge, stream: path}, version) })
		}
		isStale := !l.isLate() && time.Since(l.validAt) > maxListingAge
		if isStale && l.fetched != nil {
			pending = append(pending, *l)
		}
	}
	return v, pending
}

// follow gives the view a listing for each of edges. It keeps that of another edge while it has files and responds,
// because an announcement lapses briefly in an upgrade.
func (v *view) follow(edges []string) {
	for edge, l := range v.listings {
		isUseful := edge != "" && len(l.files) > 0 && l.silence() < minSilence
		if !isUseful && !slices.Contains(edges, edge) {
			delete(v.listings, edge)
			v.window = nil
		}
	}
	for _, edge := range edges {
		if v.listings[edge] == nil {
			v.listings[edge] = &listing{}
		}
	}
}

func (l *listing) isDue() bool {
	return l.fetched == nil && time.Since(l.askedAt) >= refreshInterval
}

func (l *listing) isLate() bool { return l.silence() >= l.timeout() }

// timeout returns how long requests wait for the listing. The first fetch gets longer, since it may have to connect,
// and requests fail without it.
func (l *listing) timeout() time.Duration {
	if l.validAt.IsZero() {
		return peerTimeout
	}
	return listingDelay
}

// fetchListing updates the listing of the edge and the stream in at, if that no longer has the given version.
func (a *Archive) fetchListing(v *view, l *listing, at *fileRef, version int64) {
	files, latest, err := a.list(at, version)
	a.mu.Lock()
	defer a.mu.Unlock()
	close(l.fetched)
	l.fetched = nil
	if !errors.Is(err, ErrEdgeSilent) {
		l.validAt, l.waitingAt = time.Now(), time.Time{}
	} else if l.silence() < maxSilence {
		return
	}
	if latest != l.version {
		l.files, l.version, v.window = files, latest, nil
	}
}

// list returns the files of another process, unless their version is still the known one.
func (a *Archive) list(at *fileRef, known int64) (files []file, version int64, err error) {
	defer proxy.Recover(a.cfg.Log, proxy.ScopeCluster, func(e error) { err = e })
	if at.edge != "" {
		return a.fetchFiles(at, known)
	}
	files, version = a.listDirectory(at.stream)
	return files, version, nil
}

// listDirectory returns the files of a stream while another process owns them, and a hash that changes with them.
func (a *Archive) listDirectory(stream string) (files []file, version int64) {
	files = scanDirectory(a.dirOf(stream), stream, 0).files
	for _, f := range files {
		version = 31*version + f.until()
	}
	return files, version
}

// merge returns the window of a view, and makes a new one if anything has changed.
func (a *Archive) merge(v *view, path string, length time.Duration) *Window {
	a.mu.Lock()
	defer a.mu.Unlock()
	local := a.streams[path]
	if local == nil || v.listings[""] != nil {
		local = &stream{}
	}
	if v.window != nil && v.window.Length == length && v.version == local.version {
		return v.window
	}
	files := local.snapshot()
	for _, l := range v.listings {
		files = append(files, l.files...)
	}
	v.window, v.version = newWindow(a, path, length, files), local.version
	v.history = v.window.extendHistory(v.history)
	if len(files) == 0 && len(v.listings) == 0 { // clients can invent any number of paths
		delete(a.views, path)
	}
	return v.window
}

// hasListing reports whether a listing of a stream matches.
func (a *Archive) hasListing(path string, matches func(*listing) bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if v := a.views[path]; v != nil {
		for _, l := range v.listings {
			if matches(l) {
				return true
			}
		}
	}
	return false
}

func (a *Archive) forgetViews() {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.views, func(_ string, v *view) bool { return time.Since(v.usedAt) > viewTTL })
}
