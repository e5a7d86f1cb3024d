package asset

import (
	"context"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mpegts"
)

// The clock of a recording may jump: where two of them were joined, or the sender began anew. That is looked for where a part of the file
// seems to last much longer than others.

const (
	parts     = 4       // of a file that are compared
	leastPart = 4 << 20 // bytes
	maxJumps  = 32
	// uneven is by how much what a part lasts may be off, in ticks of 90 kHz, besides its share: rates change.
	uneven = 60 * 90000
)

// A reading is what the clock says at a place, in ticks of 90 kHz.
type reading struct{ at, clock int64 }

// survey finds out where the clock has jumped, and returns when the film ends. last is when it would if it had not, and usual how many
// bytes come in a tick at first.
func (r *recording) survey(ctx context.Context, f File, last time.Duration, usual float64) (time.Duration, error) {
	all := []reading{{0, r.begun}}
	for i := int64(1); i < parts && r.size/parts >= leastPart; i++ {
		clock, err := r.clock(ctx, f, r.size/parts*i)
		if err != nil {
			return 0, err
		}
		all = append(all, reading{r.size / parts * i, clock})
	}
	all = append(all, reading{r.size, r.begun + rtp.Ticks(last, 90000)})
	usual = middle(all, usual)
	r.route.marks = []mark{{0, 0}}
	for i, x := range all[1:] {
		if err := r.compare(ctx, f, all[i], x, usual); err != nil {
			return 0, err
		}
		later := r.jumps[len(r.jumps)-1].later
		r.route.add(x.at, rtp.Duration(after(r.begun, x.clock+later), 90000))
	}
	if len(r.route.marks) < 2 {
		return 0, broken("the timestamps do not advance")
	}
	return r.route.end().time, nil
}

// after is by how much a clock has gone on, which goes round.
func after(from, to int64) int64 { return (to - from) & (1<<33 - 1) }

// middle is the rate of which as many parts have more as have less.
func middle(all []reading, first float64) float64 {
	rates := []float64{first}
	for i, x := range all[1:] {
		rates = append(rates, rate(all[i], x))
	}
	slices.Sort(rates)
	return rates[len(rates)/2]
}

// compare looks for jumps between two places, if what is between lasts much longer or shorter than its size says.
func (r *recording) compare(ctx context.Context, f File, a, b reading, usual float64) error {
	size, lasts := b.at-a.at, float64(after(a.clock, b.clock))
	expected := float64(size) / usual
	switch {
	case lasts < expected*5/4+uneven && lasts > expected/2-uneven:
		return nil
	case size <= blur:
		return r.jump(ctx, f, a.at, b.at)
	}
	clock, err := r.clock(ctx, f, (a.at+b.at)/2)
	if err != nil {
		return err
	}
	middle := reading{(a.at + b.at) / 2, clock}
	if lasts > expected { // the half without a jump tells the rate here
		usual = max(rate(a, middle), rate(middle, b))
	}
	if err := r.compare(ctx, f, a, middle, usual); err != nil {
		return err
	}
	return r.compare(ctx, f, middle, b, usual)
}

// rate is how many bytes come in a tick between two places.
func rate(a, b reading) float64 { return float64(b.at-a.at) / float64(max(after(a.clock, b.clock), 1)) }

// jump learns by how much the clock jumps between two places.
func (r *recording) jump(ctx context.Context, f File, from, to int64) error {
	if len(r.jumps) == maxJumps {
		return broken("its clock jumps more than %d times", maxJumps)
	}
	all, err := r.raw(ctx, f, from, to+blur)
	if err != nil {
		return err
	}
	if later := leap(&all[0]); later != 0 {
		r.jumps = append(r.jumps, jump{(from + to) / 2, r.jumps[len(r.jumps)-1].later + later})
	}
	return nil
}

// leap is what makes a picture follow the one before that has another clock, in ticks of 90 kHz; 0: there is none.
func leap(s *mpegts.ElementaryStream) int64 {
	rate := int64(s.Rate)
	usual := rate / 25
	for i := 1; i < len(s.Frames); i++ {
		step := s.Frames[i].Decoded - s.Frames[i-1].Decoded
		if jumps(step, rate) {
			return (usual - step) * 90000 / rate
		}
		usual = max(step, 1)
	}
	return 0
}

// jumps reports whether there is another clock behind a step, in ticks.
func jumps(step, rate int64) bool { return step < -rate || step > hole*rate }
