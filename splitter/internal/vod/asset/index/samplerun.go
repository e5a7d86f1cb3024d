package index

import (
	"math"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// A SampleRun is a sequence of consecutive samples of one track, with the DTS of the first in ticks.
type SampleRun struct {
	DTS     int64
	Samples []Sample
}

// A Sample is one video or audio frame with its timing, in the form that SampleSink.Add takes.
type Sample struct {
	Data                []byte
	Duration, PTSOffset int
	IsKey               bool
}

// Add appends a sample.
func (s *SampleRun) Add(data []byte, duration, ptsOffset int, isKey bool) {
	s.Samples = append(s.Samples, Sample{data, duration, ptsOffset, isKey})
}

// Emit passes the samples in s to sink, under the given track number.
func (s *SampleRun) Emit(sink SampleSink, number int) {
	if len(s.Samples) == 0 {
		return
	}
	sink.StartTrack(number, s.DTS)
	for _, x := range s.Samples {
		sink.Add(x.Data, x.Duration, x.PTSOffset, x.IsKey)
	}
}

// EndDTS returns the DTS at which the last sample ends.
func (s *SampleRun) EndDTS() int64 {
	at := s.DTS
	for _, x := range s.Samples {
		at += int64(x.Duration)
	}
	return at
}

// EndPTS returns the time at which presentation ends. With B-frames, the last sample does not determine it.
func (s *SampleRun) EndPTS() (end int64) {
	at := s.DTS
	for _, x := range s.Samples {
		at += int64(x.Duration)
		end = max(end, at+int64(x.PTSOffset))
	}
	return end
}

// FrameRate returns the number of samples per second, given the timescale.
func (s *SampleRun) FrameRate(timescale int) float64 {
	return codec.RoundFrameRate(float64(len(s.Samples)) / rtp.Duration(max(s.EndDTS()-s.DTS, 1), timescale).Seconds())
}

// Bitrate returns the bits per second of the samples in a segment, given the timescale.
func (s *SampleRun) Bitrate(timescale int) int64 {
	return MuxedBitrate(DataSize([]SampleRun{*s}), int64(len(s.Samples)), rtp.Duration(s.EndDTS()-s.DTS, timescale))
}

// DataSize returns the total size of the samples in some runs.
func DataSize(all []SampleRun) (size int64) {
	for _, s := range all {
		for _, x := range s.Samples {
			size += int64(len(x.Data))
		}
	}
	return size
}

// Extend appends the next run of the same track. The last sample's duration absorbs any gap or overlap.
func (s *SampleRun) Extend(next SampleRun) {
	switch {
	case len(s.Samples) == 0:
		*s = next
	case len(next.Samples) > 0:
		last := &s.Samples[len(s.Samples)-1]
		last.Duration = max(1, last.Duration+int(next.DTS-s.EndDTS()))
		s.Samples = append(s.Samples, next.Samples...)
	}
}

// Clip keeps only the samples with a DTS in [from, to).
func (s *SampleRun) Clip(from, to int64) {
	var some []Sample
	at, first := s.DTS, int64(0)
	for _, x := range s.Samples {
		if at >= from && at < to {
			if some == nil {
				first = at
			}
			some = append(some, x)
		}
		at += int64(x.Duration)
	}
	s.DTS, s.Samples = first, some
}

// MaxGapSeconds is the longest gap in an elementary stream that is not a timestamp discontinuity.
const MaxGapSeconds = 10

// MaxAudioLag is how much later than its video the audio may be muxed.
const MaxAudioLag = 2 * time.Second

// MaxStartGap is the time by which audio and video may start apart without any remedy. It covers encoder delays.
const MaxStartGap = 125 * time.Millisecond

// AudioTolerance is how far the start of an audio segment may differ from its time in the playlist.
const AudioTolerance = time.Second / 2

// FirstPTS returns the source PTS of the first sample of the first track that has any.
func FirstPTS(tracks []Track, runs []SampleRun) time.Duration {
	for i, x := range runs {
		if len(x.Samples) > 0 {
			return rtp.Duration(x.DTS+int64(x.Samples[0].PTSOffset), tracks[i].ClockRate)
		}
	}
	return 0
}

// PresentAt shifts the runs of a segment so that FirstPTS is at.
func PresentAt(tracks []Track, runs []SampleRun, at time.Duration) {
	shift := at - FirstPTS(tracks, runs)
	for i := range runs {
		runs[i].DTS += rtp.Ticks(shift, tracks[i].ClockRate)
	}
}

// SampleDuration clamps ticks to a valid duration.
func SampleDuration(ticks int64) int { return int(min(max(ticks, 1), math.MaxInt32)) }

// A Demuxer extracts the samples from a source segment.
type Demuxer interface {
	// Demux returns the samples of each track in source segment p, with edit lists applied. near is the segment's
	// approximate source timestamp, or 0 if unknown. It is used to resolve timestamp wraparound.
	Demux(p *FileRange, near time.Duration) ([]SampleRun, error)
}
