package push

import (
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"weir/proxy"
	"weir/proxy/sys/hashlru"
	"weir/splitter/internal/live"
)

// maxPlacements is how many streams an edge remembers the origin of, and how many encoders the refusals of.
const maxPlacements = 1 << 14

// Placements remembers at which origin each stream was last published, by any edge. It gossips only hashes: that of the
// origin's name is the rank of an announcement.
type Placements struct {
	neighbors proxy.Neighbors
	last      *hashlru.Map[uint64, uint64]           // ranks by the hash of the path
	refusals  *hashlru.Map[live.StreamKey, []string] // the origins that have refused an encoder since one accepted it

	mu   sync.Mutex
	held map[string]int // by path: the connections that this node has for it
}

// NewPlacements returns empty placements.
func NewPlacements(n proxy.Neighbors) *Placements {
	last := hashlru.New[uint64, uint64](maxPlacements)
	return &Placements{
		neighbors: n, last: last, refusals: hashlru.New[live.StreamKey, []string](maxPlacements),
		held: map[string]int{},
	}
}

// PlacementOf returns the name of a stream in Placements: its path, after the host name if the origin gets that.
func PlacementOf(k live.StreamKey) string { return k.Connect().Host + k.Path }

func placementKey(path string) string { return "origin:" + path }

// Announce records that this node sends the stream at path to an origin, until withdraw is called. The origin is
// remembered after that.
func (p *Placements) Announce(path, origin string) (withdraw func()) {
	rank, withdrawFromEdges := xxhash.Sum64String(origin), func() {}
	p.last.Add(xxhash.Sum64String(path), rank)
	p.countHeld(path, 1)
	if p.neighbors.Directory != nil {
		withdrawFromEdges = p.neighbors.Directory.Announce(placementKey(path), rank)
	}
	return func() {
		withdrawFromEdges()
		p.countHeld(path, -1)
	}
}

func (p *Placements) countHeld(path string, change int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held[path] += change
	if p.held[path] == 0 {
		delete(p.held, path)
	}
}

// IsAtOtherEdge reports whether another edge is sending the stream at path to an origin.
func (p *Placements) IsAtOtherEdge(path string) bool {
	return p.neighbors.Directory != nil && len(p.neighbors.Directory.Holders(placementKey(path))) > 0
}

// Current returns a function that recognizes the origin to which any edge is sending k, or nil if none is.
func (p *Placements) Current(k live.StreamKey) func(origin string) bool {
	path := PlacementOf(k)
	p.mu.Lock()
	isHeld := p.held[path] > 0
	p.mu.Unlock()
	if !isHeld && !p.IsAtOtherEdge(path) {
		return nil
	}
	return p.matcher(path)
}

// matcher returns a function that recognizes the last origin of path, or nil if there is none.
func (p *Placements) matcher(path string) func(origin string) bool {
	rank, isKnown := p.last.Get(xxhash.Sum64String(path))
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

// noteRefusal makes the encoder's next attempt avoid an origin, whose key service may be broken. Once the encoder is
// back at one of those origins, it has tried all, and starts over.
func (p *Placements) noteRefusal(encoder live.StreamKey, origin string) {
	origins, _ := p.refusals.Get(encoder)
	if slices.Contains(origins, origin) {
		origins = nil
	}
	p.refusals.Add(encoder, append(slices.Clip(origins), origin))
}

// refusing returns the origins that an encoder should avoid. There are none while its name is in use: SRS refuses that
// like a wrong key, and another origin would accept a second encoder.
func (p *Placements) refusing(encoder live.StreamKey) []string {
	if p.Current(encoder) != nil {
		return nil
	}
	origins, _ := p.refusals.Get(encoder)
	return slices.Clone(origins)
}
