package renumber

import (
	"cmp"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

const (
	// These limit a Table, at about 300 bytes for an entry.
	maxOffsets, maxTails = 4096, 4096
	// maxOfClients limits each of the two in Table.OfClients.
	maxOfClients = 1 << 16
	// TTL is how long an offset outlasts its last renewal. A use after half of that time renews it.
	TTL = 10 * time.Minute
)

// Offsets holds offsets by a hash of their playlist's name.
type Offsets = map[uint64]Offset

// A Tail is the end of the version of a playlist that was last served, to any client. Its JSON form is shared with
// other releases.
type Tail struct {
	Origin    string
	Last      Numbers       // of its last segment
	Since     time.Time     // when it gained that
	IsUndated bool          `json:",omitempty"` // Since is only when it was first seen
	Longest   time.Duration // segment
	UsedAt    time.Time
	End       time.Time `json:",omitzero"`  // of its last segment by EXT-X-PROGRAM-DATE-TIME
	Tag       string    `json:",omitempty"` // in the URI of its last segment
	Segment   uint64    // a hash of the name and duration of its last segment; 0 from an older release
}

// A Table is one edge's copy of the offsets. It is safe for concurrent use.
type Table struct {
	Edge    string                   // the name of this edge; set before use
	Changed chan struct{}            // signals that this edge has set or renewed an offset; capacity 1
	Tails   *lru.Cache[uint64, Tail] // of all playlists, by the same hash

	// OfClients has the numbers of single clients in pass-through. Only the next process gets them.
	OfClients *Table

	limit   int
	version atomic.Uint64

	mu         sync.Mutex
	offsets    Offsets
	bySegments map[uint64]uint64 // keys of offsets
	sweptAt    time.Time
}

// NewTable returns an empty table.
func NewTable() *Table {
	t := newTable(maxOffsets, maxTails)
	t.OfClients = newTable(maxOfClients, maxOfClients)
	return t
}

func newTable(offsets, tails int) *Table {
	t := &Table{Changed: make(chan struct{}, 1), limit: offsets, offsets: Offsets{}, bySegments: map[uint64]uint64{}}
	t.Tails, _ = lru.New[uint64, Tail](tails) // fails only for a size below 1
	return t
}

// Version returns a number that grows with each change of an offset.
func (t *Table) Version() uint64 { return t.version.Load() }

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
	old := t.Get(id)
	if isNew := o.Expires.IsZero(); isNew && !o.MovedAt.IsZero() && !o.MovedAt.After(old.MovedAt) {
		o.MovedAt = old.MovedAt.Add(time.Millisecond) // the clocks of the edges differ
	}
	o.Edge, o.Expires = t.Edge, time.Now().Add(TTL).Truncate(time.Second)
	if (old.Origin != o.Origin || old.Tag != o.Tag) && !o.Expires.After(old.Expires) {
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

// Merge adds the offsets of another edge or process.
func (t *Table) Merge(offsets Offsets) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if now.Sub(t.sweptAt) >= time.Second { // a failover adds thousands at once
		t.dropExpired()
	}
	for id, o := range offsets {
		old, exists := t.offsets[id]
		limit := t.limit
		if o.IsStream && o.Tag == "" { // those with numbers matter more
			limit /= 2
		}
		hasRoom := exists || len(t.offsets) < limit
		if hasRoom && now.Before(o.Expires) && (!now.Before(old.Expires) || o.replaces(old)) {
			t.offsets[id], t.bySegments[o.Segments] = o, id
			t.version.Add(1)
		}
	}
}

// replaces decides alike at all edges. The later move wins. Of an older release's, that with the higher numbers does.
func (o Offset) replaces(old Offset) bool {
	if o.IsStream {
		return cmp.Or(o.Expires.Compare(old.Expires), cmp.Compare(o.Origin, old.Origin)) > 0
	}
	if !o.MovedAt.IsZero() && !old.MovedAt.IsZero() {
		return cmp.Or(o.MovedAt.Compare(old.MovedAt), o.Expires.Compare(old.Expires), cmp.Compare(o.Tag, old.Tag)) > 0
	}
	return cmp.Or(cmp.Compare(o.To.Sequence, old.To.Sequence), cmp.Compare(old.From.Sequence, o.From.Sequence),
		cmp.Compare(o.To.Discontinuity, old.To.Discontinuity), o.Expires.Compare(old.Expires)) > 0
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

	OfClients Offsets `json:",omitempty"`
}

// Snapshot returns a copy of the table's content.
func (t *Table) Snapshot() Snapshot {
	s := Snapshot{t.All(), map[uint64]Tail{}, t.OfClients.All()}
	for _, id := range t.Tails.Keys() {
		s.Tails[id], _ = t.Tails.Peek(id)
	}
	return s
}

// Restore adds the content of another process's table.
func (t *Table) Restore(s Snapshot) {
	t.Merge(s.Offsets)
	t.OfClients.Merge(s.OfClients)
	for id, tail := range s.Tails {
		t.Tails.Add(id, tail)
	}
}

// CountAt returns how many playlists of an origin are renumbered.
func (t *Table) CountAt(origin string) (n int) {
	for _, o := range t.All() {
		if o.Origin == origin && !o.IsStream {
			n++
		}
	}
	return n
}

func (t *Table) dropExpired() {
	now := time.Now()
	t.sweptAt = now
	maps.DeleteFunc(t.offsets, func(_ uint64, o Offset) bool { return !now.Before(o.Expires) })
	maps.DeleteFunc(t.bySegments, func(segments, id uint64) bool { return t.offsets[id].Segments != segments })
}
