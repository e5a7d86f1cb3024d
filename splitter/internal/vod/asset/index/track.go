package index

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/Eyevinn/mp4ff/hevc"
	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mp4/audioentry"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A Track is a track that was selected for playback.
type Track struct {
	mp4.TrackConfig
	Decoder   DecoderConfig
	SourceID  uint32      // in the source file
	DTSOffset int64       // added to the file's timestamps, in ticks
	Silence   Silence     // used for HLS and TS sources; a sampleTable has its own
	Warnings  *WarningSet // may be nil
	IsRevised bool        // earlier releases lacked the track or described it otherwise; see ReviseVersion
	Bitrate   int64       // peak bits per second; 0 if unknown

	omitted []TrackInfo // of an asset's first track: the tracks that are left out

	// ForeignFormat is the TrackInfo.Format of audio that is never served as it is, but that ffmpeg decodes.
	ForeignFormat string

	IsReselected bool // see the function of that name
	StartsLate   bool // the first part of an HLS or TS source lacks this audio track

	layout  codec.ADTSConfig // the AAC configuration, if each sample needs its program_config_element
	Framing bmff.NALFraming
	// InBandSets holds the parameter sets of each sample entry, in the form of a sample. It is nil unless they differ.
	InBandSets [][]byte
	// bareEntry is the sample entry if it lacks the parameter sets, until they have been read from a keyframe.
	bareEntry *box.VisualSampleEntryBox
}

// SetLabels takes what a player's menu shows from another description of the track.
func (t *Track) SetLabels(l media.Track) {
	t.Kind = cmp.Or(t.Kind, l.Kind)
	t.Language, t.Role, t.Label, t.IsDefault = l.Language, l.Role, l.Label, l.IsDefault
	t.IsRoleGuessed = l.IsRoleGuessed
}

// Normalize returns a sample in the form that the init segment declares. entry is the index of its sample entry.
func (t *Track) Normalize(data []byte, entry uint8, isKey bool) []byte {
	if t.layout.HasPCE() && len(data) > 0 {
		return t.layout.WithPCE(data)
	}
	data = t.Framing.Normalize(data)
	if !isKey || int(entry) >= len(t.InBandSets) || codec.HasSPS(t.Codec.RTP(), data) {
		return data
	}
	at := 0
	for nal := range codec.NALUnits(data) {
		if codec.IsDelimiter(t.Codec.RTP(), nal) {
			at = 4 + len(nal) // the access unit delimiter must stay first
		}
		break
	}
	return slices.Concat(data[:at], t.InBandSets[entry], data[at:])
}

// NewTrack returns the track for a sample entry and a timescale, or nil for an unsupported codec.
func NewTrack(entry box.Box, rate int) *Track {
	t := &Track{Silence: silenceFor(entry, int64(rate)), Warnings: &WarningSet{}}
	t.ClockRate, t.SampleRate = rate, rate
	if !t.Describe(entry) {
		return nil
	}
	return t
}

// NewForeignTrack returns a track with a ForeignFormat, given its encoded sample entry and its timescale.
func NewForeignTrack(labels media.Track, format string, entry []byte, rate int) *Track {
	t := &Track{ForeignFormat: format, Warnings: &WarningSet{}}
	t.Entry, t.ClockRate, t.SampleRate = entry, rate, rate
	t.SetLabels(labels)
	return t
}

// Describe sets the fields of t that follow from its sample entry. It reports whether the codec is supported.
func (t *Track) Describe(entry box.Box) bool {
	t.Decoder, t.bareEntry = decoderConfig(entry), nil
	switch x := entry.(type) {
	case *box.VisualSampleEntryBox:
		t.Kind, t.CodecString = media.Video, videoCodec(x)
		if c := bmff.NALCodec(x); c != rtp.Other {
			params, err := media.ParseVideoParams(c, t.Decoder.Sets)
			if errors.Is(err, codec.ErrNoParameterSets) {
				t.bareEntry = x
			} else if err == nil && min(x.Width, x.Height) == 0 {
				x.Width, x.Height = uint16(params.Width), uint16(params.Height)
			}
		}
		if t.Width, t.Height = int(x.Width), int(x.Height); t.Width == 0 || t.Height == 0 {
			return false
		}
	case *box.AudioSampleEntryBox:
		t.Channels = channelCount(x, t.Decoder.Config)
		x = t.moveLayoutInBand(x)
		entry, t.Kind, t.CodecString = x, media.Audio, AudioCodec(x)
	}
	var b bytes.Buffer
	if t.CodecString == "" || entry.Encode(&b) != nil {
		return false
	}
	t.Codec, t.Entry = media.CodecOf(t.CodecString), b.Bytes()
	return true
}

// channelCount returns the channels of the decoder configuration. Many muxers write 2 in the sample entry itself.
func channelCount(x *box.AudioSampleEntryBox, config []byte) (n int) {
	if aac, ok := media.AACTrack(config); ok && x.Type() == "mp4a" {
		n = aac.Channels
	} else if x.Dac3 != nil {
		n, _ = x.Dac3.ChannelInfo()
	} else if x.Dec3 != nil && len(x.Dec3.EC3Subs) > 0 {
		n, _ = x.Dec3.ChannelInfo()
	}
	return cmp.Or(n, int(x.ChannelCount))
}

