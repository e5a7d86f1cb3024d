package mpegts

import (
	"slices"
	"strings"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
)

// A Stream holds the frames of one track in part of a stored transport stream.
type Stream struct {
	media.Track
	Audio *media.AudioParams // nil for other kinds, and for DTS

	// Frames are in decode order. They have only Data, IsKey, their unwrapped times and, for audio, a Duration.
	Frames    []media.Frame
	Positions []int // for each frame of a sparse track: how many frames of the first track precede it
}

// ReadMain demultiplexes consecutive pieces of a stored transport stream. It returns the first track of each codec in
// the first program with video, video tracks first, and skips damaged frames and those that refer to them. If near is
// positive, timestamps are unwrapped to be closest to it, in 90 kHz ticks. From a change of the AAC configuration on,
// frames keep their ADTS header.
func ReadMain(near int64, pieces ...[]byte) ([]Stream, error) {
	return readStreams(Demuxer{near: near}, pieces)
}

// ReadAll is like ReadMain, but returns every track: video, then audio with the main track first, then the sparse
// tracks, even without frames. It also sets their IDs. Those derive from the PID and the teletext page, and so are the
// same in every part of the stream.
func ReadAll(near int64, pieces ...[]byte) ([]Stream, error) {
	return readStreams(Demuxer{near: near, keepsAll: true}, pieces)
}

func (d *Demuxer) isReadingAll() bool { return d.collector != nil && d.keepsAll }

func readStreams(d Demuxer, pieces [][]byte) ([]Stream, error) {
	r := frameCollector{Demuxer: d, streams: map[streamKey]*collectedStream{}}
	r.collector = &r
	if r.psi.find(pieces...) == nil { // in advance, because frames may precede the PMT
		r.psi.guess(pieces...)
	}
	r.selectTracks() //nolint:errcheck // cannot fail before there are tracks
	for _, ts := range pieces {
		if err := r.Demux(ts); err != nil {
			return nil, err
		}
	}
	r.flushAll()
	var all []Stream
	for _, kind := range []media.Kind{media.Video, media.Audio} {
		for _, t := range r.tracks {
			s := r.streams[r.keyOf(t)]
			hasFrames := s != nil && len(s.Frames) > 0
			if hasFrames && t.format.Kind == kind && s.describe(s.track) {
				all = append(all, r.take(t))
			}
		}
	}
	if len(all) == 0 {
		return nil, r.explainNoTracks()
	}
	for _, t := range r.sparse {
		if s := r.stream(t); s != nil && s.describe(t) {
			all = append(all, r.take(t))
		}
	}
	return all, nil
}

// PSIPackets returns the PAT and PMT packets of ts that ReadMain needs to select a program, or nil if ts does not
// have enough.
func PSIPackets(ts []byte) (packets []byte) {
	var t psiParser
	return t.find(ts)
}

// A frameCollector collects the frames that a Demuxer finds, for readStreams.
type frameCollector struct {
	Demuxer
	streams map[streamKey]*collectedStream
}

// A streamKey identifies a collectedStream. For ReadMain, all tracks of a codec share one.
type streamKey struct {
	format *streamFormat
	id     int
}

func (r *frameCollector) keyOf(t *trackDemuxState) streamKey {
	if !r.keepsAll {
		return streamKey{format: t.format}
	}
	return streamKey{t.format, int(t.pid)<<12 | t.sparse.page}
}

// take removes and returns the stream of a track.
func (r *frameCollector) take(t *trackDemuxState) Stream {
	key := r.keyOf(t)
	s := r.streams[key].Stream
	delete(r.streams, key)
	s.ID = key.id
	return s
}

// A collectedStream holds the frames of one streamKey, and the track that they come from.
type collectedStream struct {
	Stream
	track *trackDemuxState
}

// setClockRate sets the rate of the stream's track. If a new PMT has moved the audio to one with another sample rate,
// earlier frames keep their ticks rather than their times, because VOD segments must be the same in every release.
func (s *Stream) setClockRate(rate int) {
	for i := 0; i < len(s.Frames) && rate != s.ClockRate; i++ {
		f := &s.Frames[i]
		f.DTS, f.Duration = media.Time(s.Ticks(f.DTS), rate), media.Time(s.Ticks(f.Duration), rate)
		f.PTS = f.DTS
	}
	s.ClockRate = rate
}

