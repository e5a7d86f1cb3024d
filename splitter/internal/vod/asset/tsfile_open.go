package asset

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/mpegts"
)

// maxLeadInSize is the number of bytes of a TS file that may precede its first keyframe.
const maxLeadInSize = 16 << 20

// isTS reports whether a file that starts with head is MPEG-TS. Anything may precede its first packet, such as a
// recorder's header, but an MP4 may hold such packets too.
func isTS(head []byte) bool {
	const minPackets = 5
	head = head[:min(len(head), tsrtp.MaxUnaligned)]
	rest, ok := tsrtp.Find(head)
	return ok && len(rest) > (minPackets-1)*tsrtp.PacketSize && !slices.Contains(firstBoxTypes, string(head[4:8]))
}

// openTS opens an MPEG-TS file by reading its start and its end, and searching for discontinuities.
func (a *Asset) openTS(s *boxScanner) error {
	r := &tsSegmentReader{size: s.size(), index: &seekIndex{}}
	first, err := r.readHead(s)
	if err != nil {
		return err
	}
	known := &preloadedFile{s.file, []fileRange{{from: 0, to: int64(len(s.data)), data: s.data}}}
	end, err := r.readTail(s.ctx, known)
	if err != nil {
		return err
	}
	last, err := r.findDiscontinuities(s.ctx, known, end)
	if err != nil {
		return err
	}
	if err := r.surveyAudio(s.ctx, known); err != nil {
		return err
	}
	r.planSegments(last)
	a.tracks = r.tracks
	a.setInitSegment()
	for n := range r.count {
		x := Segment{Begins: r.ptsDelay + time.Duration(n)*r.segmentDuration, Lasts: r.segmentDuration}
		if n+1 == r.count {
			x.Lasts = last + r.ptsDelay - x.Begins
		}
		x.Size = int64(float64(r.size) * x.Lasts.Seconds() / last.Seconds())
		a.Segments = append(a.Segments, x)
	}
	a.Loop = last + time.Millisecond // covers rounding
	if a.tracks[0].Kind == media.Video {
		a.Rate = first.frameRate(a.tracks[0].ClockRate)
	}
	var audio string
	if r.hasUnusedTracks {
		audio = a.Head.Codecs
	}
	a.Version = versionHash(r.size, s.data[:min(len(s.data), 64<<10)], []byte(audio))
	if len(r.discontinuities) > 1 {
		a.Version = versionHash(int64(last), []byte(a.Version)) // releases differ in the jumps that they find
	}
	a.reader, a.Weight = r, int64(len(a.Segments)*48+len(r.psi)+maxSeekPoints*16)
	tail := slices.Concat(r.psi, tsrtp.Packets(known.ranges[len(known.ranges)-1].data))
	markers := a.addOtherStreams(r.tsDemuxer, func(d *tsDemuxer) { r.addAlternate(a, d) }, s.data, tail)
	r.addEvents(a, markers)
	return nil
}

// readHead reads the PAT, the PMT and the first keyframe. It returns the first track's samples from that keyframe.
func (r *tsSegmentReader) readHead(s *boxScanner) (*sampleRun, error) {
	head, err := s.data, error(nil)
	for {
		ts, have := tsrtp.Packets(head), int64(len(head))
		r.psi = slices.Clone(mpegts.PSIPackets(ts))
		r.tsDemuxer, err = newTSDemuxer(mpegts.ReadMain, ts)
		isAtLimit := have >= r.size || have >= maxLeadInSize
		var all []mpegts.Stream
		if err == nil {
			all, err = r.parse(head)
		}
		if err == nil &&
			(isAtLimit || have > peekSize || slices.ContainsFunc(r.tracks, track.isAudio) || !mpegts.HasAudio(ts)) {
			if key := slices.IndexFunc(all[0].Frames, func(x media.Frame) bool { return x.IsKey }); key >= 0 {
				return r.startAt(head, &all[0], key), nil
			}
			err = malformed("the video has no keyframe")
		}
		if formatErr := FormatError(""); err != nil && (isAtLimit || !errors.As(err, &formatErr)) {
			return nil, err
		}
		if head, err = s.file.Range(s.ctx, 0, min(4*have, r.size)); err != nil {
			return nil, err
		}
	}
}

