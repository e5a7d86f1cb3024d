package consistency

import (
	"time"

	"weir/proxy/policy/renumber"
)

// A numbering holds the numbers that some clients have got for their playlists. One is shared by all clients and edges.
// In pass-through, each client also has its own, since the clients of a stream are at different origins.
type numbering struct {
	table *renumber.Table
	salt  uint64 // of the client; 0 in the shared one

	// isExclusive is set if all its clients are at one origin, so that a playlist from another one is a failover.
	isExclusive bool
}

// offset returns the offset with a shared ID, or the zero value.
func (n numbering) offset(id uint64) renumber.Offset { return n.table.Get(id ^ n.salt) }

func (n numbering) offsetOfSegments(id uint64) renumber.Offset {
	return n.table.OfSegments(id ^ n.salt)
}

func (n numbering) use(id uint64, o renumber.Offset) bool { return n.table.Use(id^n.salt, o) }

// tail returns the zero value if the playlist has no viewers.
func (n numbering) tail(id uint64, now time.Time) tail {
	if e, _ := n.table.Tails.Get(id ^ n.salt); now.Sub(e.UsedAt) < tailTTL {
		return tail(e)
	}
	return tail{}
}

func (n numbering) setTail(id uint64, e tail) { n.table.Tails.Add(id^n.salt, renumber.Tail(e)) }
