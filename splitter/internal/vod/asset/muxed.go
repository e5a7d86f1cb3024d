package asset

import (
	"context"

	"weir/splitter/internal/format/bmff"
)

// A MuxedFile is a File that may have some of its segments already, so that their samples need not be read again.
type MuxedFile interface {
	// MuxedSegment returns what MuxSegment has returned for segment n with AllTracks and no shift, or nil.
	MuxedSegment(ctx context.Context, n int) []byte
}

// IsProgressiveMP4 reports whether the file is an MP4 without fragments. Reading a segment then reads no other.
func (a *Asset) IsProgressiveMP4() bool {
	_, ok := a.reader.(compactSampleIndex)
	return ok
}

// readSamples is segmentReader.readSegment, but prefers a segment that is already muxed.
func (a *Asset) readSamples(ctx context.Context, from File, n int, tracks []int, sink SampleSink) error {
	if f, ok := from.(MuxedFile); ok {
		if segment := f.MuxedSegment(ctx, n); segment != nil {
			return readMuxed(segment, tracks, sink)
		}
	}
	return a.reader.readSegment(ctx, from, n, tracks, sink)
}

// readMuxed passes the samples of some tracks in a segment with AllTracks to sink.
func readMuxed(segment []byte, tracks []int, sink SampleSink) error {
	var ids []uint32
	for _, i := range tracks {
		ids = append(ids, uint32(i+1))
	}
	fragments, err := new(bmff.Movie).FragmentParser(ids).Parse(segment, 0, maxSegmentSamples)
	if err != nil {
		return FormatError(err.Error())
	}
	for k, t := range fragments {
		if len(t.Samples) > 0 {
			sink.Track(k+1, t.DTS)
		}
		for _, s := range t.Samples {
			data, err := s.Slice(segment, 0)
			if err != nil {
				return FormatError(err.Error())
			}
			sink.Add(data, int(s.Duration), int(s.PTSOffset), s.IsSync)
		}
	}
	return nil
}
