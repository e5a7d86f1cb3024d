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
type tsReader struct {
	*tsDemuxer
	psi       []byte // packets that say which tracks there are
	tsFraming        // of packets
	size      int64  // of the file

	segmentDuration time.Duration   // a segment
	count           int             // of segments
	ptsDelay        time.Duration   // how much later than decoded the first picture is shown
	startDTS        int64           // what the clock says when the film begins, in ticks of 90 kHz
	discontinuities []discontinuity // of the clock; the first one is none
	index           seekIndex
}

const (
	// behind is how much later than a picture its sound may stand in the file.
	maxAudioLag = 2 * time.Second
	// ahead is how much earlier than a picture it may stand there.
	maxAudioLead = time.Second
	// before is where a key frame is looked for first.
	keyframeLookback = 3 * time.Second
	// slack is by how much sound may seem to come earlier than it does. At a border it has to be on the same side for all.
	audioRounding = time.Millisecond / 2
)

// gather implements media.
func (r *tsReader) readSegment(ctx context.Context, f File, n int, tracks []int, sink SampleSink) error {
	from, to := time.Duration(n)*r.segmentDuration, time.Duration(n+1)*r.segmentDuration
	if n+1 == r.count {
		to = math.MaxInt64 / 2
	}
	all, err := r.readAround(ctx, f, from, to)
	if err != nil {
		return err
	}
	start, _ := r.boundary(&all[0], from)
	end, _ := r.boundary(&all[0], to)
	for k, i := range tracks {
		rate, first, last := r.tracks[i].Rate, start, end
		if i > 0 { // sound goes with the pictures that are shown then
			first, last = first+r.ptsDelay-audioRounding, last+r.ptsDelay-audioRounding
		}
		if n == 0 {
			first = 0
		}
		s := clipFrames(&all[i], rtp.Ticks(first, rate), rtp.Ticks(last, rate), r.duration())
		if i == 0 && len(s.samples) == 0 {
			if s, err = r.freezeFrame(ctx, f, from); err != nil {
				return err
			}
		}
		r.tracks[i].padWithSilence(&s, max(first, from), min(last, r.duration()), audioTolerance)
		s.writeTo(sink, k+1)
	}
	return nil
}

// stand has the last key frame before a time stand still for a segment: the sender had nothing else then. That is looked for in
// steps, for there may be hours of sound, or packets that say nothing.
func (r *tsReader) freezeFrame(ctx context.Context, f File, at time.Duration) (s sampleRun, err error) {
	rate := r.tracks[0].Rate
	to := min(r.index.offsetAt(at)+discontinuityPrecision, r.size)
	for step := 0; step < maxFreezeSteps && to > 0; step++ {
		from := max(0, to-freezeStepSize)
		all, err := r.read(ctx, f, from, min(to+discontinuityPrecision, r.size)) // with the end of what begins before
		if err != nil {
			return s, err
		}
		if x := lastKeyframe(&all[0], rtp.Ticks(at, rate)); x != nil {
			return sampleRun{rtp.Ticks(at, rate), []sample{{x.Data, int(rtp.Ticks(r.segmentDuration, rate)), int(x.Shown - x.Decoded), true}}}, nil
		}
		to = from
	}
	return s, nil
}

const (
	freezeStepSize = 16 << 20 // bytes
	maxFreezeSteps = 32
)

// lastKey is the last key frame up to a time, nil if there is none.
func lastKeyframe(s *mpegts.ElementaryStream, at int64) (last *mpegts.Frame) {
	for i, x := range s.Frames {
		if x.Key && x.Decoded <= at {
			last = &s.Frames[i]
		}
	}
	return last
}

// border is when a segment begins that is wanted at a time: with the last key frame before. If there is none for longest, it
// begins then, and ok is false.
func (r *tsReader) boundary(s *mpegts.ElementaryStream, at time.Duration) (start time.Duration, ok bool) {
	if at <= 0 || at >= r.duration() {
		return at, true
	}
	if x := lastKeyframe(s, rtp.Ticks(at, s.Rate)); x != nil && x.Decoded > rtp.Ticks(at-maxKeyframeWait, s.Rate) {
		return rtp.Duration(x.Decoded, s.Rate), true
	}
	return at, false
}

