package cache

import (
	"weir/cache/internal/popularity"
	"weir/cache/media"
	"weir/proxy"
)

// warmUserAgent identifies the requests of weir warm, whose objects are stored however unpopular they are.
const warmUserAgent = "weir warm"

// Traits provides the store with what the fill knew about the object's audience.
func (m *objectMetadata) Traits() popularity.Traits { return m.Audience }

// traitsOf returns the traits of the object that the fill is about to store.
func (t *fillResponse) traitsOf(m *objectMetadata) popularity.Traits {
	traits := popularity.Traits{IsLive: m.Class.IsLive()}
	if m.Class == media.Segment {
		traits = t.c.live.TraitsOf(m.key(), m.Path)
	}
	if traits.IsLive || t.c.env.Neighbors.Edges == nil { // without Edges, each edge fills from the origin
		return traits
	}
	if key := proxy.SharedKey(t.c.withOwner(t.ctx, t.request)); key != "" {
		_, isOwner := t.c.env.Peers.Owner(key)
		traits.IsCopy = !isOwner
	}
	return traits
}

var _ popularity.TraitsProvider = (*objectMetadata)(nil)
