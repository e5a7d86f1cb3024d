package tsfile

import (
	"context"
	"math"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// reader is the SegmentReader of an MPEG-TS file, which has no index. It divides the file's duration into
// equal intervals, and starts each segment at the last keyframe before its interval. A segment's content therefore does
// not depend on the file offset at which the search for it began.
type reader struct {
	*Demuxer
	psi  []byte // the packets with the PAT and the PMT
	size int64  // of the file, without trailing zeros

	segmentDuration time.Duration    // nominal
	count           int              // of segments
	ptsDelay        time.Duration    // PTS minus DTS of the first frame
	startDTS        int64            // source DTS of the first frame, at 90 kHz
	discontinuities []discontinuity  // starts with an entry for the first keyframe
	index           *index.SeekIndex // shared with the readers of alternates
}

const (
	// maxAudioLead is how much earlier than its video the audio may be muxed.
	maxAudioLead = time.Second
	// keyframeLookback is how long before a segment's nominal start time the search for its keyframe begins.
	keyframeLookback = 3 * time.Second
	// audioRounding is the rounding error of audio timestamps. Segment boundaries are shifted by this much, so that
	// rounding never moves an audio frame from one segment to the next.
	audioRounding = time.Millisecond / 2
)

// ReadSegment implements index.SegmentReader.
func (r *reader) ReadSegment(ctx context.Context, f index.File, n int, tracks []int, sink index.SampleSink) error {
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
		rate, first, last := r.Tracks[i].ClockRate, start, end
		if i > 0 { // audio boundaries follow the video PTS
			first, last = first+r.ptsDelay-audioRounding, last+r.ptsDelay-audioRounding
		}
		if n == 0 {
			first = 0
		}
		s := clipFrames(&all[i], rtp.Ticks(first, rate), rtp.Ticks(last, rate), r.duration())
		if i == 0 && len(s.Samples) == 0 {
			if s, err = r.freezeFrame(ctx, f, from); err != nil {
				return err
			}
		}
		if !r.Tracks[i].StartsLate {
			first = max(first, from)
		}
		r.Tracks[i].PadWithSilence(&s, first, min(last, r.duration()), index.AudioTolerance)
		s.Emit(sink, k+1)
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
func (r *reader) freezeFrame(ctx context.Context, f index.File, at time.Duration) (s index.SampleRun, err error) {
	rate := r.Tracks[0].ClockRate
	to := min(r.index.OffsetAt(at)+scanSize, r.size)
	for step := 0; step < maxFreezeSteps && to > 0; step++ {
		from := max(0, to-freezeStepSize)
		// includes the end of a frame that starts earlier
		all, err := r.read(ctx, f, from, min(to+scanSize, r.size))
		if err != nil {
			return s, err
		}
		if x := lastKeyframe(&all[0], at); x != nil {
			s.DTS = rtp.Ticks(at, rate)
			s.Add(x.Data, int(rtp.Ticks(r.segmentDuration, rate)), int(ptsOffset(&all[0], x)), true)
			return s, nil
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
// MaxKeyframeWait, it returns the nominal time and false.
func (r *reader) boundary(s *mpegts.Stream, at time.Duration) (start time.Duration, ok bool) {
	if at <= 0 || at >= r.duration() {
		return at, true
	}
	if x := lastKeyframe(s, at); x != nil && s.Ticks(x.DTS) > rtp.Ticks(at-index.MaxKeyframeWait, s.ClockRate) {
		return roundDown(s, x.DTS), true
	}
	return at, false
}

// readAround reads a segment's frames, from the keyframe before it to the audio that belongs to its last frame. It
// widens the range until both are covered.
func (r *reader) readAround(ctx context.Context, f index.File, from, to time.Duration) ([]mpegts.Stream, error) {
	early, late := keyframeLookback, index.MaxAudioLag
	for {
		first, err := r.seek(ctx, f, from-early)
		if err != nil {
			return nil, err
		}
		last := min(r.index.OffsetAt(min(to, r.duration())+late), r.size)
		all, err := r.read(ctx, f, first, last)
		if err != nil {
			return nil, err
		}
		start, isKeyed := r.boundary(&all[0], from)
		_, end := r.boundary(&all[0], to)
		whole := len(all[0].Frames) > 0 && start-roundDown(&all[0], all[0].Frames[0].DTS) >= maxAudioLead
		switch {
		case first > 0 && early < index.MaxKeyframeWait && !(isKeyed && end && whole):
			early = min(2*early, index.MaxKeyframeWait)
		case last < r.size && late < index.MaxKeyframeWait && !covers(all, to+r.ptsDelay):
			late = min(2*late, index.MaxKeyframeWait)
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
func (r *reader) seek(ctx context.Context, f index.File, to time.Duration) (int64, error) {
	for n := 1; ; n++ {
		a, b := r.index.Bracket(func(m index.SeekPoint) bool { return m.Time > to })
		if to-a.Time < keyframeLookback || n > index.MaxProbes {
			return a.Offset, nil
		}
		at := r.index.OffsetAt(to - keyframeLookback/4)
		if b.Time-a.Time <= 2*r.segmentDuration || b.Offset-a.Offset <= 4*index.ProbeSize {
			return max(a.Offset, at), nil
		}
		at = r.index.OffsetAt(to - keyframeLookback/4 - min(to-a.Time, b.Time-to)/16)
		if n%4 == 0 { // bisect, in case the bitrate varies too much to interpolate
			at = (a.Offset + b.Offset) / 2
		}
		if err := r.probe(ctx, f, min(max(at, a.Offset+index.ProbeSize), b.Offset-index.ProbeSize)); err != nil {
			return 0, err
		}
	}
}

// probe reads the timestamp at a file offset, and adds that offset and time to the seek index.
func (r *reader) probe(ctx context.Context, f index.File, at int64) error {
	first, err := r.dtsAt(ctx, f, at)
	if err != nil {
		return err
	}
	_, dts := r.epochAt(first)
	r.index.Add(at, rtp.Duration(dts, 90000))
	return nil
}

// dtsAt returns the source DTS of the first frame after a file offset, at 90 kHz.
func (r *reader) dtsAt(ctx context.Context, f index.File, at int64) (dtsAtOffset, error) {
	for size := int64(index.ProbeSize); ; size *= 4 {
		all, err := r.readRaw(ctx, f, at, at+size)
		if err != nil {
			return dtsAtOffset{}, err
		}
		if len(all[0].Frames) > 0 {
			return dtsAtOffset{at, firstDTS90k(&all[0])}, nil
		}
		if size > index.MaxProbeSize || at+size >= r.size {
			return dtsAtOffset{}, index.Malformed("no frames in the %d bytes at offset %d", size, at)
		}
	}
}

// read returns the frames between two file offsets, on the asset's timeline.
func (r *reader) read(ctx context.Context, f index.File, from, to int64) ([]mpegts.Stream, error) {
	all, err := r.readRaw(ctx, f, from, to)
	if err != nil {
		return nil, err
	}
	r.retime(all, from)
	if s := &all[0]; len(s.Frames) > 0 {
		r.index.Add(from, roundDown(s, s.Frames[0].DTS))
		r.index.Add(to, roundDown(s, s.Frames[len(s.Frames)-1].DTS))
	}
	return all, nil
}

// duration returns the approximate length of the asset.
func (r *reader) duration() time.Duration { return r.index.End().Time }

// firstDTS90k returns the DTS of a stream's first frame, at 90 kHz.
func firstDTS90k(s *mpegts.Stream) int64 {
	return codec.Rescale(s.Ticks(s.Frames[0].DTS), s.ClockRate, 90000)
}

// readRaw returns the frames between two file offsets, with their source timestamps. There may be none.
func (r *reader) readRaw(ctx context.Context, f index.File, from, to int64) ([]mpegts.Stream, error) {
	b, err := r.readBytes(ctx, f, from, to)
	if err != nil {
		return nil, err
	}
	return r.parse(b)
}

func (r *reader) readBytes(ctx context.Context, f index.File, from, to int64) ([]byte, error) {
	p := index.FileRange{From: max(from, 0), To: min(to, r.size)}
	if p.To-p.From > index.MaxSegmentSize {
		return nil, index.Malformed("a segment is too large: %d bytes", p.To-p.From)
	}
	err := p.Read(ctx, f)
	return p.Data, err
}

func (r *reader) parse(b []byte) ([]mpegts.Stream, error) {
	return r.Demuxer.Frames(0, r.psi, tsrtp.Packets(b))
}