// describe sets the stream's track and audio configuration, and reports whether the stream is usable.
func (s *Stream) describe(t *trackDemuxState) bool {
	s.setClockRate(int(t.rate))
	s.Track = t.labeled()
	s.ClockRate, s.Language = int(t.rate), media.LanguageTag(s.Language)
	s.Audio = frames.AudioParamsOf(&s.Track)
	return s.Audio != nil || !t.isAudio() || s.Codec == media.DTS
}

// stream returns the stream that collects a track's frames. It returns nil if an earlier track with the same key has
// frames, such as another language.
func (r *frameCollector) stream(t *trackDemuxState) *Stream {
	s := r.streams[r.keyOf(t)]
	switch {
	case s != nil && (s.track == t || !slices.Contains(r.tracks, s.track)): // a new PMT may move it
		s.track = t
	case s == nil || t.index < s.track.index:
		s = &collectedStream{track: t}
		s.ClockRate = int(t.rate)
		r.streams[r.keyOf(t)] = s
	default:
		return nil
	}
	return &s.Stream
}

func (r *frameCollector) addAudio(t *trackDemuxState, data []byte, h pesHeader) {
	if s := r.stream(t); s != nil {
		s.addAudio(t, data, h.pts, h.hasPTS)
	}
}

func (r *frameCollector) addSparse(t *trackDemuxState, data []byte, pts int64) {
	s, position := r.stream(t), 0
	if s == nil {
		return
	}
	video := slices.IndexFunc(r.tracks, func(t *trackDemuxState) bool { return t.video != nil })
	if first := r.streams[r.keyOf(r.tracks[max(video, 0)])]; first != nil {
		position = len(first.Frames)
	}
	s.Frames = append(s.Frames, media.Frame{Data: slices.Clone(data), PTS: s.Time(pts), DTS: s.Time(pts), IsKey: true})
	s.Positions = append(s.Positions, position)
}

// addVideo adds a video frame, without its delimiters and filler data.
func (r *frameCollector) addVideo(t *trackDemuxState, f *videoFrame) {
	s, size := r.stream(t), 0
	if s == nil {
		return
	}
	for _, unit := range f.units {
		size += 4 + len(unit)
	}
	data := make([]byte, 0, size)
	for _, unit := range f.units {
		if !codec.IsDelimiter(t.video.codec, unit) && !codec.IsFiller(t.video.codec, unit) {
			data = codec.AppendNAL(data, unit)
		}
	}
	pts, dts := s.Time(t.pts), s.Time(t.pts-t.dtsOffset)
	s.Frames = append(s.Frames, media.Frame{Data: data, PTS: pts, DTS: dts, IsKey: f.isKey})
}

// An unsupportedCodecsError is an ErrNoSupportedTracks that names the tracks, such as "MPEG-2 video".
type unsupportedCodecsError []string

func (e unsupportedCodecsError) Error() string {
	return "no track has a supported codec; found " + strings.Join(e, " and ")
}

func (unsupportedCodecsError) Unwrap() error { return ErrNoSupportedTracks }

// explainNoTracks returns the error for a stream without frames.
func (r *frameCollector) explainNoTracks() error {
	supported, unsupported := r.Program()
	isSparse := func(m sdp.Media) bool { return m.Type != string(media.Video) && m.Type != string(media.Audio) }
	supported, unsupported = slices.DeleteFunc(supported, isSparse), slices.DeleteFunc(unsupported, isSparse)
	if len(supported) > 0 || len(unsupported) == 0 {
		return ErrNoSupportedTracks
	}
	var names unsupportedCodecsError
	for _, m := range unsupported {
		if name := m.Encoding + " " + m.Type; !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// ReadPacked is like ReadMain for HLS packed audio: AAC, AC-3 or MPEG audio after an ID3 timestamp.
func ReadPacked(near int64, pieces ...[]byte) ([]Stream, error) {
	b, at := codec.CutTimestampTags(slices.Concat(pieces...), 0)
	if near > 0 {
		at = codec.UnwrapPTS(at, near)
	}
	t := &trackDemuxState{rate: 90000, format: unlabeledFormat}
	s := &Stream{}
	s.addAudio(t, b, at, true)
	if len(s.Frames) == 0 || !s.describe(t) {
		return nil, ErrNoSupportedTracks
	}
	return []Stream{*s}, nil
}
