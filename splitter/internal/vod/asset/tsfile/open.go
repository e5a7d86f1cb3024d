// Package tsfile indexes MPEG-TS files, which are searched by timestamp, and demultiplexes MPEG-TS segments.
package tsfile

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/vod/asset/index"
)

// HasSignature reports whether a file that starts with head is MPEG-TS. Anything may precede its first packet, such as
// a recorder's header, but an MP4 may hold such packets too.
func HasSignature(head []byte) bool {
	const minPackets = 5
	head = head[:min(len(head), tsrtp.MaxUnaligned)]
	rest, ok := tsrtp.Find(head)
	return ok && len(rest) > (minPackets-1)*tsrtp.PacketSize && !bmff.IsFirstBoxType(string(head[4:8]))
}

// Open opens an MPEG-TS file by reading its start and its end, and searching for discontinuities.
func Open(a *index.Builder, s *index.Source) error {
	r := &reader{size: s.Size(), index: &index.SeekIndex{}}
	first, err := r.readHead(s)
	if err != nil {
		return err
	}
	known := s.Preloaded()
	end, err := r.readTail(s.Ctx, known)
	if err != nil {
		return err
	}
	last, err := r.findDiscontinuities(s.Ctx, known, end)
	if err != nil {
		return err
	}
	if err := r.surveyAudio(s.Ctx, known); err != nil {
		return err
	}
	r.planSegments(last)
	a.Tracks = r.Tracks
	a.SetInitSegment()
	for n := range r.count {
		x := index.Segment{Begins: r.ptsDelay + time.Duration(n)*r.segmentDuration, Lasts: r.segmentDuration}
		if n+1 == r.count {
			x.Lasts = last + r.ptsDelay - x.Begins
		}
		x.Size = int64(float64(r.size) * x.Lasts.Seconds() / last.Seconds())
		a.Segments = append(a.Segments, x)
	}
	a.Loop = last + time.Millisecond // covers rounding
	if a.Tracks[0].Kind == media.Video {
		a.Rate = first.FrameRate(a.Tracks[0].ClockRate)
	}
	var audio string
	if r.hasUnusedTracks {
		audio = a.Head.Codecs
	}
	a.Version = index.VersionHash(r.size, s.Data[:min(len(s.Data), 64<<10)], []byte(audio))
	if len(r.discontinuities) > 1 {
		a.Version = index.VersionHash(int64(last), []byte(a.Version)) // releases differ in the jumps that they find
	}
	a.Reader, a.Weight = r, int64(len(a.Segments)*48+len(r.psi)+index.MaxSeekPoints*16)
	tail := slices.Concat(r.psi, tsrtp.Packets(known.Ranges[len(known.Ranges)-1].Data))
	var samples [][]byte
	if _, unsupported := programOf(r.psi); slices.ContainsFunc(unsupported, mayBeUnannounced) {
		if samples, err = r.sampleParts(s.Ctx, known); err != nil {
			return err
		}
	}
	a.TextRevision = index.TextRevision
	add := func(d *Demuxer) { r.addAlternate(a, d) }
	markers := AddOtherStreams(a, r.Demuxer, add, append([][]byte{s.Data, tail}, samples...))
	r.addEvents(a, markers)
	return nil
}

