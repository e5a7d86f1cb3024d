// Package audience models the viewers of an HLS VOD library, to compare cache policies. It is a model, not a recorded
// trace.
package audience

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"sort"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// A Model describes a library and its audience.
type Model struct {
	Seed     uint64
	Titles   int
	Segment  int // mean bytes of a segment of the top rendition; each of the two others has half of the one above
	Sessions int
	Viewers  float64 // at the same time, on average
	Skew     float64 // the exponent of the titles' Zipf distribution
	Churn    int     // sessions until the next unknown title becomes a hit; 0 for never
}

// An Object is a segment or a media playlist.
type Object struct{ Title, Rendition, Segment int }

// Playlist is the Segment of a media playlist.
const Playlist = -1

// A Request is one viewer's request for an object.
type Request struct {
	Object
	Viewer int
	at     float64 // in segment durations
}

// A Trace has the requests of a model's sessions, in the order of their times.
type Trace struct {
	Model
	Lengths          []int     // segments per title
	WarmUp, Measured []Request // the first third, and the rest
}

// Trace plays the model. One session in a hundred downloads an arbitrary title.
func (m Model) Trace() *Trace {
	const meanWatched = 40 // segments; only sets the arrival rate
	t, r := &Trace{Model: m}, rand.New(rand.NewPCG(m.Seed, 0))
	weights, sum := make([]float64, m.Titles), 0.0
	for i := range weights {
		t.Lengths = append(t.Lengths, 30+r.IntN(120))
		sum += math.Pow(float64(i+1), -m.Skew)
		weights[i] = sum
	}
	ranked, now := r.Perm(m.Titles), 0.0
	var all []Request
	for viewer := range m.Sessions {
		now += r.ExpFloat64() * meanWatched / m.Viewers
		if m.Churn > 0 && viewer%m.Churn == 0 {
			ranked = slices.Insert(ranked[:m.Titles-1], r.IntN(10), ranked[m.Titles-1])
		}
		if r.Float64() < 0.01 {
			all = t.download(all, Request{Object{r.IntN(m.Titles), 0, Playlist}, viewer, now})
			continue
		}
		title := ranked[sort.SearchFloat64s(weights, r.Float64()*sum)]
		all = t.watch(all, r, Request{Object{title, pickRendition(r), Playlist}, viewer, now})
	}
	slices.SortStableFunc(all, func(a, b Request) int { return cmp.Compare(a.at, b.at) })
	t.WarmUp, t.Measured = all[:len(all)/3], all[len(all)/3:]
	return t
}

func pickRendition(r *rand.Rand) int { return sort.SearchFloat64s([]float64{0.55, 0.85}, r.Float64()) }

// watch plays a title. Many viewers leave in the first segments; some resume in the middle, seek or change rendition.
func (t *Trace) watch(all []Request, r *rand.Rand, q Request) []Request {
	all = append(all, q)
	length := t.Lengths[q.Title]
	q.Segment = 0
	if r.Float64() < 0.15 {
		q.Segment = r.IntN(length)
	}
	for played := 0; q.Segment < length; played++ {
		all = append(all, q)
		q.Segment++
		q.at++
		leave := 0.008
		if played < 6 {
			leave = 0.06
		}
		switch x := r.Float64(); {
		case x < leave:
			return all
		case x < leave+0.01:
			q.Segment = r.IntN(length)
		case x < leave+0.02:
			q.Rendition = pickRendition(r)
			all = append(all, Request{Object{q.Title, q.Rendition, Playlist}, q.Viewer, q.at})
		}
	}
	return all
}

// download requests a whole title at ten times its speed.
func (t *Trace) download(all []Request, q Request) []Request {
	for ; q.Segment < t.Lengths[q.Title]; q.Segment++ {
		all = append(all, q)
		q.at += 0.1
	}
	return all
}

// Size returns the bytes of a segment, which vary by a fifth around the rendition's mean. Playlists count as 0.
func (m Model) Size(o Object) int64 {
	if o.Segment == Playlist {
		return 0
	}
	spread := 0.8 + 0.4*float64((o.Title*7919+o.Segment*104729)%101)/100
	return int64(float64(m.Segment>>o.Rendition) * spread)
}

// Missed passes every request to isMiss, and returns the bytes of the measured ones for which it returns true.
func (t *Trace) Missed(isMiss func(Request) bool) (bytes int64) {
	for _, q := range t.WarmUp {
		isMiss(q)
	}
	for _, q := range t.Measured {
		if isMiss(q) {
			bytes += t.Size(q.Object)
		}
	}
	return bytes
}

// MissedByLRU is Missed for an LRU cache that has no overhead and does not prefetch.
func (t *Trace) MissedByLRU(capacity int64) int64 {
	var used int64
	lru, _ := simplelru.NewLRU(math.MaxInt, func(_ Object, size int64) { used -= size }) // the size is positive
	return t.Missed(func(q Request) bool {
		if _, isHit := lru.Get(q.Object); isHit {
			return false
		}
		lru.Add(q.Object, t.Size(q.Object))
		used += t.Size(q.Object)
		for used > capacity {
			lru.RemoveOldest()
		}
		return true
	})
}
