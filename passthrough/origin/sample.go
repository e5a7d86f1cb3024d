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
	// sampleSize is the number of origins that one selection examines in a large pool. Scanning a thousand would cost
	// more than the request. A smaller sample would often lack healthy origins and force a full scan.
	sampleSize      = 12
	minUsableSample = sampleSize / 3 // with fewer usable origins, the whole pool is scanned
	// maxRendezvousKeys limits the cache of rendezvous hashing results, at about 150 bytes per key.
	maxRendezvousKeys = 1024
)

// A randomOriginSampler selects origins from a large pool without scanning it. Small pools use the zero value, which
// disables sampling.
type randomOriginSampler struct {
	cumWeights []float64 // cumulative weights, parallel to pool.origins
	names      map[string]*origin
	nearest    simplelru.LRUCache[string, []*origin] // top origins by rendezvous key
}

func newRandomOriginSampler(all []*origin) (r randomOriginSampler) {
	if len(all) <= sampleSize {
		return r
	}
	r.names = make(map[string]*origin, len(all))
	sum := 0.0
	for _, o := range all {
		sum += float64(o.Weight)
		r.cumWeights = append(r.cumWeights, sum)
		r.names[o.name] = o
	}
	r.nearest, _ = simplelru.NewLRU[string, []*origin](maxRendezvousKeys, nil) // fails only if the size is not positive
	return r
}

// collect returns the origins in p that could serve q, grouped by state. In a large pool it examines only a sample: the
// origins that the balancing strategy is most likely to choose. t.mu must be held.
func (t *originTable) collect(p *pool, q selectionCriteria, now time.Time) *candidateSet {
	if sampled := t.sample(p, q, now); sampled != nil {
		if set := p.classify(sampled, q, now, t.opts.SlowStart); len(set.usable) >= minUsableSample {
			set.sampled = true
			return set
		}
	}
	return p.classify(p.origins, q, now, t.opts.SlowStart)
}

// sample returns a few origins of p, or nil if the whole pool must be scanned.
func (t *originTable) sample(p *pool, q selectionCriteria, now time.Time) (sampled []*origin) {
	switch {
	case p.sampler.cumWeights == nil || q.origin != "" || len(q.avoid) > minUsableSample || q.location.IsPartial(now):
		return nil
	case q.stickyKey != "":
		sampled = p.sampleByKey(q.stickyKey)
	case t.opts.Balance == "hash":
		sampled = p.sampleByKey(q.path)
	case t.opts.Balance == "p2c":
		sampled = p.sampleByWeight(now, t.opts.SlowStart)
	default:
		return nil
	}
	if o := p.sampler.names[q.prefer]; o != nil && !slices.Contains(sampled, o) {
		sampled = append(slices.Clone(sampled), o)
	}
	return sampled
}

// sampleByWeight draws origins by weight without replacement, in the same distribution as shuffle.
func (p *pool) sampleByWeight(now time.Time, slowStart time.Duration) []*origin {
	drawn := make([]*origin, 0, sampleSize+1)
	sum := p.sampler.cumWeights[len(p.sampler.cumWeights)-1]
	for range 4 * sampleSize { // give up early if a few origins hold most of the weight
		o := p.origins[sort.SearchFloat64s(p.sampler.cumWeights, rand.Float64()*sum)]
		if !slices.Contains(drawn, o) && rand.Float64() < o.health.WeightFactor(now, slowStart) {
			drawn = append(drawn, o)
		}
		if len(drawn) == sampleSize {
			break
		}
	}
	return drawn
}

// sampleByKey returns the top origins for key by rendezvous hashing. It ignores slow start, which can only lower an
// origin's rank.
func (p *pool) sampleByKey(key string) []*origin {
	if known, ok := p.sampler.nearest.Get(key); ok {
		return known
	}
	type scored struct {
		*origin
		score float64
	}
	byScore := func(a, b scored) int { return cmp.Compare(a.score, b.score) }
	first := make([]scored, 0, sampleSize+1)
	for _, o := range p.origins {
		s := scored{o, -math.Log(hash(o.name, key)) / float64(o.Weight)}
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
	p.sampler.nearest.Add(key, near)
	return near
}
