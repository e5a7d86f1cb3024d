package renumber

import (
	"cmp"
	"maps"
	"net/http"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

const (
	// These limit a Table, at about 200 bytes for an entry.
	maxOffsets, maxTails = 2048, 4096
	// TTL is how long an offset outlasts its last renewal. A use after half of that time renews it.
	TTL = 10 * time.Minute
)

// Offsets holds offsets by a hash of their playlist's name.
type Offsets = map[uint64]Offset

// A Tail is the end of the version of a playlist that was last served, to any client. Its JSON form is shared with
// other releases.
type Tail struct {
	Origin  string
	Last    Numbers       // of its last segment
	Since   time.Time     // when it gained that
	Longest time.Duration // segment
	UsedAt  time.Time
	Segment uint64 // a hash of the name and duration of its last segment; 0 from an older release
}

// A Follower is told of the live playlists that a cache stores, since it does not see those from other edges.
type Follower interface {
	FollowPlaylist(req *http.Request, res *http.Response, text []byte)
}

// A Table is one edge's copy of the offsets. It is safe for concurrent use.
type Table struct {
	Edge    string                   // the name of this edge; set before use
	Changed chan struct{}            // signals that this edge has set or renewed an offset; capacity 1
	Tails   *lru.Cache[uint64, Tail] // of all playlists, by the same hash

	mu         sync.Mutex
	offsets    Offsets
	bySegments map[uint64]uint64 // keys of offsets
}

// NewTable returns an empty table.
func NewTable() *Table {
	tails, _ := lru.New[uint64, Tail](maxTails) // fails only for a size below 1
	return &Table{Tails: tails, Changed: make(chan struct{}, 1), offsets: Offsets{}, bySegments: map[uint64]uint64{}}
}

// Get returns the offset of a playlist, or the zero value.
func (t *Table) Get(id uint64) Offset {
	t.mu.Lock()
	defer t.mu.Unlock()
	if o := t.offsets[id]; time.Now().Before(o.Expires) {
		return o
	}
	return Offset{}
}

// OfSegments is Get for the playlist with the given Offset.Segments.
func (t *Table) OfSegments(segments uint64) Offset {
	t.mu.Lock()
	id := t.bySegments[segments]
	t.mu.Unlock()
	return t.Get(id)
}

// IsEmpty reports whether the table is known to have no offset.
func (t *Table) IsEmpty() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.offsets) == 0
}

// Use stores a new offset, or keeps the result of Get from expiring. It reports false if the table has no room.
func (t *Table) Use(id uint64, o Offset) bool {
	if time.Until(o.Expires) > TTL/2 {
		return true
	}
	o.Edge, o.Expires = t.Edge, time.Now().Add(TTL).Truncate(time.Second)
	if old := t.Get(id); old.Origin != o.Origin && !o.Expires.After(old.Expires) {
		o.Expires = old.Expires.Add(time.Millisecond) // of two with the same numbers, Merge keeps the later
	}
	t.Merge(Offsets{id: o})
	if t.Get(id).Origin == "" {
		return false
	}
	select {
	case t.Changed <- struct{}{}:
	default:
	}
	return true
}

// Merge adds the offsets of another edge or process. Of two for one playlist, that with the higher numbers wins, so
// that all edges agree and no playlist moves backward.
func (t *Table) Merge(offsets Offsets) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropExpired()
	for id, o := range offsets {
		old, exists := t.offsets[id]
		isNewer := cmp.Or(cmp.Compare(o.To.Sequence, old.To.Sequence), cmp.Compare(old.From.Sequence, o.From.Sequence),
			cmp.Compare(o.To.Discontinuity, old.To.Discontinuity), o.Expires.Compare(old.Expires)) > 0
		hasRoom := exists || len(t.offsets) < maxOffsets
		if isNewer && hasRoom && time.Now().Before(o.Expires) {
			t.offsets[id], t.bySegments[o.Segments] = o, id
		}
	}
}

// All returns a copy of the offsets.
func (t *Table) All() Offsets {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropExpired()
	return maps.Clone(t.offsets)
}

// A Snapshot is the content of a Table, for the new process of an upgrade.
type Snapshot struct {
	Offsets Offsets
	Tails   map[uint64]Tail
}

// Snapshot returns a copy of the table's content.
func (t *Table) Snapshot() Snapshot {
	s := Snapshot{t.All(), map[uint64]Tail{}}
	for _, id := range t.Tails.Keys() {
		s.Tails[id], _ = t.Tails.Peek(id)
	}
	return s
}

// Restore adds the content of another process's table.
func (t *Table) Restore(s Snapshot) {
	t.Merge(s.Offsets)
	for id, tail := range s.Tails {
		t.Tails.Add(id, tail)
	}
}

// CountAt returns how many playlists of an origin are renumbered.
func (t *Table) CountAt(origin string) (n int) {
	for _, o := range t.All() {
		if o.Origin == origin {
			n++
		}
	}
	return n
}

func (t *Table) dropExpired() {
	now := time.Now()
	maps.DeleteFunc(t.offsets, func(_ uint64, o Offset) bool { return !now.Before(o.Expires) })
	maps.DeleteFunc(t.bySegments, func(segments, id uint64) bool { return t.offsets[id].Segments != segments })
}
