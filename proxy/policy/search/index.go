package search

import (
	"cmp"
	"hash/maphash"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// maxLocations limits the streams and files that an Index remembers, and maxMissing the names that no origin has
	// served. They have separate tables, so that invented names evict no stream.
	maxLocations = 1 << 15
	maxMissing   = 1 << 12
	// maxNames limits the origins in each list of a Location, and maxShownPath the bytes of a path that is kept for
	// operators. An entry thus takes about 250 bytes with two origins, and at most 1.5 KiB.
	maxNames     = 32
	maxShownPath = 256

	// lackTTL is how long the origins that have a stream are preferred to the others. After that, the next request is
	// balanced as usual, and so finds out whether one of the others has gained the stream, as after its restart.
	lackTTL = time.Minute
	// activeTTL is how long after its last request an origin counts as serving a stream.
	activeTTL = 30 * time.Second
)

// A Kind is the type of what a request asks for.
type Kind uint8

// The kinds of resource.
const (
	File     Kind = iota // located by itself
	Stream               // an RTSP or progressive stream; like File, but listed for operators
	Manifest             // a stream whose directory probably holds its other resources
	Segment              // a file of a stream, which is located together with those that differ only in their number
)

// A Resource is what a request asks for, as far as that determines which origins have it.
type Resource struct {
	Kind  Kind
	Pool  string // identifies the origins, with their protocol
	Host  string // empty unless the origins receive it
	Path  string
	Query string // the parameters that may select a manifest

	// Until it has a location of its own, a resource has that of the manifest that lists it, or else that of the last
	// manifest in its stream's folder. Both may be empty.
	ListedBy, Folder string
}

// directory returns the resource under which the location of the last manifest in r's directory is stored.
func (r Resource) directory() Resource {
	return Resource{Kind: Manifest, Pool: r.Pool, Host: r.Host, Path: cmp.Or(r.Folder, path.Dir(r.Path))}
}

// withAnyQuery returns the resource under which the location of the last manifest with the path of r's own is
// stored. Players often add parameters that are new in each request.
func (r Resource) withAnyQuery() Resource {
	r.Kind, r.Path = Manifest, cmp.Or(r.ListedBy, r.Path)
	r.Query = "#" // no query has this character
	return r
}

// CutNumber cuts p around the last number in its file name: /hls/cam2-17.ts becomes "/hls/cam2-" and ".ts".
func CutNumber(p string) (before, after string) {
	dir, name := path.Split(p)
	name = strings.TrimSuffix(name, path.Ext(name))
	isDigit := func(r rune) bool { return '0' <= r && r <= '9' }
	end := strings.LastIndexFunc(name, isDigit) + 1
	return p[:len(dir)+len(strings.TrimRightFunc(name[:end], isDigit))], p[len(dir)+end:]
}

// Family returns a name that is the same for the segments of a rendition, which differ only in their number.
func Family(path string) string {
	before, after := CutNumber(path)
	return before + "#" + after
}

// A Location is what is known about the origins of a resource. Its lists are never modified, so it may be copied.
type Location struct {
	holders  []string  // origins that have served it
	lacking  []string  // origins that have not had it
	lackedAt time.Time // when one was last found to lack it
	last     string    // the origin that served it last
	servedAt time.Time
	foundAt  time.Time // when a search last found an origin
	failedAt time.Time // when a search last found no origin
	failures int       // searches that have found no origin since one served it
	path     string    // empty unless it is listed for operators
	isOwn    bool      // it is not merely that of another manifest
	isOfPath bool      // that manifest has the same path, rather than only the directory
}

// Presence is what a Location says about one origin. Origins are preferred in this order.
type Presence uint8

// The values of Presence.
const (
	Present Presence = iota
	Unknown
	Absent
)

// IsPartial reports whether some origins were recently found to lack the resource. Otherwise all count as having it.
func (l *Location) IsPartial(now time.Time) bool {
	return len(l.lacking) > 0 && now.Sub(l.lackedAt) < lackTTL
}

// At returns whether the named origin has the resource.
func (l *Location) At(origin string, now time.Time) Presence {
	switch {
	case !l.IsPartial(now), slices.Contains(l.holders, origin):
		return Present
	case slices.Contains(l.lacking, origin):
		return Absent
	}
	return Unknown
}

// isElsewhere reports whether the named origin is known to lack the resource, and another to have it.
func (l *Location) isElsewhere(origin string) bool {
	return len(l.holders) > 0 && l.At(origin, time.Now()) == Absent
}

