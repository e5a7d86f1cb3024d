package asset

import (
	"context"
	"math"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/mpegts"
)

// tsSegmentReader is the segmentReader of an MPEG-TS file, which has no index. It divides the file's duration into
// equal intervals, and starts each segment at the last keyframe before its interval. A segment's content therefore does
// not depend on the file offset at which the search for it began.
type tsSegmentReader struct {
	*tsDemuxer
	psi  []byte // the packets with the PAT and the PMT
	size int64  // of the file, without trailing zeros

	segmentDuration time.Duration   // nominal
	count           int             // of segments
	ptsDelay        time.Duration   // PTS minus DTS of the first frame
	startDTS        int64           // source DTS of the first frame, at 90 kHz
	discontinuities []discontinuity // starts with an entry for the first keyframe
	index           *seekIndex      // shared with the readers of alternates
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
func (r *tsSegmentReader) readSegment(ctx context.Context, f File, n int, tracks []int, sink SampleSink) error {
	from, to := time.Duration(n)*r.segmentDuration, time.Duration(n+1)*r.segmentDuration
	if n+1 == r.count {
		to = math.MaxInt64 / 2
	}
	all, err := r.readAround(ctx, f, from, to)
	if err != nil {
		return err
	}
	if n == 0 {
		dropLeadIn(&all[0])
	}
	start, _ := r.boundary(&all[0], from)
	end, _ := r.boundary(&all[0], to)
	for k, i := range tracks {
		rate, first, last := r.tracks[i].ClockRate, start, end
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
		if !r.tracks[i].startsLate {
			first = max(first, from)
		}
		r.tracks[i].padWithSilence(&s, first, min(last, r.duration()), audioTolerance)
		s.writeTo(sink, k+1)
	}
	return nil
}

// dropLeadIn removes the frames at the start of a file that cannot be decoded: those before the first keyframe, and the
// leading frames of an open GOP.
func dropLeadIn(s *mpegts.Stream) {
	key := slices.IndexFunc(s.Frames, func(x media.Frame) bool { return x.IsKey && x.DTS >= 0 })
	if key < 0 || s.Kind == media.Audio {
		return
	}
	s.Frames = s.Frames[key:]
	for len(s.Frames) > 1 && s.Frames[1].PTS < s.Frames[0].PTS && refersBack(s.Codec, &s.Frames[0], &s.Frames[1]) {
		s.Frames = slices.Delete(s.Frames, 1, 2)
	}
}

// refersBack reports whether a leading frame may refer to frames before its keyframe: it is an H.265 RASL picture, or
// follows an H.264 keyframe that is no IDR picture.
func refersBack(c media.Codec, key, leading *media.Frame) bool {
	if c == media.H264 {
		return !slices.ContainsFunc(slices.Collect(codec.NALUnits(key.Data)), rtp.H264.IsKey)
	}
	return slices.ContainsFunc(slices.Collect(codec.NALUnits(leading.Data)), func(nal []byte) bool {
		return codec.NALType(rtp.H265, nal[0])&^1 == 8
	})
}

// freezeFrame returns the last keyframe before a time, lasting one segment, to fill a gap in the video. It searches
// backward in steps, because the gap may hold hours of audio or null packets.
func (r *tsSegmentReader) freezeFrame(ctx context.Context, f File, at time.Duration) (s sampleRun, err error) {
	rate := r.tracks[0].ClockRate
	to := min(r.index.offsetAt(at)+scanSize, r.size)
	for step := 0; step < maxFreezeSteps && to > 0; step++ {
		from := max(0, to-freezeStepSize)
		// includes the end of a frame that starts earlier
		all, err := r.read(ctx, f, from, min(to+scanSize, r.size))
		if err != nil {
			return s, err
		}
		if x := lastKeyframe(&all[0], at); x != nil {
			frozen := sample{x.Data, int(rtp.Ticks(r.segmentDuration, rate)), int(ptsOffset(&all[0], x)), true}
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
func lastKeyframe(s *mpegts.Stream, at time.Duration) (last *media.Frame) {
	for i, x := range s.Frames {
		if x.IsKey && s.Ticks(x.DTS) <= rtp.Ticks(at, s.ClockRate) {
			last = &s.Frames[i]
		}
	}
	return last
}

// boundary returns the DTS of the last keyframe before a nominal segment start. If there is none within
// maxKeyframeWait, it returns the nominal time and false.
func (r *tsSegmentReader) boundary(s *mpegts.Stream, at time.Duration) (start time.Duration, ok bool) {
	if at <= 0 || at >= r.duration() {
		return at, true
	}
	if x := lastKeyframe(s, at); x != nil && s.Ticks(x.DTS) > rtp.Ticks(at-maxKeyframeWait, s.ClockRate) {
		return roundDown(s, x.DTS), true
	}
	return at, false
}

// readAround reads a segment's frames, from the keyframe before it to the audio that belongs to its last frame. It
// widens the range until both are covered.
func (r *tsSegmentReader) readAround(ctx context.Context, f File, from, to time.Duration) ([]mpegts.Stream, error) {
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
		whole := len(all[0].Frames) > 0 && start-roundDown(&all[0], all[0].Frames[0].DTS) >= maxAudioLead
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

// covers reports whether every video and audio stream has frames up to the given time.
func covers(all []mpegts.Stream, at time.Duration) bool {
	for _, s := range all {
		if s.Codec.IsSparse() {
			continue
		}
		if n := len(s.Frames); n == 0 || s.Ticks(s.Frames[n-1].DTS) < rtp.Ticks(at, s.ClockRate) {
			return false
		}
	}
	return true
}

// seek returns a file offset shortly before a given time, by interpolation search. The caller reads forward from there,
// so the offset need not be exact. Each guess is biased early, because an offset slightly too early is still usable.
func (r *tsSegmentReader) seek(ctx context.Context, f File, to time.Duration) (int64, error) {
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
func (r *tsSegmentReader) probe(ctx context.Context, f File, at int64) error {
	first, err := r.dtsAt(ctx, f, at)
	if err != nil {
		return err
	}
	_, dts := r.epochAt(first)
	r.index.add(at, rtp.Duration(dts, 90000))
	return nil
}

// dtsAt returns the source DTS of the first frame after a file offset, at 90 kHz.
func (r *tsSegmentReader) dtsAt(ctx context.Context, f File, at int64) (dtsAtOffset, error) {
	for size := int64(probeSize); ; size *= 4 {
		all, err := r.readRaw(ctx, f, at, at+size)
		if err != nil {
			return dtsAtOffset{}, err
		}
		if len(all[0].Frames) > 0 {
			return dtsAtOffset{at, firstDTS90k(&all[0])}, nil
		}
		if size > maxProbeSize || at+size >= r.size {
			return dtsAtOffset{}, malformed("no frames in the %d bytes at offset %d", size, at)
		}
	}
}

// read returns the frames between two file offsets, on the asset's timeline.
func (r *tsSegmentReader) read(ctx context.Context, f File, from, to int64) ([]mpegts.Stream, error) {
	all, err := r.readRaw(ctx, f, from, to)
	if err != nil {
		return nil, err
	}
	r.retime(all, from)
	if s := &all[0]; len(s.Frames) > 0 {
		r.index.add(from, roundDown(s, s.Frames[0].DTS))
		r.index.add(to, roundDown(s, s.Frames[len(s.Frames)-1].DTS))
	}
	return all, nil
}

// duration returns the approximate length of the asset.
func (r *tsSegmentReader) duration() time.Duration { return r.index.end().time }

// firstDTS90k returns the DTS of a stream's first frame, at 90 kHz.
func firstDTS90k(s *mpegts.Stream) int64 {
	return codec.Rescale(s.Ticks(s.Frames[0].DTS), s.ClockRate, 90000)
}

// readRaw returns the frames between two file offsets, with their source timestamps. There may be none.
func (r *tsSegmentReader) readRaw(ctx context.Context, f File, from, to int64) ([]mpegts.Stream, error) {
	b, err := r.readBytes(ctx, f, from, to)
	if err != nil {
		return nil, err
	}
	return r.parse(b)
}

func (r *tsSegmentReader) readBytes(ctx context.Context, f File, from, to int64) ([]byte, error) {
	p := fileRange{from: max(from, 0), to: min(to, r.size)}
	if p.to-p.from > maxSegmentSize {
		return nil, malformed("a segment is too large: %d bytes", p.to-p.from)
	}
	err := p.read(ctx, f)
	return p.data, err
}

func (r *tsSegmentReader) parse(b []byte) ([]mpegts.Stream, error) {
	return r.tsDemuxer.frames(0, r.psi, tsrtp.Packets(b))
}
