package asset

import (
	"context"
	"math"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mpegts"
)

// A recording is the media of a transport stream in one file, as recorders write it. Nothing in it says where a picture is.
// Segments are wanted at even steps of time, and begin with the last key frame before. So they are the same for everybody,
// wherever the search for them began.
type recording struct {
	*stream
	tables []byte // packets that say which tracks there are
	grid          // of packets
	size   int64  // of the file

	every time.Duration // a segment
	count int           // of segments
	lag   time.Duration // how much later than decoded the first picture is shown
	begun int64         // what the clock says when the film begins, in ticks of 90 kHz
	jumps []jump        // of the clock; the first one is none
	route route
}

const (
	// behind is how much later than a picture its sound may stand in the file.
	behind = 2 * time.Second
	// ahead is how much earlier than a picture it may stand there.
	ahead = time.Second
	// before is where a key frame is looked for first.
	before = 3 * time.Second
	// slack is by how much sound may seem to come earlier than it does. At a border it has to be on the same side for all.
	slack = time.Millisecond / 2
)

// gather implements media.
func (r *recording) gather(ctx context.Context, f File, n int, tracks []int, c SampleSink) error {
	from, to := time.Duration(n)*r.every, time.Duration(n+1)*r.every
	if n+1 == r.count {
		to = math.MaxInt64 / 2
	}
	all, err := r.around(ctx, f, from, to)
	if err != nil {
		return err
	}
	begins, _ := r.border(&all[0], from)
	ends, _ := r.border(&all[0], to)
	for k, i := range tracks {
		rate, first, last := r.tracks[i].Rate, begins, ends
		if i > 0 { // sound goes with the pictures that are shown then
			first, last = first+r.lag-slack, last+r.lag-slack
		}
		if n == 0 {
			first = 0
		}
		s := during(&all[i], rtp.Ticks(first, rate), rtp.Ticks(last, rate), r.lasts())
		if i == 0 && len(s.samples) == 0 {
			if s, err = r.stand(ctx, f, from); err != nil {
				return err
			}
		}
		r.tracks[i].fill(&s, max(first, from), min(last, r.lasts()), late)
		s.give(c, k+1)
	}
	return nil
}

// stand has the last key frame before a time stand still for a segment: the sender had nothing else then. That is looked for in
// steps, for there may be hours of sound, or packets that say nothing.
func (r *recording) stand(ctx context.Context, f File, at time.Duration) (s strand, err error) {
	rate := r.tracks[0].Rate
	to := min(r.route.place(at)+blur, r.size)
	for step := 0; step < mostSteps && to > 0; step++ {
		from := max(0, to-aStep)
		all, err := r.read(ctx, f, from, min(to+blur, r.size)) // with the end of what begins before
		if err != nil {
			return s, err
		}
		if x := lastKey(&all[0], rtp.Ticks(at, rate)); x != nil {
			return strand{rtp.Ticks(at, rate), []sample{{x.Data, int(rtp.Ticks(r.every, rate)), int(x.Shown - x.Decoded), true}}}, nil
		}
		to = from
	}
	return s, nil
}

const (
	aStep     = 16 << 20 // bytes
	mostSteps = 32
)

// lastKey is the last key frame up to a time, nil if there is none.
func lastKey(s *mpegts.ElementaryStream, at int64) (last *mpegts.Frame) {
	for i, x := range s.Frames {
		if x.Key && x.Decoded <= at {
			last = &s.Frames[i]
		}
	}
	return last
}

// border is when a segment begins that is wanted at a time: with the last key frame before. If there is none for longest, it
// begins then, and ok is false.
func (r *recording) border(s *mpegts.ElementaryStream, at time.Duration) (begins time.Duration, ok bool) {
	if at <= 0 || at >= r.lasts() {
		return at, true
	}
	if x := lastKey(s, rtp.Ticks(at, s.Rate)); x != nil && x.Decoded > rtp.Ticks(at-longest, s.Rate) {
		return rtp.Duration(x.Decoded, s.Rate), true
	}
	return at, false
}

// around reads what is needed for a segment: from the key frame before it up to the sound that belongs to its last picture.
func (r *recording) around(ctx context.Context, f File, from, to time.Duration) ([]mpegts.ElementaryStream, error) {
	early, late := before, behind
	for {
		first, err := r.seek(ctx, f, from-early)
		if err != nil {
			return nil, err
		}
		last := min(r.route.place(min(to, r.lasts())+late), r.size)
		all, err := r.read(ctx, f, first, last)
		if err != nil {
			return nil, err
		}
		begins, keyed := r.border(&all[0], from)
		_, ends := r.border(&all[0], to)
		whole := len(all[0].Frames) > 0 && begins-rtp.Duration(all[0].Frames[0].Decoded, all[0].Rate) >= ahead
		switch {
		case first > 0 && early < longest && !(keyed && ends && whole):
			early = min(2*early, longest)
		case last < r.size && late < longest && !covers(all, to+r.lag):
			late = min(2*late, longest)
		default:
			return all, nil
		}
	}
}

// covers reports whether all tracks go on at a time.
func covers(all []mpegts.ElementaryStream, at time.Duration) bool {
	for _, s := range all {
		if n := len(s.Frames); n == 0 || s.Frames[n-1].Decoded < rtp.Ticks(at, s.Rate) {
			return false
		}
	}
	return true
}

