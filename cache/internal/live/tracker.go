// Package live knows what the manifests in use say about the files of their streams: which manifest lists a file, how
// long the file stays valid, and which byte ranges of a growing file exist. It knows no cached objects.
package live

import (
	"cmp"
	"fmt"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"weir/cache/internal/media"
	"weir/cache/keys"
	"weir/proxy/policy/search"
	"weir/proxy/sys/hashlru"
	"weir/proxy/traffic/manifest"
)

// MaxStreams is the most playlists that are tracked at once.
const MaxStreams = 4096

// A Tracker holds the manifests in use. It is safe for concurrent use, and takes no other lock.
type Tracker struct {
	Index   *manifest.Index
	Streams *media.StreamTracker // the versions of the cached manifests

	files   *hashlru.Map[string, *rangedFile] // by key ID
	ranges  *hashlru.Map[fileRange, struct{}] // the listed ranges of files
	started *hashlru.Map[string, time.Time]   // by host and directory; see RecordStart

	hasClocks atomic.Bool
	clocks    *hashlru.Map[clockKey, time.Time] // see RecordClock
	noClocks  *hashlru.Map[string, time.Time]   // see RecordNoClock
}

// NewTracker returns a Tracker for manifests of about limit bytes.
func NewTracker(index *manifest.Index, limit int64) *Tracker {
	return &Tracker{
		Index:    index,
		Streams:  media.NewStreamTracker(MaxStreams, limit),
		files:    hashlru.New[string, *rangedFile](MaxStreams),
		ranges:   hashlru.New[fileRange, struct{}](maxListedRanges),
		started:  hashlru.New[string, time.Time](MaxStreams),
		clocks:   hashlru.New[clockKey, time.Time](MaxStreams),
		noClocks: hashlru.New[string, time.Time](MaxStreams),
	}
}

// Ping returns once the locks are free.
func (l *Tracker) Ping() {
	l.Streams.Lookup("")
	l.files.Len()
	l.ranges.Len()
	l.started.Len()
}

// ManifestOf returns the tracked manifest that has the given name, or that lists it.
func (l *Tracker) ManifestOf(name string) *media.PlaylistSummary {
	if of := l.Streams.Lookup(name); of != nil {
		return of
	}
	f := l.Index.Lookup(keys.ParseTarget(keys.CanonicalPath(name)).Path)
	if !f.IsDASH {
		return nil
	}
	dir, _ := path.Split(media.TrimQuery(name)) // finds an MPD whose key has a query
	return cmp.Or(l.Streams.Lookup(keys.HostPrefix(name)+keys.EscapePath(f.Manifest)), l.Streams.Lookup(dir))
}

// EndsInNumber reports whether name ends in a digit, ignoring its extension.
func EndsInNumber(name string) bool { return trimNumber(name) != manifest.TrimExt(name) }

// IsNextSegment reports whether name follows the last segment that a live playlist lists, and so does not exist yet.
func (l *Tracker) IsNextSegment(name string) bool {
	file := media.TrimQuery(name)
	before, after := search.CutNumber(file)
	digits := file[len(before) : len(file)-len(after)]
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || l.Streams.Lookup(name) != nil {
		return false
	}
	of := l.Streams.Lookup(fmt.Sprintf("%s%0*d%s", before, len(digits), n-1, after))
	return of != nil && of.Live()
}

// FrozenPlaylists returns the names of the live playlists in use that have stopped advancing.
func (l *Tracker) FrozenPlaylists(now time.Time) (names []string) {
	for _, name := range l.Streams.Paths() {
		if l.Streams.IsFrozen(name, now) {
			names = append(names, name)
		}
	}
	return names
}

// startTTL is how long after the start of a broadcast upstream caches may still hold a fresh copy of the one before.
const startTTL = time.Hour

// RecordStart remembers when a broadcast began in the directories of its segments. If those are not the directory of
// the manifest, their owner may never see it, and so cannot know that its copies are from the broadcast before.
func (l *Tracker) RecordStart(segments []keys.RequestTarget, host string, at time.Time) {
	for _, t := range segments {
		dir := host + path.Dir(keys.PathOf(t.Path))
		if known, _ := l.started.Get(dir); at.After(known) && !at.After(time.Now()) {
			l.started.Add(dir, at)
		}
	}
}

// StartDirective returns the Cache-Control value that rules out copies of a segment from before its broadcast began,
// or "" if there is no need for one.
func (l *Tracker) StartDirective(host, name string) string {
	at, ok := l.started.Get(host + path.Dir(name))
	switch age := time.Since(at); {
	case !ok || age >= startTTL || media.ClassOfPath(name) != media.Segment:
		return ""
	case age < time.Second: // max-age=0 does not apply to an immutable response
		return "no-cache"
	default:
		return "max-age=" + strconv.Itoa(int(age/time.Second))
	}
}

// TargetOf splits a URI of media.PlaylistSummary.Tracks.
func TargetOf(uri string) keys.RequestTarget {
	name, query, _ := strings.Cut(uri, "?")
	return keys.RequestTarget{Path: name, Query: query}
}
