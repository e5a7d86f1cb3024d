package segmentaudio

import (
	"bytes"
	"math"
	"slices"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mp4/audioentry"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/media/frames"
)

const (
	// FrameTicks is the step of the grid.
	FrameTicks = 1024
	// preRollFrames are encoded before a segment, for the decoder and the encoder's rate control to settle.
	preRollFrames = 15
	// PostRoll is how much audio the encoder needs after a segment: the overlap of its last frame, and its lookahead.
	PostRoll = 80 * time.Millisecond
	// leadIn is about how long before the pre-roll ffmpeg's input starts.
	leadIn = 4 * time.Second
	// commonPeriod is a whole number of samples at every usual rate.
	commonPeriod = 40 * time.Millisecond
)

var encoder = ffmpeg.Encoders[media.AAC]

// KeySuffix turns the key of a track into that of the derived one.
const KeySuffix = "-aac"

// Describe returns a result of media.Derive for a manifest.
func Describe(t media.Track) manifest.Track {
	const bandwidth = media.DerivedBitRate * 11 / 10 // with the boxes of MP4
	c := mp4.TrackConfig{Track: t, CodecString: "mp4a.40.2", SampleRate: media.DerivedSampleRate}
	c.Entry = audioentry.AAC(frames.AudioParamsOf(&c.Track).Config, c.SampleRate).Bytes()
	return manifest.Track{Track: c.Track, Init: mp4.InitSegmentOf(&c), Bandwidth: bandwidth}
}

// SpanOf returns the frames that stand for a range of time, in ticks of a derived track. Adjacent ranges have adjacent
// spans.
func SpanOf(from, to time.Duration) manifest.Span {
	onGrid := func(d time.Duration) int64 {
		return (codec.Ticks(max(d, 0), media.DerivedSampleRate) + FrameTicks/2) / FrameTicks * FrameTicks
	}
	return manifest.Span{Start: onGrid(from), Duration: onGrid(to) - onGrid(from)}
}

func timeOf(ticks int64) time.Duration { return media.Time(ticks, media.DerivedSampleRate) }

// A Segment collects the source of one converted segment. It is an index.SampleSink that keeps the frames in its Range.
type Segment struct {
	Source *mp4.InitSegment // of the one track
	Span   manifest.Span    // see SpanOf
	Number int64            // of the fragment

	next     int64   // the time of the next frame, in ticks of the source
	fraction float64 // of a tick, which next lacks
	previous []byte  // the frame before frames
	frames   []frame
}

type frame struct {
	data       []byte
	start, end int64
}

// Range returns the times between which the source is needed.
func (s *Segment) Range() (from, to time.Duration) {
	return timeOf(s.Span.Start - preRollFrames*FrameTicks), timeOf(s.Span.Start+s.Span.Duration) + PostRoll
}

// inputStart returns the time at which ffmpeg's input starts. Both tracks have a sample there. Otherwise each segment
// would be off by its own fraction of a sample, and the phase would jump at the joins.
func (s *Segment) inputStart() time.Duration {
	from, _ := s.Range()
	return (from - leadIn).Round(commonPeriod)
}

func (s *Segment) sourceTicks(d time.Duration) int64 { return s.Source.Configs()[0].Ticks(d) }

// Track sets the time of the next frame.
func (s *Segment) StartTrack(_ int, at int64) { s.next, s.fraction = at, 0 }

// advance moves past a frame. At 90 kHz, the duration of MPEG audio is rounded, by several samples per segment.
func (s *Segment) advance(data []byte, ticks int) {
	source, duration := s.Source.Configs()[0], float64(ticks)
	if h, ok := frames.MPEGHeader(data); ok && source.Codec == media.MPEGAudio {
		if exact := float64(h.Samples) * float64(source.ClockRate) / float64(h.Rate); math.Abs(exact-duration) < 1 {
			duration = exact
		}
	}
	whole := math.Round(s.fraction + duration)
	s.next, s.fraction = s.next+int64(whole), s.fraction+duration-whole
}

// Add adds a frame, unless its time has been passed.
func (s *Segment) Add(data []byte, ticks, _ int, _ bool) {
	from, to := s.Range()
	start := s.next
	s.advance(data, ticks)
	// The frame before a gap lasts to its end.
	isEarly := s.next <= s.sourceTicks(from) || start < s.sourceTicks(from-leadIn/2)
	switch n := len(s.frames); {
	case n > 0 && start <= s.frames[n-1].start:
	case isEarly:
		s.previous = append(s.previous[:0], data...)
	case start < s.sourceTicks(to):
		s.frames = append(s.frames, frame{bytes.Clone(data), start, s.next}) // data lies amid megabytes of video
	}
}

// input returns the MP4 file for ffmpeg, or nil if no frame starts near enough to be heard.
//
// It begins with two frames that are cut off again. They start the decoder, which for Vorbis takes two. ffmpeg fills
// the gap after them with silence, which puts the real frames at their exact time even if they start late.
func (s *Segment) input() []byte {
	from, _ := s.Range()
	if s.frames == nil || s.frames[len(s.frames)-1].start < s.sourceTicks(from) {
		return nil
	}
	primer := s.previous
	if primer == nil {
		primer = s.frames[0].data
	}
	all := slices.Concat([]frame{
		{data: primer, start: s.sourceTicks(s.inputStart())}, {data: primer, start: s.sourceTicks(from - leadIn*3/4)},
	}, s.frames)
	var b mp4.FragmentBuilder
	b.StartTrack(1, 0)
	for i, f := range all {
		if i+1 < len(all) {
			f.end = all[i+1].start
		}
		b.Add(f.data, int(f.end-f.start), 0, true)
	}
	return slices.Concat(s.Source.Bytes, b.Fragment(1))
}

// fragment cuts the segment out of ffmpeg's output, and pads it with silence. It has at least one frame.
func (s *Segment) fragment(output []byte) []byte {
	for range preRollFrames + encoder.Delay/FrameTicks {
		_, output = encoder.Cut(output)
	}
	var b mp4.FragmentBuilder
	b.StartTrack(1, s.Span.Start)
	for range max(s.Span.Duration/FrameTicks, 1) {
		var data []byte
		data, output = encoder.Cut(output)
		if data == nil {
			data = mp4.SilentStereo
		}
		b.Add(data, FrameTicks, 0, true)
	}
	return b.Fragment(s.Number)
}