// around reads what is needed for a segment: from the key frame before it up to the sound that belongs to its last picture.
func (r *tsReader) readAround(ctx context.Context, f File, from, to time.Duration) ([]mpegts.ElementaryStream, error) {
	early, late := keyframeLookback, maxAudioLag
	for {
		first, err := r.seek(ctx, f, from-early)
		if err != nil {
			return nil, err
		}
		last := min(r.index.offsetAt(min(to, r.duration())+late), r.size)
		all, err := r.read(ctx, f, first, last)
		if err != nil {
			return nil, err
		}
		start, isKeyed := r.boundary(&all[0], from)
		_, end := r.boundary(&all[0], to)
		whole := len(all[0].Frames) > 0 && start-rtp.Duration(all[0].Frames[0].Decoded, all[0].Rate) >= maxAudioLead
		switch {
		case first > 0 && early < maxKeyframeWait && !(isKeyed && end && whole):
			early = min(2*early, maxKeyframeWait)
		case last < r.size && late < maxKeyframeWait && !covers(all, to+r.ptsDelay):
			late = min(2*late, maxKeyframeWait)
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
func (r *tsReader) seek(ctx context.Context, f File, to time.Duration) (int64, error) {
	for n := 1; ; n++ {
		a, b := r.index.bracket(func(m seekPoint) bool { return m.time > to })
		if to-a.time < keyframeLookback || n > maxProbes {
			return a.offset, nil
		}
		at := r.index.offsetAt(to - keyframeLookback/4)
		if b.time-a.time <= 2*r.segmentDuration || b.offset-a.offset <= 4*probeSize {
			return max(a.offset, at), nil
		}
		at = r.index.offsetAt(to - keyframeLookback/4 - min(to-a.time, b.time-to)/16)
		if n%4 == 0 { // the rate changes too much for guesses
			at = (a.offset + b.offset) / 2
		}
		if err := r.probe(ctx, f, min(max(at, a.offset+probeSize), b.offset-probeSize)); err != nil {
			return 0, err
		}
	}
}

const (
	probeSize    = 256 << 10 // bytes that tell what is shown somewhere
	maxProbeSize = 16 << 20
	maxProbes    = 40
)

// look finds out what is shown at a place.
func (r *tsReader) probe(ctx context.Context, f File, at int64) error {
	clock, err := r.dtsAt(ctx, f, at)
	if err != nil {
		return err
	}
	expected := rtp.Ticks(r.index.timeAt(at), 90000)
	_, off := r.epochAt(clock, expected, at)
	r.index.add(at, rtp.Duration(expected+off, 90000))
	return nil
}

// clock is what that says at a place, in ticks of 90 kHz.
func (r *tsReader) dtsAt(ctx context.Context, f File, at int64) (int64, error) {
	for size := int64(probeSize); ; size *= 4 {
		all, err := r.readRaw(ctx, f, at, at+size)
		if err != nil {
			return 0, err
		}
		if len(all[0].Frames) > 0 {
			return firstDTS90k(&all[0]), nil
		}
		if size > maxProbeSize || at+size >= r.size {
			return 0, malformed("there is nothing to play for %d bytes at %d", size, at)
		}
	}
}

// read returns what is between two places in the file, in the time of the film.
func (r *tsReader) read(ctx context.Context, f File, from, to int64) ([]mpegts.ElementaryStream, error) {
	all, err := r.readRaw(ctx, f, from, to)
	if err != nil {
		return nil, err
	}
	r.retime(all, from, to)
	if s := &all[0]; len(s.Frames) > 0 {
		r.index.add(from, rtp.Duration(s.Frames[0].Decoded, s.Rate))
		r.index.add(to, rtp.Duration(s.Frames[len(s.Frames)-1].Decoded, s.Rate))
	}
	return all, nil
}

// lasts is how long the film is, about.
func (r *tsReader) duration() time.Duration { return r.index.end().time }

// clockOf is what the clock says when the first frame is decoded, in ticks of 90 kHz.
func firstDTS90k(s *mpegts.ElementaryStream) int64 {
	return s.Frames[0].Decoded * 90000 / int64(s.Rate)
}

// raw are frames by the clock of the stream. There may be none.
func (r *tsReader) readRaw(ctx context.Context, f File, from, to int64) ([]mpegts.ElementaryStream, error) {
	p := fileRange{from: r.align(from), to: min(to, r.size)}
	if p.to-p.from > maxSegmentSize {
		return nil, malformed("a segment of it has %d bytes", p.to-p.from)
	}
	if err := p.read(ctx, f); err != nil {
		return nil, err
	}
	return r.parse(p.data)
}

func (r *tsReader) parse(b []byte) ([]mpegts.ElementaryStream, error) {
	return r.tsDemuxer.frames(0, r.psi, r.strip(b))
}

// A jump is a place behind which something is added to the clock, in ticks of 90 kHz. The place is exact to blur.
type discontinuity struct{ offset, correction int64 }

// blur is how exactly it is known where the clock jumps, in bytes.
const discontinuityPrecision = 1 << 20

// date has frames come in the time of the film that were read between two places.
func (r *tsReader) retime(all []mpegts.ElementaryStream, from, to int64) {
	if len(all[0].Frames) == 0 {
		return
	}
	at, expected := firstDTS90k(&all[0]), rtp.Ticks(r.index.timeAt(from), 90000)
	jump, off := r.epochAt(at, expected, from)
	for _, s := range all {
		rate, next := int64(s.Rate), jump+1
		shift, before := (expected+off-at)*rate/90000, int64(0)
		for i := range s.Frames {
			f := &s.Frames[i]
			if step := f.Decoded - before; i > 0 && next < len(r.discontinuities) && r.discontinuities[next].offset < to+discontinuityPrecision && isJump(step, rate) {
				shift += (r.discontinuities[next].correction - r.discontinuities[next-1].correction) * rate / 90000
				next++
			}
			before = f.Decoded
			f.Decoded, f.Shown = f.Decoded+shift, f.Shown+shift
		}
	}
}

// life says behind which jump of the clock a place is that is shown about when it is expected, and by how much it is off. Near
// a jump that is not known by the place.
func (r *tsReader) epochAt(at, expected, from int64) (jump int, off int64) {
	off = math.MaxInt64
	for i, j := range r.discontinuities {
		if from < j.offset-discontinuityPrecision || i+1 < len(r.discontinuities) && from > r.discontinuities[i+1].offset+discontinuityPrecision {
			continue
		}
		if x := (at + j.correction - r.startDTS - expected) << 31 >> 31; max(x, -x) < max(off, -off) {
			jump, off = i, x
		}
	}
	return jump, off
}