// readHead reads the PAT, the PMT and the first keyframe. It returns the first track's samples from that keyframe.
func (r *reader) readHead(s *index.Source) (*index.SampleRun, error) {
	head, err := s.Data, error(nil)
	for {
		ts, have := tsrtp.Packets(head), int64(len(head))
		r.psi = slices.Clone(mpegts.PSIPackets(ts))
		read := mpegts.ReadMain
		if hasOnlyDTS(r.psi) {
			read = mpegts.ReadAll
		}
		r.Demuxer, err = newDemuxer(read, ts)
		isAtLimit := have >= r.size || have >= index.MaxLeadInSize
		var all []mpegts.Stream
		if err == nil {
			all, err = r.parse(head)
		}
		mayLackAudio := isAtLimit || have > index.PeekSize
		if err == nil && (mayLackAudio || slices.ContainsFunc(r.Tracks, index.Track.IsAudio) || !mpegts.HasAudio(ts)) {
			if key := slices.IndexFunc(all[0].Frames, func(x media.Frame) bool { return x.IsKey }); key >= 0 {
				return r.startAt(head, &all[0], key), nil
			}
			err = index.Malformed("the video has no keyframe")
		}
		if formatErr := index.FormatError(""); err != nil && (isAtLimit || !errors.As(err, &formatErr)) {
			return nil, err
		}
		if head, err = s.File.Range(s.Ctx, 0, min(4*have, r.size)); err != nil {
			return nil, err
		}
	}
}

// startAt makes a keyframe in the head of the file the start of the asset, and returns the samples from there.
func (r *reader) startAt(head []byte, s *mpegts.Stream, key int) *index.SampleRun {
	s.Frames = s.Frames[key:]
	r.startDTS, r.ptsDelay = firstDTS90k(s), rtp.Duration(ptsOffset(s, &s.Frames[0]), s.ClockRate)
	r.discontinuities = []discontinuity{{dtsAtOffset{0, r.startDTS}, 0}}
	if key > 0 {
		r.discontinuities[0].offset = r.offsetOfFrame(head, key)
	}
	start := newSampleRun(s, index.MaxGapSeconds*time.Second)
	return &start
}

// readTail reads the end of the file, and returns the source DTS at which the last frame of any track ends. It ignores
// trailing zeros, because some recorders preallocate their files.
func (r *reader) readTail(ctx context.Context, f *index.PreloadedFile) (end dtsAtOffset, err error) {
	size := int64(index.PeekSize)
	if r.size <= minSurveyPartSize { // one read serves the search for discontinuities too
		size = max(size, r.size-index.PeekSize)
	}
	for ; ; size *= 4 {
		p := index.FileRange{From: max(0, r.size-size), To: r.size}
		if err := p.Read(ctx, f); err != nil {
			return end, err
		}
		// The last packet may end with zeros of its own.
		written := p.Data[:min(len(p.Data), len(bytes.TrimRight(p.Data, "\x00"))+tsrtp.PacketSize-1)]
		all, err := r.parse(written)
		if err != nil {
			return end, err
		}
		if len(all[0].Frames) > 0 {
			f.Add(p)
			r.size = p.From + int64(len(written))
			return dtsAtOffset{r.size, endDTS90k(all)}, nil
		}
		if p.From == 0 || size >= index.MaxEmptyTailSize {
			return end, index.Malformed("no frames in the last %d bytes", size)
		}
	}
}

// endDTS90k returns the source DTS at which the last frame of any track ends. It ignores a track that ends far from the
// first, as before a discontinuity.
func endDTS90k(all []mpegts.Stream) (end int64) {
	for i, s := range all {
		if len(s.Frames) == 0 {
			continue
		}
		s.Frames = s.Frames[max(0, len(s.Frames)-2):]
		run := newSampleRun(&s, index.MaxGapSeconds*time.Second)
		n := len(s.Frames) - 1
		at := (s.Ticks(s.Frames[n].DTS) + int64(run.Samples[n].Duration)) * 90000 / int64(s.ClockRate)
		if i == 0 || at > end && at-end < maxScanTicks {
			end = at
		}
	}
	return end
}

// planSegments sets the segment duration and count. Files with a high bitrate get shorter segments, to save memory.
func (r *reader) planSegments(duration time.Duration) {
	const longest, targetSize = 8 * time.Second, 24 << 20
	bytesPerSecond := float64(r.size) / duration.Seconds()
	r.segmentDuration = longest
	for r.segmentDuration > longest/4 && bytesPerSecond*r.segmentDuration.Seconds() > targetSize {
		r.segmentDuration /= 2
	}
	r.count = max(1, int((duration+r.segmentDuration/2)/r.segmentDuration))
}