// HasLeft reports whether the named origin was recently found to lack this very resource.
func (l *Location) HasLeft(origin string, now time.Time) bool {
	return l.isOwn && l.At(origin, now) == Absent
}

// IsServedBy reports whether the named origin is the one that currently serves the resource.
func (l *Location) IsServedBy(origin string, now time.Time) bool {
	return l.last == origin && now.Sub(l.servedAt) < activeTTL
}

func (l *Location) addHolder(origin string) {
	l.holders, l.lacking = with(l.holders, origin), without(l.lacking, origin)
}

func (l *Location) addLacking(origin string, now time.Time) {
	l.holders, l.lacking, l.lackedAt = without(l.holders, origin), with(l.lacking, origin), now
}

// with returns a list that has name, and at most maxNames elements. It does not modify names.
func with(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	return slices.Concat(names[max(0, len(names)+1-maxNames):], []string{name})
}

// without returns a list that lacks name. It does not modify names.
func without(names []string, name string) []string {
	if i := slices.Index(names, name); i >= 0 {
		return slices.Concat(names[:i], names[i+1:])
	}
	return names
}

// An Index maps resources to their origins. It holds only hints: a search restores whatever it lacks or has wrong. It
// is safe for concurrent use, and takes no other lock.
type Index struct {
	seed maphash.Seed

	mu      sync.Mutex
	served  simplelru.LRUCache[uint64, *Location]
	missing simplelru.LRUCache[uint64, *Location]
}

// NewIndex returns an empty Index.
func NewIndex() *Index {
	x := &Index{seed: maphash.MakeSeed()}
	x.served, _ = simplelru.NewLRU[uint64, *Location](maxLocations, nil) // fails only for a size below 1
	x.missing, _ = simplelru.NewLRU[uint64, *Location](maxMissing, nil)
	return x
}

// id hashes a resource for the tables. The seed is random, so clients cannot construct collisions.
func (x *Index) id(r Resource) uint64 {
	r.ListedBy, r.Folder = "", ""
	if r.Kind == Segment {
		r.Path, r.Query = CutNumber(r.Path)
	}
	return maphash.Comparable(x.seed, r)
}

// locate returns the location of r. A manifest or segment that has none yet gets that of the most similar manifest.
func (x *Index) locate(r Resource) Location {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.locateLocked(r)
}

func (x *Index) locateLocked(r Resource) Location {
	id := x.id(r)
	if l, ok := x.served.Get(id); ok {
		return *l
	}
	if l, ok := x.missing.Get(id); ok {
		return *l
	}
	if r.Kind != Manifest && r.Kind != Segment {
		return Location{}
	}
	for _, similar := range []Resource{r.withAnyQuery(), r.directory()} {
		if l, ok := x.served.Get(x.id(similar)); ok {
			return *l
		}
	}
	return Location{}
}

// update applies change to the location of r, and stores the result.
func (x *Index) update(r Resource, change func(l *Location, now time.Time)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	l := x.locateLocked(r)
	if !l.isOwn && r.Kind != Segment { // the directory's manifest may belong to another stream
		l.last, l.servedAt = "", time.Time{}
	}
	l.isOwn, l.isOfPath = true, false
	change(&l, time.Now())
	if l.last == "" {
		store(x.missing, x.id(r), l)
		return
	}
	isListed := r.Kind == Stream || r.Kind == Manifest
	if isListed && l.path == "" {
		l.path = strings.Clone(strings.ToValidUTF8(r.Path[:min(len(r.Path), maxShownPath)], ""))
	}
	x.missing.Remove(x.id(r))
	store(x.served, x.id(r), l)
	if r.Kind == Manifest {
		l.path, l.isOwn, l.failedAt, l.failures = "", false, time.Time{}, 0
		store(x.served, x.id(r.directory()), l)
		l.isOfPath = true
		store(x.served, x.id(r.withAnyQuery()), l)
	}
}

// store sets the value of id in table, without allocating if it has one.
func store(table simplelru.LRUCache[uint64, *Location], id uint64, l Location) {
	if old, ok := table.Get(id); ok {
		*old = l
		return
	}
	added := l
	table.Add(id, &added)
}

// Active returns the paths of the streams that each origin has served in the last half minute, in no order.
func (x *Index) Active() map[string][]string {
	x.mu.Lock()
	defer x.mu.Unlock()
	paths, now := map[string][]string{}, time.Now()
	for _, l := range x.served.Values() {
		if l.path != "" && l.IsServedBy(l.last, now) {
			paths[l.last] = append(paths[l.last], l.path)
		}
	}
	return paths
}
