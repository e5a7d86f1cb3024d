package asset

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mpegts"
)

// maxLeadInSize is the number of bytes of a TS file that may precede its first keyframe.
const maxLeadInSize = 16 << 20

// openTS opens an MPEG-TS file by reading its start and its end, and searching for discontinuities.
func (a *Asset) openTS(s *boxScanner, f tsFraming) error {
	r := &tsReader{tsFraming: f, size: s.size(), discontinuities: []discontinuity{{}}}
	first, err := r.readHead(s)
	if err != nil {
		return err
	}
	last, err := r.readTail(s)
	if err == nil {
		// bytes per 90 kHz tick
		typical := float64(len(s.data)) / float64(max(first.endDTS()-first.dts, 1)) * float64(r.tracks[0].Rate) / 90000
		last, err = r.findDiscontinuities(s.ctx, s.file, last, typical)
	}
	if err != nil {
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
	if a.tracks[0].Width > 0 {
		a.Rate = first.frameRate(a.tracks[0].Rate)
	}
	var audio string
	if r.hasUnusedTracks {
		audio = a.Head.Codecs
	}
	a.Version = versionHash(r.size, s.data[:min(len(s.data), 64<<10)], []byte(audio))
	a.reader, a.Weight = r, int64(len(a.Segments)*48+len(r.psi)+maxSeekPoints*16)
	return nil
}

// readHead reads the PAT, the PMT and the first keyframe. It returns the first track's samples from that keyframe.
func (r *tsReader) readHead(s *boxScanner) (*sampleRun, error) {
	head, err := s.data, error(nil)
	for {
		ts, have := r.strip(head), int64(len(head))
		r.psi = slices.Clone(mpegts.PSIPackets(ts))
		r.tsDemuxer, err = newTSDemuxer(mpegts.Read, ts)
		isAtLimit := have >= r.size || have >= maxLeadInSize
		if err == nil &&
			(isAtLimit || have > peekSize || slices.ContainsFunc(r.tracks, track.isAudio) || !mpegts.HasAudio(ts)) {
			break
		}
		if formatErr := FormatError(""); err != nil && (isAtLimit || !errors.As(err, &formatErr)) {
			return nil, err
		}
		if head, err = s.file.Range(s.ctx, 0, min(4*have, r.size)); err != nil {
			return nil, err
		}
	}
	all, err := r.tsDemuxer.frames(0, r.strip(head))
	if err != nil {
		return nil, err
	}
	frames := &all[0].Frames
	key := slices.IndexFunc(*frames, func(x mpegts.Frame) bool { return x.Key })
	if key < 0 {
		return nil, malformed("the video has no keyframe")
	}
	*frames = (*frames)[key:]
	first, rate := (*frames)[0], int64(all[0].Rate)
	r.startDTS, r.ptsDelay = first.Decoded*90000/rate, rtp.Duration(first.Shown-first.Decoded, all[0].Rate)
	start := newSampleRun(&all[0], maxGapSeconds*time.Second)
	return &start, nil
}

// readTail reads the end of the file, and returns the duration assuming no discontinuities. It ignores trailing zeros,
// because some recorders preallocate their files.
func (r *tsReader) readTail(s *boxScanner) (time.Duration, error) {
	r.index.points = []seekPoint{{0, 0}, {r.size, halfPTSRange}}
	for size := int64(peekSize); ; size *= 4 {
		p := fileRange{from: max(0, r.size-size), to: r.size}
		if err := p.read(s.ctx, s.file); err != nil {
			return 0, err
		}
		written := bytes.TrimRight(p.data, "\x00")
		all, err := r.parse(written)
		if err != nil {
			return 0, err
		}
		if len(all[0].Frames) > 0 {
			r.retime(all, p.from, p.to)
			r.size = p.from + int64(len(written))
			return r.endDTS(all), nil
		}
		if p.from == 0 || size >= maxEmptyTailSize {
			return 0, malformed("no frames in the last %d bytes", size)
		}
	}
}

// maxEmptyTailSize is the number of bytes at the end of a TS file that may contain no frames.
const maxEmptyTailSize = 64 << 20

// endDTS returns the time at which the last frame of any track ends.
func (r *tsReader) endDTS(all []mpegts.ElementaryStream) (end time.Duration) {
	for i := range all {
		s := newSampleRun(&all[i], maxGapSeconds*time.Second)
		end = max(end, rtp.Duration(s.endDTS(), r.tracks[i].Rate))
	}
	return end
}

// halfPTSRange is half of the range of a 33-bit PTS. It serves as the initial estimate of a TS file's duration.
// Timestamps are unwrapped to the value nearest that estimate, which is correct for any duration up to the full range.
const halfPTSRange = 1 << 32 / 90000 * time.Second

// planSegments sets the segment duration and count. Files with a high bitrate get shorter segments, to save memory.
func (r *tsReader) planSegments(duration time.Duration) {
	const longest, targetSize = 8 * time.Second, 24 << 20
	bytesPerSecond := float64(r.size) / duration.Seconds()
	r.segmentDuration = longest
	for r.segmentDuration > longest/4 && bytesPerSecond*r.segmentDuration.Seconds() > targetSize {
		r.segmentDuration /= 2
	}
	r.count = max(1, int((duration+r.segmentDuration/2)/r.segmentDuration))
}
