package push

import (
	"github.com/cespare/xxhash/v2"
	lru "github.com/hashicorp/golang-lru/v2"

	"weir/proxy"
)

// maxPlacements is how many streams an edge remembers the origin of.
const maxPlacements = 1 << 14

// Placements remembers at which origin each stream was last published, by any edge. It keeps and gossips only hashes:
// that of the origin's name is the rank of an announcement.
type Placements struct {
	neighbors proxy.Neighbors
	local     *lru.Cache[uint64, uint64] // ranks by the hash of the path
}

// NewPlacements returns empty placements.
func NewPlacements(n proxy.Neighbors) *Placements {
	local, _ := lru.New[uint64, uint64](maxPlacements) // fails only for a size below 1
	return &Placements{n, local}
}

func placementKey(path string) string { return "origin:" + path }

// announce records that the stream at path is at an origin, until withdraw is called. It is remembered after that.
func (p *Placements) announce(path, origin string) (withdraw func()) {
	rank := xxhash.Sum64String(origin)
	p.local.Add(xxhash.Sum64String(path), rank)
	if p.neighbors.Directory == nil {
		return func() {}
	}
	return p.neighbors.Directory.Announce(placementKey(path), rank)
}

// IsHeld reports whether another edge is sending the stream at path to an origin.
func (p *Placements) IsHeld(path string) bool {
	return p.neighbors.Directory != nil && len(p.neighbors.Directory.Holders(placementKey(path))) > 0
}

// Remember records the origin of a stream that another process of this node sends.
func (p *Placements) Remember(path, origin string) {
	if isLast := p.matcher(path); isLast == nil || !isLast(origin) {
		p.announce(path, origin)()
	}
}

// matcher returns a function that recognizes the last origin of path, or nil if there is none.
func (p *Placements) matcher(path string) func(origin string) bool {
	rank, isKnown := p.local.Get(xxhash.Sum64String(path))
	if cluster := p.neighbors.Membership; cluster != nil {
		if announced, ok := cluster.LastRank(placementKey(path)); ok {
			rank, isKnown = announced, true
		}
	}
	if !isKnown {
		return nil
	}
	return func(origin string) bool { return xxhash.Sum64String(origin) == rank }
}
