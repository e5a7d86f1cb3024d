package tsfile

import (
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mp4/audioentry"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/vod/asset/index"
)

// tsTrack describes an elementary stream as an MP4 track. It fails if the frames do not suffice to start a decoder.
func tsTrack(s *mpegts.Stream) (t index.Track, err error) {
	if s.Codec == media.DTS { // the decoder finds the channels
		entry := audioentry.DTS(s.ClockRate, 2).Bytes()
		return *index.NewForeignTrack(s.Track, index.StreamFormat(s.Track), entry, s.ClockRate), nil
	}
	entry, err := tsSampleEntry(s)
	if err != nil {
		return t, err
	}
	described := index.NewTrack(entry, s.ClockRate)
	if described == nil {
		return t, index.Malformed("no track has a supported codec; found %q", entry.Type())
	}
	if described.IsAudio() {
		run := newSampleRun(s, index.MaxGapSeconds*time.Second)
		described.Bitrate = run.Bitrate(s.ClockRate)
		a := s.Audio.ADTS
		if a.HasPCE() {
			described.Silence.Frame = a.WithPCE(a.Silence())
		}
		described.IsRevised = a.HasPCE() || s.Codec == media.EAC3 || s.Codec == media.MultiOpus
	}
	return *described, nil
}

func tsSampleEntry(s *mpegts.Stream) (box.Box, error) {
	if s.Kind == media.Video {
		return videoEntry(s)
	}
	switch first := s.Frames[0].Data; s.Audio.Codec {
	case media.AAC:
		return audioentry.AAC(s.Audio.Config, s.ClockRate).AudioSampleEntryBox, nil
	case media.Opus:
		return audioentry.Opus(s.Audio.Config).AudioSampleEntryBox, nil
	case media.MPEGAudio:
		h, _ := frames.MPEGHeader(first)
		return audioentry.MPEG(&h).AudioSampleEntryBox, nil
	default:
		return audioentry.AC3(first).AudioSampleEntryBox, nil
	}
}

// videoEntry builds a sample entry from the parameter sets of the first keyframe. It has a pasp box if the pixels are
// not square.
func videoEntry(s *mpegts.Stream) (box.Box, error) {
	params, err := videoParams(s)
	if err != nil {
		return nil, err
	}
	config, err := bmff.NewConfigBox(params.Codec, params.Sets)
	if err != nil {
		return nil, index.ErrBadParameterSets
	}
	entry := box.CreateVisualSampleEntryBox("avc1", uint16(params.Width), uint16(params.Height), config)
	if s.Codec == media.H265 {
		entry.SetType("hvc1")
	}
	if h, v, ok := codec.PixelAspect(params.H264, params.H265); ok {
		entry.AddChild(&box.PaspBox{HSpacing: uint32(h), VSpacing: uint32(v)})
	}
	return entry, nil
}

func videoParams(s *mpegts.Stream) (*media.VideoParams, error) {
	var sets [][]byte
	for _, f := range s.Frames {
		for unit := range codec.NALUnits(f.Data) {
			sets = s.Codec.RTP().UpdateParameterSets(sets, unit)
		}
		if !f.IsKey {
			continue
		}
		params, err := media.ParseVideoParams(s.Codec.RTP(), sets)
		if err != nil {
			return nil, index.ErrBadParameterSets
		}
		return params, nil
	}
	return nil, index.Malformed("the video has no keyframe")
}
