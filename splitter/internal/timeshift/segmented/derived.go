package segmented

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/timeshift"
)

// A window stores no derived audio. Such a track is added to copies of its segments, and converted on request.

func (s selector) isDerived() bool { return strings.HasSuffix(s.key, segmentaudio.KeySuffix) }

// withDerived returns the segments with the derived tracks of an offer, which may be nil.
func withDerived(segments []*timeshift.Segment, offer *segmentaudio.Offer) []*timeshift.Segment {
	all := slices.Clone(segments)
	var format *timeshift.Format
	for i, s := range segments {
		if i == 0 || s.Format != segments[i-1].Format {
			format = derivedFormat(s.Format, offer)
		}
		for _, t := range format.Tracks[len(s.Format.Tracks):] {
			all[i] = new(*all[i])
			all[i].Format, all[i].Spans = format, append(slices.Clip(all[i].Spans), derivedSpan(s, t.OriginalID()))
		}
	}
	return all
}

// derivedFormat returns a copy of f with derived tracks, whose OriginalID is an index into its tracks.
func derivedFormat(f *timeshift.Format, offer *segmentaudio.Offer) *timeshift.Format {
	var tracks []media.Track
	var playable []media.Codec // as in the live stream
	if offer != nil && !offer.IsTS {
		playable = append(playable, media.FLAC)
	}
	for i, t := range f.Tracks {
		if t.Kind != media.Audio {
			continue
		}
		t.ID, t.Codec = i, media.CodecOf(t.Init.Codecs)
		tracks = append(tracks, t.Track)
		if isMP3Radio := i == 0 && t.Init.Layer == 3; isMP3Radio {
			playable = append(playable, media.MPEGAudio)
		}
	}
	f = new(*f)
	for _, t := range offer.Originals(tracks, playable...) {
		d := segmentaudio.Describe(media.Derive(&t, media.AAC))
		f.Tracks = append(slices.Clip(f.Tracks), timeshift.Track{
			Track: d.Track, Key: f.Tracks[t.ID].Key + segmentaudio.KeySuffix, Init: d.Init, Bandwidth: d.Bandwidth,
		})
	}
	return f
}

// derivedSpan returns the span of what is derived from a track. It is cut earlier than that, so that it does not depend
// on the next segment, which may not exist yet. Its grid moves with the slew, so it makes the same steps as the
// original, and no sample is lost or added.
func derivedSpan(s *timeshift.Segment, track int) manifest.Span {
	span, rate := s.Spans[track], timescale(&s.Format.Tracks[track])
	from, to := media.Time(span.Start, rate), media.Time(span.Start+span.Duration, rate)
	span = segmentaudio.SpanOf(from-s.Slew-segmentaudio.PostRoll, to-s.Slew-segmentaudio.PostRoll)
	span.Start += codec.Ticks(s.Slew, media.DerivedSampleRate)
	return span
}

// convert returns the file's derived track of the last of some consecutive segments.
func (f *File) convert(
	ctx context.Context, w *timeshift.Window, c *segmentaudio.Converter, segments []*timeshift.Segment,
) (*hls.Response, error) {
	last := segments[len(segments)-1]
	track := f.tracks(last.Format)[0]
	original := &last.Format.Tracks[last.Format.Tracks[track].OriginalID()]
	out := segmentaudio.Segment{Source: original.Init, Span: last.Spans[track], Number: last.Number}
	for _, s := range segments[max(len(segments)-2, 0):] {
		t := trackOf(s.Format, f.key)
		if t == nil || s.IsGap {
			continue
		}
		source := &s.Format.Tracks[t.OriginalID()]
		if source.Init.Codecs != original.Init.Codecs || timescale(source) != timescale(original) {
			continue
		}
		span, step := s.Spans[f.tracks(s.Format)[0]], last.Slew-s.Slew
		span.Start += codec.Ticks(step, media.DerivedSampleRate)
		// A step that is no slew may round the two sides of a join to different frames.
		if gap := out.Span.Start - span.Start - span.Duration; s != last && max(gap, -gap) == segmentaudio.FrameTicks {
			out.Span = manifest.Span{Start: out.Span.Start - gap, Duration: out.Span.Duration + gap}
		}
		content, err := w.Read(ctx, s)
		if err == nil {
			err = addFragment(&out, content[t.OriginalID()], step)
		}
		if err != nil && s == last { // the one before may have expired
			return nil, fmt.Errorf("read recorded audio: %w", err)
		}
	}
	fragment, err := c.Convert(ctx, w.Stream, &out)
	return &hls.Response{Type: "video/mp4", Pieces: [][]byte{fragment}}, err
}

func addFragment(to *segmentaudio.Segment, fragment []byte, delay time.Duration) error {
	tracks, err := new(bmff.Movie).FragmentParser([]uint32{1}).Parse(fragment, 0, len(fragment))
	if err != nil {
		return err
	}
	to.StartTrack(1, tracks[0].DTS+to.Source.Configs()[0].Ticks(delay))
	for _, s := range tracks[0].Samples {
		data, err := s.Slice(fragment, 0)
		if err != nil {
			return err
		}
		to.Add(data, int(s.Duration), 0, true)
	}
	return nil
}
