package asset

import (
	box "github.com/Eyevinn/mp4ff/mp4"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/ac3"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/mpegts"
)

// declared is a track of a transport stream as an MP4 would have it. It is an error if a player could not begin with what has come.
func declared(s *mpegts.ElementaryStream) (t track, err error) {
	entry, err := entryOf(s)
	if err != nil {
		return t, err
	}
	stsd := box.NewStsdBox()
	stsd.AddChild(entry)
	stored, name := storedAs(stsd)
	if stored == nil {
		return t, broken("no track is of a codec that players know: it has %q", name)
	}
	stored.Rate = s.Rate
	return track{TrackInfo: *stored, needs: needsOf(stsd), quiet: quietOf(stsd, int64(s.Rate))}, nil
}

func entryOf(s *mpegts.ElementaryStream) (box.Box, error) {
	if s.Sound == nil {
		return pictureEntry(s)
	}
	if len(s.Frames) == 0 || s.Rate <= 0 {
		return nil, broken("the audio track has no frames")
	}
	first := s.Frames[0].Data
	switch s.Sound.Voice {
	case frames.AAC:
		return soundEntry("mp4a", s.Sound.Channels, s.Rate, box.CreateEsdsBox(s.Sound.Config)), nil
	case frames.Opus:
		return soundEntry("Opus", 2, s.Rate, &box.DopsBox{OutputChannelCount: 2, PreSkip: 312, InputSampleRate: 48000}), nil
	case frames.MPEG:
		h, _ := frames.MPEGHeader(first)
		about := box.CreateEsdsBox(nil)
		about.DecConfigDescriptor.ObjectType, about.DecConfigDescriptor.DecSpecificInfo = 0x6b, nil
		return soundEntry("mp4a", h.Channels, h.Rate, about), nil
	case frames.AC3:
		return ac3Entry(first)
	}
	return nil, broken("no track is of a codec that players know: it has %q", s.Sound.Voice)
}

// soundEntry has no rate beyond 65535 Hz: decoders go by what the configuration says.
func soundEntry(kind string, channels, rate int, about box.Box) box.Box {
	if rate > 0xffff {
		rate = 0
	}
	return box.CreateAudioSampleEntryBox(kind, uint16(channels), 16, uint16(rate), about)
}

func ac3Entry(frame []byte) (box.Box, error) {
	h, _ := frames.AC3Header(frame)
	var sync ac3.SyncInfo
	var about ac3.BSI
	if err := sync.Unmarshal(frame); err != nil {
		return nil, broken("its sound cannot be read: %v", err)
	}
	if err := about.Unmarshal(frame[5:]); err != nil {
		return nil, broken("its sound cannot be read: %v", err)
	}
	d := &box.Dac3Box{FSCod: sync.Fscod, BSID: about.Bsid, BSMod: about.Bsmod, ACMod: about.Acmod, BitRateCode: sync.Frmsizecod >> 1}
	if about.LfeOn {
		d.LFEOn = 1
	}
	return soundEntry("ac-3", h.Channels, h.Rate, d), nil
}

// pictureEntry goes by the parameter sets of the first key frame.
func pictureEntry(s *mpegts.ElementaryStream) (box.Box, error) {
	look, err := lookOf(s)
	if err != nil {
		return nil, err
	}
	if s.Codec == rtp.H265 {
		about, err := box.CreateHvcC(look.SetsOfType(32), look.SetsOfType(33), look.SetsOfType(34), true, true, true, true)
		if err != nil {
			return nil, broken("its pictures cannot be read: %v", err)
		}
		return box.CreateVisualSampleEntryBox("hvc1", uint16(look.Width), uint16(look.High), about), nil
	}
	about, err := box.CreateAvcC(look.SetsOfType(7), look.SetsOfType(8), true)
	if err != nil {
		return nil, broken("its pictures cannot be read: %v", err)
	}
	return box.CreateVisualSampleEntryBox("avc1", uint16(look.Width), uint16(look.High), about), nil
}

func lookOf(s *mpegts.ElementaryStream) (*frames.VideoParams, error) {
	var sets [][]byte
	for _, f := range s.Frames {
		for unit := range f.NALUnits() {
			sets = s.Codec.UpdateParameterSets(sets, unit)
		}
		if !f.Key {
			continue
		}
		look, err := frames.ParseVideoParams(s.Codec, sets)
		if err != nil {
			return nil, broken("its pictures cannot be read: %v", err)
		}
		return look, nil
	}
	return nil, broken("the pictures have no key frame to begin with")
}
