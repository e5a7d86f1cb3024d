package origin

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"

	"weir/proxy/policy/search"
)

// strategies lists the valid values of -origin.balance.
var strategies = []string{"p2c", "leastconn", "roundrobin", "hash"}

const (
	// Consistent hashing skips an origin whose load exceeds its fair share by the factor loadBound. It never does so
	// below loadFloor sessions, because moving a stream costs a cache fill or a new pull.
	loadBound = 1.25
	loadFloor = 8
	// publisherLoadFloor is lower, because an origin may transcode each stream that it gets.
	publisherLoadFloor = 4
)

// An originCandidate is an origin with the inputs of the balancing strategies. Strategies sort candidates best first;
// the rest are fallbacks for failed dials.
type originCandidate struct {
	*origin
	weight   float64 // positive; reduced during slow start
	load     int     // sessions of this edge, or the count reported by the agent
	reported bool    // load comes from the agent
	score    float64 // set by the strategy; lower is better

	presence  search.Presence // of the requested stream
	isAvoided bool            // it has just refused a viewer
}

// relativeLoad returns the load per unit of weight. Idle origins all score 0, because otherwise the heaviest origin
// would get every request of a sequential client.
func (c *originCandidate) relativeLoad() float64 {
	if c.load == 0 {
		return 0
	}
	return float64(c.load+1) / c.weight
}

func byScore(a, b originCandidate) int { return cmp.Compare(a.score, b.score) }

// bestFirst sorts candidates by score. In a long list, only the first sampleSize are put in order.
func bestFirst(cs []originCandidate) {
	if len(cs) <= sampleSize {
		slices.SortStableFunc(cs, byScore)
		return
	}
	slices.SortStableFunc(cs[:sampleSize], byScore)
	for i := sampleSize; i < len(cs); i++ {
		c := cs[i]
		if c.score >= cs[sampleSize-1].score {
			continue
		}
		cs[i] = cs[sampleSize-1]
		at, _ := slices.BinarySearchFunc(cs[:sampleSize-1], c, byScore)
		copy(cs[at+1:sampleSize], cs[at:sampleSize-1])
		cs[at] = c
	}
}

// shuffle puts candidates in weighted random order, as if drawn by weight without replacement (Efraimidis and Spirakis,
// 2006).
func shuffle(cs []originCandidate) {
	for i := range cs {
		cs[i].score = rand.ExpFloat64() / cs[i].weight
	}
	slices.SortFunc(cs, byScore)
}

// powerOfTwo draws two candidates by weight and prefers the less loaded. Unlike least connections, it does not send all
// traffic to a faulty origin that drops its sessions immediately.
func powerOfTwo(cs []originCandidate) {
	shuffle(cs)
	lessBusyFirst(cs)
}

// lessBusyFirst swaps the first two candidates if the second has the lower relative load.
func lessBusyFirst(cs []originCandidate) {
	if len(cs) > 1 && cs[1].relativeLoad() < cs[0].relativeLoad() {
		cs[0], cs[1] = cs[1], cs[0]
	}
}

// tieBreaker scales the random number that leastBusy adds to each origin's relative load to break ties. The result is
// smaller than any real difference in load.
const tieBreaker = 1e-10

// leastBusy sorts candidates by relative load, and breaks ties randomly by weight.
func leastBusy(cs []originCandidate) {
	for i := range cs {
		cs[i].score = cs[i].relativeLoad() + tieBreaker*rand.ExpFloat64()/cs[i].weight
	}
	bestFirst(cs)
}

// roundRobinState holds each origin's current weight for smooth weighted round robin. On each selection, every origin
// gains its configured weight; the highest is chosen and loses the sum of all weights.
type roundRobinState map[*originState]float64

func (s roundRobinState) sort(cs []originCandidate) {
	sum := 0.0
	for i := range cs {
		s[cs[i].originState] += cs[i].weight
		sum += cs[i].weight
		cs[i].score = -s[cs[i].originState]
	}
	bestFirst(cs)
	if len(cs) > 0 {
		s[cs[0].originState] -= sum
	}
}

// rendezvous sorts candidates by weighted rendezvous hashing of key, so adding or removing an origin does not move the
// keys of the others. Origins above loadBound go last, so that one popular stream cannot overload its origin.
func rendezvous(cs []originCandidate, key string) { rendezvousAbove(cs, key, loadFloor) }

// rendezvousAbove is rendezvous with another loadFloor.
func rendezvousAbove(cs []originCandidate, key string, floor float64) {
	total, weights := 1, 0.0
	for i := range cs {
		cs[i].score = -math.Log(hash(cs[i].name, key)) / cs[i].weight
		total += cs[i].load
		weights += cs[i].weight
	}
	slices.SortFunc(cs, byScore)
	for i := range cs {
		share := float64(total) * cs[i].weight / weights
		cs[i].score = 0
		if float64(cs[i].load) >= max(floor, math.Ceil(loadBound*share)) {
			cs[i].score = 1
		}
	}
	slices.SortStableFunc(cs, byScore)
}

// hash maps name and key to a number in (0, 1) that is the same on every edge. It uses FNV-1a followed by the
// SplitMix64 finalizer, because FNV mixes its last bytes poorly. A client could craft paths that all map to one origin;
// loadBound limits the effect.
func hash(name, key string) float64 {
	h := uint64(14695981039346656037)
	for i := range len(name) {
		h = (h ^ uint64(name[i])) * 1099511628211
	}
	h = (h ^ 0xff) * 1099511628211 // separator that never occurs in UTF-8
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 1099511628211
	}
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return (float64((h^h>>31)>>11) + 0.5) / (1 << 53)
}