// seek finds a place in the file a little before something is shown there. What it looks for is found by whoever reads there:
// it need not be exact. A guess is rather too early than too late: then the next one is good enough.
func (r *recording) seek(ctx context.Context, f File, to time.Duration) (int64, error) {
	for n := 1; ; n++ {
		a, b := r.route.around(func(m mark) bool { return m.time > to })
		if to-a.time < before || n > maxLooks {
			return a.at, nil
		}
		at := r.route.place(to - before/4)
		if b.time-a.time <= 2*r.every || b.at-a.at <= 4*aLook {
			return max(a.at, at), nil
		}
		at = r.route.place(to - before/4 - min(to-a.time, b.time-to)/16)
		if n%4 == 0 { // the rate changes too much for guesses
			at = (a.at + b.at) / 2
		}
		if err := r.look(ctx, f, min(max(at, a.at+aLook), b.at-aLook)); err != nil {
			return 0, err
		}
	}
}

const (
	aLook    = 256 << 10 // bytes that tell what is shown somewhere
	mostLook = 16 << 20
	maxLooks = 40
)

// look finds out what is shown at a place.
func (r *recording) look(ctx context.Context, f File, at int64) error {
	clock, err := r.clock(ctx, f, at)
	if err != nil {
		return err
	}
	expected := rtp.Ticks(r.route.time(at), 90000)
	_, off := r.life(clock, expected, at)
	r.route.add(at, rtp.Duration(expected+off, 90000))
	return nil
}

// clock is what that says at a place, in ticks of 90 kHz.
func (r *recording) clock(ctx context.Context, f File, at int64) (int64, error) {
	for size := int64(aLook); ; size *= 4 {
		all, err := r.raw(ctx, f, at, at+size)
		if err != nil {
			return 0, err
		}
		if len(all[0].Frames) > 0 {
			return clockOf(&all[0]), nil
		}
		if size > mostLook || at+size >= r.size {
			return 0, broken("there is nothing to play for %d bytes at %d", size, at)
		}
	}
}

// read returns what is between two places in the file, in the time of the film.
func (r *recording) read(ctx context.Context, f File, from, to int64) ([]mpegts.ElementaryStream, error) {
	all, err := r.raw(ctx, f, from, to)
	if err != nil {
		return nil, err
	}
	r.date(all, from, to)
	if s := &all[0]; len(s.Frames) > 0 {
		r.route.add(from, rtp.Duration(s.Frames[0].Decoded, s.Rate))
		r.route.add(to, rtp.Duration(s.Frames[len(s.Frames)-1].Decoded, s.Rate))
	}
	return all, nil
}

// lasts is how long the film is, about.
func (r *recording) lasts() time.Duration { return r.route.end().time }

// clockOf is what the clock says when the first frame is decoded, in ticks of 90 kHz.
func clockOf(s *mpegts.ElementaryStream) int64 { return s.Frames[0].Decoded * 90000 / int64(s.Rate) }

// raw are frames by the clock of the stream. There may be none.
func (r *recording) raw(ctx context.Context, f File, from, to int64) ([]mpegts.ElementaryStream, error) {
	p := piece{from: r.align(from), to: min(to, r.size)}
	if p.to-p.from > maxPiece {
		return nil, broken("a segment of it has %d bytes", p.to-p.from)
	}
	if err := p.read(ctx, f); err != nil {
		return nil, err
	}
	return r.parse(p.data)
}

func (r *recording) parse(b []byte) ([]mpegts.ElementaryStream, error) {
	return r.stream.frames(0, r.tables, r.bare(b))
}

// A jump is a place behind which something is added to the clock, in ticks of 90 kHz. The place is exact to blur.
type jump struct{ at, later int64 }

// blur is how exactly it is known where the clock jumps, in bytes.
const blur = 1 << 20

// date has frames come in the time of the film that were read between two places.
func (r *recording) date(all []mpegts.ElementaryStream, from, to int64) {
	if len(all[0].Frames) == 0 {
		return
	}
	at, expected := clockOf(&all[0]), rtp.Ticks(r.route.time(from), 90000)
	jump, off := r.life(at, expected, from)
	for _, s := range all {
		rate, next := int64(s.Rate), jump+1
		later, before := (expected+off-at)*rate/90000, int64(0)
		for i := range s.Frames {
			f := &s.Frames[i]
			if step := f.Decoded - before; i > 0 && next < len(r.jumps) && r.jumps[next].at < to+blur && jumps(step, rate) {
				later += (r.jumps[next].later - r.jumps[next-1].later) * rate / 90000
				next++
			}
			before = f.Decoded
			f.Decoded, f.Shown = f.Decoded+later, f.Shown+later
		}
	}
}

// life says behind which jump of the clock a place is that is shown about when it is expected, and by how much it is off. Near
// a jump that is not known by the place.
func (r *recording) life(at, expected, from int64) (jump int, off int64) {
	off = math.MaxInt64
	for i, j := range r.jumps {
		if from < j.at-blur || i+1 < len(r.jumps) && from > r.jumps[i+1].at+blur {
			continue
		}
		if x := (at + j.later - r.begun - expected) << 31 >> 31; max(x, -x) < max(off, -off) {
			jump, off = i, x
		}
	}
	return jump, off
}
