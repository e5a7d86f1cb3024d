package index

import (
	"bytes"
	"context"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mp4/audioentry"
)

// A SampleSink receives samples, one track after another.
type SampleSink interface {
	// StartTrack starts the samples of a track. Tracks are numbered from 1, and at is the first DTS in ticks.
	StartTrack(number int, at int64)
	// Add receives a sample with its duration and its PTS minus DTS, in ticks. The data is never modified.
	Add(data []byte, ticks, shift int, key bool)
}

// A sampleFunc is a SampleSink that needs no times.
type sampleFunc func(data []byte, isKey bool)

func (sampleFunc) StartTrack(int, int64)                   {}
func (f sampleFunc) Add(data []byte, _, _ int, isKey bool) { f(data, isKey) }

// Samples passes the samples of segment n to a sink. H.264 and H.265 NAL units have four-byte length prefixes.
func (a *Asset) Samples(ctx context.Context, from File, n int, to SampleSink) error {
	return a.readLimited(ctx, from, n, a.allTracks(), to)
}

// readLimited passes the samples of the given tracks in segment n to sink, preferably from a segment that is already
// muxed. It fails if the samples are too many or too large.
func (a *Asset) readLimited(ctx context.Context, from File, n int, tracks []int, sink SampleSink) error {
	return a.limit(n, sink, func(sink SampleSink) error {
		if f, ok := from.(MuxedFile); ok {
			if segment := f.MuxedSegment(ctx, n); segment != nil {
				return readMuxed(segment, tracks, sink)
			}
		}
		return a.reader.ReadSegment(ctx, from, n, tracks, sink)
	})
}

// limit calls read for segment n, with a sink that enforces the limits.
func (a *Asset) limit(n int, sink SampleSink, read func(SampleSink) error) error {
	if n < 0 || n >= len(a.Segments) {
		return ErrNotFound
	}
	limited := sizeLimitedSink{SampleSink: sink}
	err := read(&limited)
	if err == nil && limited.isExceeded() {
		err = Malformed("segment %d is too large: %d samples of %d bytes in total", n, limited.samples, limited.bytes)
	}
	return err
}

// allTracks returns the indexes of all tracks.
func (a *Asset) allTracks() (all []int) {
	for i := range a.tracks {
		all = append(all, i)
	}
	return all
}

// DecoderConfig is what a decoder needs before the first sample.
type DecoderConfig struct {
	Sets     [][]byte // H.264 or H.265 parameter sets, in decoding order
	Config   []byte   // the AAC AudioSpecificConfig (ISO/IEC 14496-3 §1.6), or a codec.OpusMapping
	Hertz    int      // audio sample rate
	Channels int
}

// DecoderConfig returns the configuration of the track with index i in Head.
func (a *Asset) DecoderConfig(i int) DecoderConfig { return a.tracks[i].Decoder }

// decoderConfig returns the configuration in a sample entry. It copies the bytes, which would otherwise keep
// the whole moov box in memory.
func decoderConfig(entry box.Box) (n DecoderConfig) {
	switch x := entry.(type) {
	case *box.VisualSampleEntryBox:
		n.Sets = bmff.ParameterSets(x)
	case *box.AudioSampleEntryBox:
		n.Hertz, n.Channels, n.Config = int(x.SampleRate), int(x.ChannelCount), audioentry.OpusMapping(x)
		if x.Esds != nil && x.Esds.DecConfigDescriptor != nil && x.Esds.DecConfigDescriptor.DecSpecificInfo != nil {
			n.Config = bytes.Clone(x.Esds.DecConfigDescriptor.DecSpecificInfo.DecConfig)
		}
	}
	return n
}

// A MuxedFile is a File that may have some of its segments already, so that their samples need not be read again.
type MuxedFile interface {
	// MuxedSegment returns what MuxSegment has returned for segment n with AllTracks and no shift, or nil.
	MuxedSegment(ctx context.Context, n int) []byte
}

// IsProgressiveMP4 reports whether the file is an MP4 without fragments. Reading a segment then reads no other.
func (a *Asset) IsProgressiveMP4() bool { return a.isProgressive }

// readMuxed passes the samples of some tracks in a segment with AllTracks to sink.
func readMuxed(segment []byte, tracks []int, sink SampleSink) error {
	var ids []uint32
	for _, i := range tracks {
		ids = append(ids, uint32(i+1))
	}
	fragments, err := new(bmff.Movie).FragmentParser(ids).Parse(segment, 0, MaxSegmentSamples)
	if err != nil {
		return FormatError(err.Error())
	}
	for k, t := range fragments {
		if len(t.Samples) > 0 {
			sink.StartTrack(k+1, t.DTS)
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
