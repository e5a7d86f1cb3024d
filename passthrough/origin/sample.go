package origin

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// few is how many origins of a larger pool a choice looks at: looking at a thousand costs
	// more than the request. Too few would often find nobody well, and then look at all.
	sampleSize      = 12
	minUsableSample = sampleSize / 3 // of them must be usable
	// maxNearest bounds for how many keys it is remembered who is nearest, about 150 bytes each.
	maxRendezvousKeys = 1024
)

// A roll is a pool's origins as they are found without looking at all. The zero roll is of a small
// pool, and finds none.
type sampleIndex struct {
	cumWeights []float64 // the weights of the origins up to this one, together
	names      map[string]*origin
	nearest    *simplelru.LRU[string, []*origin] // by key
}

func newSampleIndex(all []*origin) (r sampleIndex) {
	if len(all) <= sampleSize {
		return r
	}
	r.names = make(map[string]*origin, len(all))
	sum := 0.0
	for _, o := range all {
		sum += float64(o.weight)
		r.cumWeights = append(r.cumWeights, sum)
		r.names[o.name] = o
	}
	r.nearest, _ = simplelru.NewLRU[string, []*origin](maxRendezvousKeys, nil) // fails only for a size of 0
	return r
}

// find returns what a pool has for a query. Of a large pool it looks at those only whom a look at
// all would most likely put first. b.mu is held.
func (b *Balancer) collect(p *pool, q originQuery, now time.Time) *candidateSet {
	if some := b.sample(p, q, now); some != nil {
		if set := p.classify(some, q, now, b.opts.SlowStart); len(set.usable) >= minUsableSample {
			set.sampled = true
			return set
		}
	}
	return p.classify(p.origins, q, now, b.opts.SlowStart)
}

// some returns few origins of a pool, nil if all are to be looked at.
func (b *Balancer) sample(p *pool, q originQuery, now time.Time) (some []*origin) {
	switch {
	case p.index.cumWeights == nil || q.origin != "" || len(q.avoid) > minUsableSample:
		return nil
	case q.stickyKey != "":
		some = p.sampleByKey(q.stickyKey)
	case b.opts.Balance == "hash":
		some = p.sampleByKey(q.path)
	case b.opts.Balance == "p2c":
		some = p.sampleByWeight(now, b.opts.SlowStart)
	default:
		return nil
	}
	if o := p.index.names[q.prefer]; o != nil && !slices.Contains(some, o) {
		some = append(slices.Clone(some), o)
	}
	return some
}

// draw returns origins in the order of shuffle: each is drawn by weight from those that are left.
func (p *pool) sampleByWeight(now time.Time, slowStart time.Duration) []*origin {
	drawn := make([]*origin, 0, sampleSize+1)
	sum := p.index.cumWeights[len(p.index.cumWeights)-1]
	for range 4 * sampleSize { // where a few have most of the weight, all are looked at soon
		o := p.origins[sort.SearchFloat64s(p.index.cumWeights, rand.Float64()*sum)]
		if !slices.Contains(drawn, o) && rand.Float64() < o.health.WeightFactor(now, slowStart) {
			drawn = append(drawn, o)
		}
		if len(drawn) == sampleSize {
			break
		}
	}
	return drawn
}

// near returns the first ones for a key by rendezvous. Who starts slowly is farther away than here,
// and nobody is nearer.
func (p *pool) sampleByKey(key string) []*origin {
	if known, ok := p.index.nearest.Get(key); ok {
		return known
	}
	type scored struct {
		*origin
		score float64
	}
	byScore := func(a, b scored) int { return cmp.Compare(a.score, b.score) }
	first := make([]scored, 0, sampleSize+1)
	for _, o := range p.origins {
		s := scored{o, -math.Log(hash(o.name, key)) / float64(o.weight)}
		if len(first) == sampleSize && s.score >= first[sampleSize-1].score {
			continue
		}
		i, _ := slices.BinarySearchFunc(first, s, byScore)
		first = slices.Insert(first, i, s)
		first = first[:min(len(first), sampleSize)]
	}
	near := make([]*origin, len(first))
	for i, s := range first {
		near[i] = s.origin
	}
	p.index.nearest.Add(key, near)
	return near
}
