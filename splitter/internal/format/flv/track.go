package flv

import (
	"bytes"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
)

// A trackFormat is one configuration of a track's codec, with its RTP payload format. It is immutable.
type trackFormat struct {
	media.Track
	codec fourCC

	// writeVideo emits the packets of a video frame. It is nil for audio.
	writeVideo func(w *frames.Packetizer, p *packet, pts time.Duration, emit func(pkt []byte))
	// firstFrame returns the size of the first audio frame in data, or 0 if it is damaged, and its duration in ticks.
	firstFrame func(data []byte) (size, ticks int)
}

// videoFormat returns the format that a configuration describes, or nil for an unsupported codec. Without a
// configuration, the parameter sets must come in band.
func videoFormat(c fourCC, config []byte) *trackFormat {
	switch c {
	case h264:
		return nalFormat(c, bmff.NewNALTrack(rtp.H264, config))
	case h265:
		return nalFormat(c, bmff.NewNALTrack(rtp.H265, config))
	case av1:
		return av1Format(bytes.Clone(config[min(4, len(config)):]))
	}
	return nil
}

func nalFormat(c fourCC, t *bmff.Track) *trackFormat {
	return &trackFormat{Track: t.Track, codec: c,
		writeVideo: func(w *frames.Packetizer, p *packet, pts time.Duration, emit func([]byte)) {
			t.WriteFrame(w, &media.Frame{PTS: pts, Data: p.data}, emit)
		},
	}
}

// av1Format returns the format of AV1. Keyframes that lack a sequence header get the given one.
func av1Format(sequenceHeader []byte) *trackFormat {
	const temporalDelimiter, sequenceHeaderType = "\x12\x00", 1
	return &trackFormat{Track: media.VideoTrack(media.AV1), codec: av1,
		writeVideo: func(w *frames.Packetizer, p *packet, pts time.Duration, emit func([]byte)) {
			data := bytes.TrimPrefix(p.data, []byte(temporalDelimiter))
			if p.isKey && len(data) > 0 && data[0]>>3&15 != sequenceHeaderType {
				data = slices.Concat(sequenceHeader, data)
			}
			w.WriteAV1(data, p.isKey, uint32(rtp.Ticks(pts, 90000)), emit)
		},
	}
}

// audioFormat returns the format of an audio track, given its configuration or, if it has none, its first packet. It
// returns nil if the codec is unsupported or p does not suffice.
func audioFormat(p *packet) *trackFormat {
	switch {
	case p.codec == aac && p.isConfig():
		return aacFormat(p.data)
	case p.codec == opus:
		return opusFormat(p)
	case p.isConfig():
	case p.codec == mp3:
		return &trackFormat{Track: media.AudioTrack(media.MPEGAudio, 0, 0), codec: mp3, firstFrame: firstMPEGFrame}
	case p.codec == alaw:
		return g711Format(p, media.Alaw)
	case p.codec == mulaw:
		return g711Format(p, media.Mulaw)
	case p.codec == ac3, p.codec == eac3:
		return ac3Format(p)
	}
	return nil
}

func aacFormat(config []byte) *trackFormat {
	c, ok := codec.ParseAACConfig(config)
	if !ok {
		return nil
	}
	track, _ := media.AACTrack(config)
	return &trackFormat{Track: track, codec: aac,
		firstFrame: func(data []byte) (size, ticks int) {
			if len(data) > codec.MaxAACFrame {
				return 0, 0
			}
			return len(data), codec.AACFrameSamples(&c)
		},
	}
}

// The layout of the identification header of Opus (RFC 7845 §5.1).
const (
	opusChannelsAt = 9
	opusMappingAt  = 19
)

func opusFormat(p *packet) *trackFormat {
	const maxPacket = 62000 // RFC 6716 §3.4
	var mapping codec.OpusMapping
	if p.isConfig() && len(p.data) > opusMappingAt && p.data[opusChannelsAt] > 2 {
		mapping = p.data[opusMappingAt:min(len(p.data), opusMappingAt+2+int(p.data[opusChannelsAt]))]
	}
	return &trackFormat{Track: media.OpusTrack(mapping), codec: opus, firstFrame: func(data []byte) (size, ticks int) {
		if len(data) > maxPacket {
			return 0, 0
		}
		return len(data), frames.OpusTicks(data)
	}}
}

func firstMPEGFrame(data []byte) (size, ticks int) {
	h, ok := frames.MPEGHeader(data)
	if !ok {
		return 0, 0
	}
	return min(h.Size, len(data)), h.Ticks(90000)
}

// g711Format returns the format of G.711, which FLV has only at 8 kHz.
func g711Format(p *packet, c media.Codec) *trackFormat {
	const maxPacket = 1024
	channels := 1
	if p.isStereo {
		channels = 2
	}
	return &trackFormat{Track: media.AudioTrack(c, 8000, channels), codec: p.codec,
		firstFrame: func(data []byte) (size, ticks int) {
			size = min(len(data), maxPacket)
			return size, size / channels
		},
	}
}

func ac3Format(p *packet) *trackFormat {
	const maxFrame = 32 << 10 // with all substreams
	h, ok := codec.ParseAC3(p.data)
	if !ok {
		return nil
	}
	c := media.EAC3
	if p.codec == ac3 {
		c = media.AC3
	}
	return &trackFormat{Track: media.AudioTrack(c, h.Rate, h.Channels()), codec: p.codec,
		firstFrame: func(data []byte) (size, ticks int) { return min(len(data), maxFrame), h.Samples },
	}
}