// startAt makes a keyframe in the head of the file the start of the asset, and returns the samples from there.
func (r *tsSegmentReader) startAt(head []byte, s *mpegts.Stream, key int) *sampleRun {
	s.Frames = s.Frames[key:]
	r.startDTS, r.ptsDelay = firstDTS90k(s), rtp.Duration(ptsOffset(s, &s.Frames[0]), s.ClockRate)
	r.discontinuities = []discontinuity{{dtsAtOffset{0, r.startDTS}, 0}}
	if key > 0 {
		r.discontinuities[0].offset = r.offsetOfFrame(head, key)
	}
	start := newSampleRun(s, maxGapSeconds*time.Second)
	return &start
}

// readTail reads the end of the file, and returns the source DTS at which the last frame of any track ends. It ignores
// trailing zeros, because some recorders preallocate their files.
func (r *tsSegmentReader) readTail(ctx context.Context, f *preloadedFile) (end dtsAtOffset, err error) {
	size := int64(peekSize)
	if r.size <= minSurveyPartSize { // one read serves the search for discontinuities too
		size = max(size, r.size-peekSize)
	}
	for ; ; size *= 4 {
		p := fileRange{from: max(0, r.size-size), to: r.size}
		if err := p.read(ctx, f); err != nil {
			return end, err
		}
		// The last packet may end with zeros of its own.
		written := p.data[:min(len(p.data), len(bytes.TrimRight(p.data, "\x00"))+tsrtp.PacketSize-1)]
		all, err := r.parse(written)
		if err != nil {
			return end, err
		}
		if len(all[0].Frames) > 0 {
			f.add(p)
			r.size = p.from + int64(len(written))
			return dtsAtOffset{r.size, endDTS90k(all)}, nil
		}
		if p.from == 0 || size >= maxEmptyTailSize {
			return end, malformed("no frames in the last %d bytes", size)
		}
	}
}

// maxEmptyTailSize is the number of bytes at the end of a TS file that may contain no frames.
const maxEmptyTailSize = 64 << 20

// endDTS90k returns the source DTS at which the last frame of any track ends. It ignores a track that ends far from the
// first, as before a discontinuity.
func endDTS90k(all []mpegts.Stream) (end int64) {
	for i, s := range all {
		if len(s.Frames) == 0 {
			continue
		}
		s.Frames = s.Frames[max(0, len(s.Frames)-2):]
		run := newSampleRun(&s, maxGapSeconds*time.Second)
		n := len(s.Frames) - 1
		at := (s.Ticks(s.Frames[n].DTS) + int64(run.samples[n].duration)) * 90000 / int64(s.ClockRate)
		if i == 0 || at > end && at-end < maxScanTicks {
			end = at
		}
	}
	return end
}

// A preloadedFile serves the ranges that have been read already from memory.
type preloadedFile struct {
	File
	ranges []fileRange // in file order
}

// add appends a range at the end of the file.
func (f *preloadedFile) add(p fileRange) {
	if last := &f.ranges[len(f.ranges)-1]; p.from <= last.to {
		last.data, last.to = slices.Concat(last.data[:p.from-last.from], p.data), p.to
	} else {
		f.ranges = append(f.ranges, p)
	}
}

// Range implements File.
func (f *preloadedFile) Range(ctx context.Context, from, to int64) ([]byte, error) {
	for _, p := range f.ranges {
		if p.from <= from && to <= p.to {
			return p.data[from-p.from : to-p.from], nil
		}
	}
	return f.File.Range(ctx, from, to)
}

// planSegments sets the segment duration and count. Files with a high bitrate get shorter segments, to save memory.
func (r *tsSegmentReader) planSegments(duration time.Duration) {
	const longest, targetSize = 8 * time.Second, 24 << 20
	bytesPerSecond := float64(r.size) / duration.Seconds()
	r.segmentDuration = longest
	for r.segmentDuration > longest/4 && bytesPerSecond*r.segmentDuration.Seconds() > targetSize {
		r.segmentDuration /= 2
	}
	r.count = max(1, int((duration+r.segmentDuration/2)/r.segmentDuration))
}
