package dash

import (
	"context"
	"slices"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/subtitle"
)

// A trackName identifies a track in file names: by its index in the init segment, or by its key in the mp4.Program.
type trackName string

var muxedTracks = []trackName{"0", "1"}

var wvtt = &mp4.TrackConfig{Track: media.SparseTrack(media.WebVTT, subtitle.Timescale), CodecString: "wvtt"}

// A track is one track of a segment.
type track struct {
	*mp4.TrackConfig
	segment *hls.Segment
	index   int               // in the init segment, or in the program
	further *mp4.ProgramTrack // nil for a track of the init segment
	lead    int64             // ticks by which its first frame starts early; see leadOver
}

func trackOf(s *hls.Segment, name trackName) (t track, ok bool) {
	if i := slices.Index(muxedTracks, name); i >= 0 && i < len(s.Head.Configs()) {
		return track{s.Head.Configs()[i], s, i, nil, 0}, true
	}
	i := s.Program.Track(string(name))
	if i < 0 {
		return t, false
	}
	t = track{wvtt, s, i, &s.Program.Tracks[i], 0}
	if t.further.Init != nil {
		t.TrackConfig = t.further.Init.Configs()[0]
	}
	return t, true
}

// offeredTracks returns the tracks of a segment that the MPD lists.
func offeredTracks(s *hls.Segment) []trackName {
	all := slices.Clip(muxedTracks[:len(s.Head.Configs())])
	for _, t := range slices.Concat(s.Offered()) {
		if !t.IsMuxed {
			all = append(all, trackName(t.Key))
		}
	}
	return all
}

func (t *track) init() []byte {
	if t.Kind == media.Text {
		return subtitle.WVTTInit(t.further.Language)
	}
	return mp4.InitSegmentOf(t.TrackConfig).Bytes
}

// samples returns the video or the audio.
func (t *track) samples() *mp4.TrackRun {
	if t.further != nil {
		return &t.segment.ProgramTracks()[t.index]
	}
	return &t.segment.Tracks()[t.index]
}

// offset returns manifest time minus media time.
func (t *track) offset() time.Duration { return time.Duration(t.segment.Zero.UnixNano()) }

// span returns the start and the duration on the manifest's timeline, in the track's ticks. The duration is 0 if the
// track has no samples. It leaves out an overlap with the next segment, which VLC would otherwise skip.
func (t *track) span() (at, duration int64) {
	overlap := t.segment.Dates().Overlap
	if t.Kind == media.Text {
		start := t.offset() + t.segment.Start
		return start.Milliseconds(), (start + t.segment.Lasts - overlap).Milliseconds() - start.Milliseconds()
	}
	at, duration = t.samples().Span()
	offset, nextOffset := codec.Ticks(t.offset(), t.ClockRate), codec.Ticks(t.offset()-overlap, t.ClockRate)
	return at + offset, max(duration+nextOffset-offset, 0)
}

// spanOf is track.span for a track that the segment may lack.
func spanOf(s *hls.Segment, name trackName) (at, duration int64) {
	if t, ok := trackOf(s, name); ok {
		return t.span()
	}
	return 0, 0
}

// content returns the media segment of a track. The first track has the ID3 tags.
func (mux *Muxer) content(ctx context.Context, t track) ([][]byte, error) {
	s, offset := t.segment, t.offset()
	if t.Kind == media.Text {
		cues := mux.source.Cues(ctx, s, t.further.Key)
		for i := range cues {
			cues[i].Start, cues[i].End = cues[i].Start+offset, cues[i].End+offset
		}
		return [][]byte{subtitle.WVTTSegment(s.Number, cues, s.Start+offset, s.Start+s.Lasts+offset)}, nil
	}
	samples := t.samples()
	if t.lead > 0 {
		samples = samples.Advance(t.lead)
	}
	if err := samples.Await(ctx); err != nil {
		return nil, err
	}
	pieces := samples.Fragment(s.Number, codec.Ticks(offset, t.ClockRate))
	if t.hasID3() {
		return append(s.ID3Boxes(offset), pieces...), nil
	}
	return pieces, nil
}

func (t *track) hasID3() bool {
	isFirst := t.further == nil && t.index == 0
	return isFirst && t.segment.Program != nil && t.segment.Program.HasID3
}

// ticksAt returns the manifest time of t.
func ticksAt(t time.Time, rate int) int64 { return codec.Ticks(time.Duration(t.UnixNano()), rate) }
