package asset

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"time"

	"weir/proxy/rtp"
)

// A Plan gives the variants of a ladder the same segments, so that players can switch between them (RFC 8216 §6.2.4).
// Only progressive MP4 files can follow one.
type Plan struct {
	ID     string          // a hash of starts
	starts []time.Duration // the PTS of each segment's first frame
}

const (
	// planTolerance covers the rounding of one time to different timescales.
	planTolerance = 2 * time.Millisecond
	// maxPlanKeyframes bounds the keyframes that an asset remembers.
	maxPlanKeyframes = 1 << 16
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
		lacks := func(a *Asset) bool { return !hasNear(a.keyframes, a.keyframes[0]+at) }
		if at-last < minSegmentDuration || slices.ContainsFunc(all, lacks) {
			continue
		}
		if at-last > maxKeyframeWait {
			return nil
		}
		starts, last = append(starts, first+at), at
	}
	if end-last > maxKeyframeWait {
		return nil
	}
	return &Plan{versionHash(0, fmt.Append(nil, starts)), starts}
}

// hasNear reports whether sorted times have one within planTolerance of at.
func hasNear(times []time.Duration, at time.Duration) bool {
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
func (p *Plan) Changes(a *Asset) bool { return p != nil && a.keyframes != nil && !a.startsAt(p.starts) }

// Open is like the function Open, but follows the plan. The asset gets a version of its own.
func (p *Plan) Open(ctx context.Context, f File) (*Asset, error) {
	a, err := (&Asset{plan: p}).open(ctx, f, 0)
	if err == nil {
		a.Version = versionHash(0, []byte(a.Version+p.ID))
	}
	return a, err
}

// applyPlan delays the tracks of a progressive MP4, and moves the starts of its segments, as the asset's plan requires.
func (a *Asset) applyPlan(p *segmentPlanner) {
	lead := p.tables[0]
	if a.plan != nil {
		delay := max(0, a.plan.starts[0]-p.timeOf(0, lead.from))
		for i := range a.tracks {
			a.tracks[i].dtsOffset += rtp.Ticks(delay, a.tracks[i].ClockRate)
		}
		p.isStart = func(n int) bool { return hasNear(a.plan.starts, p.timeOf(0, n)) }
	} else if !a.tracks[0].isAudio() && lead.keyframes != nil && len(lead.keyframes) <= maxPlanKeyframes {
		a.keyframes = []time.Duration{p.timeOf(0, lead.from)}
		for _, n := range lead.keyframes {
			if int(n) > lead.from && int(n) < lead.to {
				a.keyframes = append(a.keyframes, p.timeOf(0, int(n)))
			}
		}
	}
}
