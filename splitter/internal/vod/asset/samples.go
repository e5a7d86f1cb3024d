package asset

import (
	"bytes"
	"context"
	"time"

	"weir/splitter/internal/format/bmff"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
)

// A Taker gets samples, those of one track after those of another. mp4.Cut is one.
type SampleSink interface {
	// Track begins with the samples of a track, which are numbered from 1 on. The first one is decoded at a time in ticks.
	Track(number int, at int64)
	// Add takes a sample of that track: how long it lasts, and how much later than decoded it is shown, in ticks. Its data
	// never changes.
	Add(data []byte, ticks, shift int, key bool)
}

// Samples gives those of a segment as they are in the file: units of H.264 and H.265 have their length in four bytes before
// each.
func (a *Asset) Samples(ctx context.Context, from File, n int, to SampleSink) error {
	return a.readLimited(ctx, from, n, a.allTracks(), to)
}

// readSegment passes the samples that the given tracks have in segment n to sink, within the limits.
func (a *Asset) readLimited(ctx context.Context, from File, n int, tracks []int, sink SampleSink) error {
	if n < 0 || n >= len(a.Segments) {
		return ErrNotFound
	}
	limited := limitedSink{SampleSink: sink}
	err := a.reader.readSegment(ctx, from, n, tracks, &limited)
	if err == nil && limited.isExceeded() {
		err = malformed("segment %d is too large: %d samples of %d bytes in total", n, limited.samples, limited.bytes)
	}
	return err
}

// every is all tracks.
func (a *Asset) allTracks() (all []int) {
	for i := range a.tracks {
		all = append(all, i)
	}
	return all
}

// Needs are what a decoder has to know before the first sample.
type DecoderConfig struct {
	Sets     [][]byte // parameter sets of H.264 and H.265, in the order in which decoders want them
	Config   []byte   // of AAC: its AudioSpecificConfig (ISO/IEC 14496-3 §1.6)
	Hertz    int      // samples of sound per second
	Channels int
}

// Needs is the field name under which a Track embeds its DecoderConfig. It is part of the released API.
type Needs = DecoderConfig

// A Track is one that is played.
type Track struct {
	Needs
	Codec string // as RFC 6381 has it
	Rate  int    // ticks per second
}

// Time is that of ticks.
func (t *Track) Time(ticks int64) time.Duration { return rtp.Duration(ticks, t.Rate) }

// Tracks are those that Samples gives, pictures first.
func (a *Asset) Tracks() (all []Track) {
	for _, t := range a.tracks {
		all = append(all, Track{t.config, t.Codec, t.Rate})
	}
	return all
}

// needsOf copies what it takes, or all of the file's header would stay in memory.
func decoderConfig(stsd *box.StsdBox) (n DecoderConfig) {
	switch x := stsd.Children[0].(type) {
	case *box.VisualSampleEntryBox:
		n.Sets = bmff.ParameterSets(x)
	case *box.AudioSampleEntryBox:
		n.Hertz, n.Channels = int(x.SampleRate), int(x.ChannelCount)
		if x.Esds != nil && x.Esds.DecConfigDescriptor != nil && x.Esds.DecConfigDescriptor.DecSpecificInfo != nil {
			n.Config = bytes.Clone(x.Esds.DecConfigDescriptor.DecSpecificInfo.DecConfig)
		}
	}
	return n
}
