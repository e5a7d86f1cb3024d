package asset

import (
	"context"
	"math"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mpegts"
)

// tsReader is the segmentReader of an MPEG-TS file, which has no index. It divides the file's duration into equal
// intervals, and starts each segment at the last keyframe before its interval. A segment's content therefore does not
// depend on the file offset at which the search for it began.
type tsReader struct {
	*tsDemuxer
	psi []byte // the packets with the PAT and the PMT
	tsFraming
	size int64 // of the file, without trailing zeros

	segmentDuration time.Duration   // nominal
	count           int             // of segments
	ptsDelay        time.Duration   // PTS minus DTS of the first frame
	startDTS        int64           // source DTS of the first frame, at 90 kHz
	discontinuities []discontinuity // starts with a zero entry for offset 0
	index           seekIndex
}

const (
	// maxAudioLag is how much later than its video the audio may be muxed.
	maxAudioLag = 2 * time.Second
	// maxAudioLead is how much earlier than its video the audio may be muxed.
	maxAudioLead = time.Second
	// keyframeLookback is how long before a segment's nominal start time the search for its keyframe begins.
	keyframeLookback = 3 * time.Second
	// audioRounding is the rounding error of audio timestamps. Segment boundaries are shifted by this much, so that
	// rounding never moves an audio frame from one segment to the next.
	audioRounding = time.Millisecond / 2
)

// readSegment implements segmentReader.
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
		if i > 0 { // audio boundaries follow the video PTS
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

// freezeFrame returns the last keyframe before a time, lasting one segment, to fill a gap in the video. It searches
// backward in steps, because the gap may hold hours of audio or null packets.
func (r *tsReader) freezeFrame(ctx context.Context, f File, at time.Duration) (s sampleRun, err error) {
	rate := r.tracks[0].Rate
	to := min(r.index.offsetAt(at)+discontinuityPrecision, r.size)
	for step := 0; step < maxFreezeSteps && to > 0; step++ {
		from := max(0, to-freezeStepSize)
		// includes the end of a frame that starts earlier
		all, err := r.read(ctx, f, from, min(to+discontinuityPrecision, r.size))
		if err != nil {
			return s, err
		}
		if x := lastKeyframe(&all[0], rtp.Ticks(at, rate)); x != nil {
			frozen := sample{x.Data, int(rtp.Ticks(r.segmentDuration, rate)), int(x.Shown - x.Decoded), true}
			return sampleRun{rtp.Ticks(at, rate), []sample{frozen}}, nil
		}
		to = from
	}
	return s, nil
}

const (
	freezeStepSize = 16 << 20 // bytes
	maxFreezeSteps = 32
)

// lastKeyframe returns the last keyframe with a DTS at or before at, or nil.
func lastKeyframe(s *mpegts.ElementaryStream, at int64) (last *mpegts.Frame) {
	for i, x := range s.Frames {
		if x.Key && x.Decoded <= at {
			last = &s.Frames[i]
		}
	}
	return last
}

// boundary returns the DTS of the last keyframe before a nominal segment start. If there is none within
// maxKeyframeWait, it returns the nominal time and false.
func (r *tsReader) boundary(s *mpegts.ElementaryStream, at time.Duration) (start time.Duration, ok bool) {
	if at <= 0 || at >= r.duration() {
		return at, true
	}
	if x := lastKeyframe(s, rtp.Ticks(at, s.Rate)); x != nil && x.Decoded > rtp.Ticks(at-maxKeyframeWait, s.Rate) {
		return rtp.Duration(x.Decoded, s.Rate), true
	}
	return at, false
}

// readAround reads a segment's frames, from the keyframe before it to the audio that belongs to its last frame. It
// widens the range until both are covered.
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

// covers reports whether every stream has frames up to the given time.
func covers(all []mpegts.ElementaryStream, at time.Duration) bool {
	for _, s := range all {
		if n := len(s.Frames); n == 0 || s.Frames[n-1].Decoded < rtp.Ticks(at, s.Rate) {
			return false
		}
	}
	return true
}

// seek returns a file offset shortly before a given time, by interpolation search. The caller reads forward from there,
// so the offset need not be exact. Each guess is biased early, because an offset slightly too early is still usable.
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
		if n%4 == 0 { // bisect, in case the bitrate varies too much to interpolate
			at = (a.offset + b.offset) / 2
		}
		if err := r.probe(ctx, f, min(max(at, a.offset+probeSize), b.offset-probeSize)); err != nil {
			return 0, err
		}
	}
}

const (
	probeSize    = 256 << 10 // bytes read to find the timestamp at an offset
	maxProbeSize = 16 << 20
	maxProbes    = 40
)

// probe reads the timestamp at a file offset, and adds that offset and time to the seek index.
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

// dtsAt returns the source DTS of the first frame after a file offset, at 90 kHz.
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
			return 0, malformed("no frames in the %d bytes at offset %d", size, at)
		}
	}
}

// read returns the frames between two file offsets, on the asset's timeline.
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

// duration returns the approximate length of the asset.
func (r *tsReader) duration() time.Duration { return r.index.end().time }

// firstDTS90k returns the DTS of a stream's first frame, at 90 kHz.
func firstDTS90k(s *mpegts.ElementaryStream) int64 {
	return s.Frames[0].Decoded * 90000 / int64(s.Rate)
}

// readRaw returns the frames between two file offsets, with their source timestamps. There may be none.
func (r *tsReader) readRaw(ctx context.Context, f File, from, to int64) ([]mpegts.ElementaryStream, error) {
	p := fileRange{from: r.align(from), to: min(to, r.size)}
	if p.to-p.from > maxSegmentSize {
		return nil, malformed("a segment is too large: %d bytes", p.to-p.from)
	}
	if err := p.read(ctx, f); err != nil {
		return nil, err
	}
	return r.parse(p.data)
}

func (r *tsReader) parse(b []byte) ([]mpegts.ElementaryStream, error) {
	return r.tsDemuxer.frames(0, r.psi, r.strip(b))
}

// A discontinuity is a timestamp jump at a file offset. correction, in 90 kHz ticks, is added to the source timestamps
// after it.
type discontinuity struct{ offset, correction int64 }

// discontinuityPrecision is the accuracy of a discontinuity's offset, in bytes.
const discontinuityPrecision = 1 << 20

// retime converts frames that were read between two file offsets to the asset's timeline.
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
			if step := f.Decoded - before; i > 0 && next < len(r.discontinuities) &&
				r.discontinuities[next].offset < to+discontinuityPrecision && isJump(step, rate) {
				shift += (r.discontinuities[next].correction - r.discontinuities[next-1].correction) * rate / 90000
				next++
			}
			before = f.Decoded
			f.Decoded, f.Shown = f.Decoded+shift, f.Shown+shift
		}
	}
}

// epochAt returns the index of the last discontinuity before a frame, and the frame's corrected DTS minus expected. at
// is the frame's source DTS, and from is the file offset of the read. Offsets of discontinuities are approximate, so
// near one epochAt picks the side whose corrected DTS is closer to expected.
func (r *tsReader) epochAt(at, expected, from int64) (jump int, off int64) {
	off = math.MaxInt64
	for i, j := range r.discontinuities {
		if from < j.offset-discontinuityPrecision ||
			i+1 < len(r.discontinuities) && from > r.discontinuities[i+1].offset+discontinuityPrecision {
			continue
		}
		if x := (at + j.correction - r.startDTS - expected) << 31 >> 31; max(x, -x) < max(off, -off) {
			jump, off = i, x
		}
	}
	return jump, off
}
