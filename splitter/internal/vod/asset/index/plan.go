package index

import (
	"fmt"
	"slices"
	"sort"
	"time"
)

// A Plan gives the variants of a ladder the same segments, so that players can switch between them (RFC 8216 §6.2.4).
// Only progressive MP4 files can follow one.
type Plan struct {
	ID     string          // a hash of starts
	Starts []time.Duration // the PTS of each segment's first frame
}

const (
	// planTolerance covers the rounding of one time to different timescales.
	planTolerance = 2 * time.Millisecond
	// MaxPlanKeyframes bounds the keyframes that an asset remembers.
	MaxPlanKeyframes = 1 << 16
)

// CommonPlan returns a plan of the keyframes that the assets share. It returns nil if their segments already agree, or
// if they share too few keyframes.
func CommonPlan(all []*Asset) *Plan {
	all = slices.DeleteFunc(slices.Clone(all), func(a *Asset) bool { return a.keyframes == nil })
	if AreAligned(all) {
		return nil
	}
	var first, end time.Duration
	for _, a := range all {
		first, end = max(first, a.keyframes[0]), max(end, a.keyframes[len(a.keyframes)-1]-a.keyframes[0])
	}
	starts, last := []time.Duration{first}, time.Duration(0)
	for _, at := range all[0].keyframes {
		at -= all[0].keyframes[0]
		lacks := func(a *Asset) bool { return !HasNear(a.keyframes, a.keyframes[0]+at) }
		if at-last < MinSegmentDuration || slices.ContainsFunc(all, lacks) {
			continue
		}
		if at-last > MaxKeyframeWait {
			return nil
		}
		starts, last = append(starts, first+at), at
	}
	if end-last > MaxKeyframeWait {
		return nil
	}
	return &Plan{VersionHash(0, fmt.Append(nil, starts)), starts}
}

// HasNear reports whether sorted times have one within planTolerance of at.
func HasNear(times []time.Duration, at time.Duration) bool {
	i := sort.Search(len(times), func(i int) bool { return times[i] >= at-planTolerance })
	return i < len(times) && times[i] <= at+planTolerance
}

// AreAligned reports whether the segments of all assets start at the same times.
func AreAligned(all []*Asset) bool {
	return !slices.ContainsFunc(all, func(a *Asset) bool { return !a.startsAt(all[0].starts()) })
}

// starts returns the PTS of each segment's first frame.
func (a *Asset) starts() (all []time.Duration) {
	for _, s := range a.Segments {
		all = append(all, s.Begins)
	}
	if a.keyframes != nil {
		all[0] = a.keyframes[0] // the audio may start earlier
	}
	return all
}

func (a *Asset) startsAt(times []time.Duration) bool {
	return slices.EqualFunc(a.starts(), times, func(x, y time.Duration) bool { return (x - y).Abs() <= planTolerance })
}

// Changes reports whether the plan, which may be nil, gives an asset other segments than it has.
func (p *Plan) Changes(a *Asset) bool { return p != nil && a.keyframes != nil && !a.startsAt(p.Starts) }
