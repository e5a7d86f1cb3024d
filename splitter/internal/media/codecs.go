package media

import (
	"cmp"
	"strings"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// CodecOf returns the codec of an RFC 6381 codec string, or "" if it is unknown.
func CodecOf(codecString string) Codec {
	entry, rest, _ := strings.Cut(codecString, ".")
	objectType, _, _ := strings.Cut(rest, ".")
	return cmp.Or(entryCodecs[entry], entryCodecs[entry+"."+objectType])
}

// Schemes of emsg boxes.
const (
	ID3Scheme    = "https://aomedia.org/emsg/ID3"
	SCTE35Scheme = "urn:scte:scte35:2013:bin" // SCTE 214-3
)

// entryCodecs has the codecs by the type of their MP4 sample entry, and for mp4a by object type.
var entryCodecs = map[string]Codec{
	"avc1": H264, "avc3": H264, "hvc1": H265, "hev1": H265, "av01": AV1, "vp09": VP9,
	"Opus": Opus, "ac-3": AC3, "ec-3": EAC3, "fLaC": FLAC,
	"mp4a.40": AAC, "mp4a.66": AAC, "mp4a.67": AAC, "mp4a.68": AAC, "mp4a.69": MPEGAudio, "mp4a.6B": MPEGAudio,
}

// VideoTrack returns a video track whose configuration is in band.
func VideoTrack(c Codec) Track {
	t := Track{Kind: Video, Codec: c, ClockRate: 90000}
	if c == H264 {
		t.Config = codec.H264Fmtp(nil, nil)
	}
	return t
}

// NALTrack returns an H.264 or H.265 track. profileLevel is used for H.264, as in codec.H264Fmtp.
func NALTrack(c rtp.Codec, profileLevel []byte, sets [][]byte) Track {
	if c == rtp.H265 {
		return Track{Kind: Video, Codec: H265, ClockRate: 90000, Config: codec.H265Fmtp(sets)}
	}
	return Track{Kind: Video, Codec: H264, ClockRate: 90000, Config: codec.H264Fmtp(profileLevel, sets)}
}

// AudioTrack returns a track of a codec that needs no configuration: MPEG audio, AC-3, E-AC-3 or G.711.
func AudioTrack(c Codec, sampleRate, channels int) Track {
	switch c {
	case MPEGAudio: // RFC 2250 §3
		sampleRate, channels = 90000, 0
	case EAC3: // RFC 4598 §5.2
		channels = 0
	}
	return Track{Kind: Audio, Codec: c, ClockRate: sampleRate, Channels: channels}
}

// SparseTrack returns a track of a sparse codec. clockRate is that of the track whose timestamps it uses.
func SparseTrack(c Codec, clockRate int) Track {
	if c == WebVTT {
		return Track{Kind: Text, Codec: c, ClockRate: clockRate}
	}
	return Track{Kind: Data, Codec: c, ClockRate: clockRate}
}

// AACTrack returns the track for an AudioSpecificConfig, unless that is invalid.
func AACTrack(config []byte) (t Track, ok bool) {
	c, ok := codec.ParseAACConfig(config)
	return Track{
		Kind: Audio, Codec: AAC, ClockRate: c.SampleRate, Channels: codec.AACChannels(&c), Config: codec.AACFmtp(config),
	}, ok
}

// OpusTrack returns the track for a channel mapping. RFC 7587 covers only a single stream; for several, it uses the
// multiopus format of libwebrtc, which GStreamer and gortsplib know too.
func OpusTrack(m codec.OpusMapping) Track {
	t := Track{Kind: Audio, Codec: Opus, ClockRate: 48000, Channels: m.Channels(), Config: m.Fmtp()}
	if t.Config != "" {
		t.Codec = MultiOpus
	}
	return t
}

// CanFollow reports whether a player that was set up for o can play t. Video parameter sets may differ, because they
// are sent in band.
func (t *Track) CanFollow(o *Track) bool {
	hasSameFormat := t.Codec == o.Codec && t.ClockRate == o.ClockRate && t.Channels == o.Channels
	return hasSameFormat && (t.Kind == Video || t.Config == o.Config)
}