// videoCodec returns the RFC 6381 codec string of a sample entry, or "" if no browser supports the codec.
func videoCodec(x *box.VisualSampleEntryBox) string {
	switch {
	case x.AvcC != nil:
		return fmt.Sprintf("%s.%02X%02X%02X", x.Type(), x.AvcC.AVCProfileIndication, x.AvcC.ProfileCompatibility,
			x.AvcC.AVCLevelIndication)
	case x.HvcC != nil:
		x.SetType("hvc1") // AVPlayer rejects hev1, and all parameter sets are in the entry
		return hevc.CodecString("hvc1", hevcProfile(x.HvcC))
	case bmff.NALCodec(x) != rtp.Other:
		return x.Type() // until Builder.completeEntry has found the parameter sets
	case x.Av1C != nil:
		depth, tier := 8, "M"
		if x.Av1C.HighBitdepth == 1 {
			depth += 2 + 2*int(x.Av1C.TwelveBit)
		}
		if x.Av1C.SeqTier0 == 1 {
			tier = "H"
		}
		return fmt.Sprintf("av01.%d.%02d%s.%02d", x.Av1C.SeqProfile, x.Av1C.SeqLevelIdx0, tier, depth)
	case x.VppC != nil && x.Type() == "vp09":
		return fmt.Sprintf("vp09.%02d.%02d.%02d", x.VppC.Profile, x.VppC.Level, x.VppC.BitDepth)
	}
	return ""
}

// hevcProfile returns an SPS with the profile, tier and level of a decoder configuration record. It prefers the real
// SPS, because some muxers leave the record's copy empty.
func hevcProfile(c *box.HvcCBox) *hevc.SPS {
	for _, set := range c.GetNalusForType(hevc.NALU_SPS) {
		if sps, err := hevc.ParseSPSNALUnit(set); err == nil {
			return sps
		}
	}
	return &hevc.SPS{ProfileTierLevel: hevc.ProfileTierLevel{
		GeneralProfileSpace: c.GeneralProfileSpace, GeneralTierFlag: c.GeneralTierFlag,
		GeneralProfileIDC: c.GeneralProfileIDC, GeneralProfileCompatibilityFlags: c.GeneralProfileCompatibilityFlags,
		GeneralConstraintIndicatorFlags: c.GeneralConstraintIndicatorFlags, GeneralLevelIDC: c.GeneralLevelIDC,
	}}
}

// AudioCodec is like videoCodec for audio.
func AudioCodec(x *box.AudioSampleEntryBox) string {
	switch x.Type() {
	case "Opus", "ac-3", "ec-3", "fLaC":
		return x.Type()
	case "mp4a":
		if x.Esds == nil || x.Esds.DecConfigDescriptor == nil {
			return ""
		}
		d := x.Esds.DecConfigDescriptor
		if d.ObjectType != 0x40 {
			return fmt.Sprintf("mp4a.%02X", d.ObjectType)
		}
		if d.DecSpecificInfo == nil || len(d.DecSpecificInfo.DecConfig) < 2 {
			return ""
		}
		config := d.DecSpecificInfo.DecConfig
		typ := int(config[0] >> 3)
		if typ == 31 {
			typ = 32 + int(config[0]&7)<<3 + int(config[1]>>5)
		}
		return fmt.Sprintf("mp4a.40.%d", typ)
	}
	return ""
}

// moveLayoutInBand returns the sample entry that players get for x. Chromium refuses a program_config_element in an
// esds box, so the entry then declares a standard layout, and normalize puts the element into each sample.
func (t *Track) moveLayoutInBand(x *box.AudioSampleEntryBox) *box.AudioSampleEntryBox {
	config, _ := codec.ParseAACConfig(t.Decoder.Config)
	a, ok := codec.ADTSOf(t.Decoder.Config)
	if !ok || !a.HasPCE() || config.FrameLengthFlag || x.Type() != "mp4a" {
		return x
	}
	t.layout, t.IsRevised, t.Silence.Frame = a, true, a.WithPCE(a.Silence())
	return audioentry.AAC(t.Decoder.Config, a.SampleRate()).AudioSampleEntryBox
}

// IsAudio reports whether t is an audio track.
func (t Track) IsAudio() bool { return t.Kind == media.Audio }

// IsCompatible reports whether a decoder that was set up for t can also decode o.
func (t Track) IsCompatible(o Track) bool {
	return t.CodecString == o.CodecString && t.ClockRate == o.ClockRate && t.Width == o.Width && t.Height == o.Height &&
		t.Framing == o.Framing && reflect.DeepEqual(t.Decoder, o.Decoder)
}

// ErrBadParameterSets is the error of video that cannot start a decoder.
var ErrBadParameterSets = Malformed("the video has no valid parameter sets (SPS and PPS)")
