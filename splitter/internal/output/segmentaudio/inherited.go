package segmentaudio

import (
	"bytes"
	"context"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// inheritedTimeout is how long a live player waits for an inherited segment.
const inheritedTimeout = 2 * time.Second

// An inherited is the derived track of a live segment that another process has packaged, but not fully converted. It is
// a media.Promiser.
type inherited struct {
	converter *Converter
	path      string
	segment   Segment // without frames
	original  []mp4.TrackRun
	promises  []*media.Promise // their indexes count from the start of the segment
}

// Inherit returns the argument of hls.Muxer.EachDerived that has silent frames converted when a player requests them.
func (c *Converter) Inherit(path string) func([]mp4.TrackRun, *mp4.InitSegment, []mp4.TrackRun) {
	return func(parts []mp4.TrackRun, source *mp4.InitSegment, original []mp4.TrackRun) {
		s := &inherited{converter: c, path: path, segment: Segment{Source: source}, original: original}
		s.segment.Span.Start, _ = parts[0].Span()
		for i := range parts {
			parts[i].ReplaceSilence(s.promise)
		}
	}
}

// promise extends the segment to the frame at a time, in ticks.
func (s *inherited) promise(at int64) *media.Promise {
	span := &s.segment.Span
	p := &media.Promise{Promiser: s, Index: max(at-span.Start+FrameTicks/2, 0) / FrameTicks, IsSubstitute: true}
	s.promises, span.Duration = append(s.promises, p), (p.Index+1)*FrameTicks
	return p
}

func (*inherited) Err() error { return nil }

// Await leaves the silence after a failure, which Convert reports: an error would stop a player that the live
// conversion is about to serve.
func (s *inherited) Await(ctx context.Context, p *media.Promise) error {
	if p.Data() != nil {
		return nil
	}
	segment := s.segment
	for _, run := range s.original {
		for _, f := range segment.Source.Frames(bytes.Join(run.Fragment(0, 0), nil)) {
			segment.StartTrack(1, segment.sourceTicks(f.DTS))
			segment.Add(f.Data, int(segment.sourceTicks(f.Duration)), 0, true)
		}
	}
	bounded, cancel := context.WithTimeout(ctx, inheritedTimeout)
	defer cancel()
	fragment, err := s.converter.Convert(bounded, s.path, &segment)
	if err != nil {
		return ctx.Err()
	}
	frames := Describe(media.Derive(&media.Track{}, media.AAC)).Init.Frames(fragment)
	for _, p := range s.promises {
		if p.Index < int64(len(frames)) {
			p.Fulfill(frames[p.Index].Data)
		}
	}
	return nil
}
