package playout

import (
	"cmp"
	"fmt"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/vod/asset/index"
)

// A payloadFormat is the RTP payload format of a codec.
type payloadFormat struct {
	rtp         media.Track
	payloadType int
	setsMarker  bool // the last packet of a frame has the marker bit
}

// newPacketizer returns a packetizer that leaves room for tunnel headers in an MTU of 1500 bytes. Its sizes must stay
// the same in every release, because edges that share a multicast group must send the same packets.
func newPacketizer() *frames.Packetizer {
	return &frames.Packetizer{Most: maxPayload, HeadersAreExtra: true}
}

const maxPayload = 1400

// lowerCaseAC3 is media.AC3 as RFC 4184 and earlier releases spell it.
const lowerCaseAC3 media.Codec = "ac3"

// formatOf returns the payload format of a track, or nil if its codec is not supported over RTP.
func formatOf(c media.Codec, t index.DecoderConfig) *payloadFormat {
	switch c {
	case media.H264, media.H265:
		var profileLevel []byte
		if len(t.Sets) > 0 && len(t.Sets[0]) > 3 {
			profileLevel = t.Sets[0][1:4]
		}
		return &payloadFormat{media.NALTrack(c.RTP(), profileLevel, t.Sets), 96, true}
	case media.AV1, media.VP9:
		return &payloadFormat{media.VideoTrack(c), 96, true}
	case media.Opus:
		opus := media.OpusTrack(t.Config)
		opus.Config = cmp.Or(opus.Config, fmt.Sprintf("sprop-stereo=%d", min(t.Channels, 2)-1))
		return &payloadFormat{opus, 97, false}
	case media.AC3:
		if t.Hertz > 0 {
			return &payloadFormat{media.AudioTrack(lowerCaseAC3, t.Hertz, t.Channels), 97, true}
		}
	case media.EAC3:
		if t.Hertz > 0 {
			return &payloadFormat{media.AudioTrack(media.EAC3, t.Hertz, 0), 97, true}
		}
	case media.MPEGAudio:
		return &payloadFormat{media.AudioTrack(c, 0, 0), 14, false}
	case media.AAC, "": // also an unknown object type with a valid AAC configuration
		if aac, ok := media.AACTrack(t.Config); ok {
			return &payloadFormat{aac, 97, true}
		}
	}
	return nil
}

// maxOpusFrameSize is the size of the largest Opus packet: 48 frames of 1275 bytes and a header (RFC 6716 §3.4).
const maxOpusFrameSize = 62000

// packetize emits the packets of a sample. Only their payloads are used.
func (t *track) packetize(p *frames.Packetizer, frame []byte, isKey bool, emit func(pkt []byte)) {
	switch c := t.rtp.Codec; c {
	case media.H264, media.H265:
		t.packetizeNALs(p, frame, isKey, emit)
	case media.AV1:
		p.WriteAV1(frame, isKey, 0, emit)
	case media.VP9:
		p.WriteVP9(frame, isKey, 0, emit)
	case lowerCaseAC3:
		p.WriteAudio(media.AC3, frame, 0, emit)
	case media.EAC3: // only complete syncframes
		for h, ok := codec.ParseAC3(frame); ok && h.Size <= len(frame); h, ok = codec.ParseAC3(frame) {
			p.WriteAudio(c, frame[:h.Size], 0, emit)
			frame = frame[h.Size:]
		}
	case media.Opus, media.MultiOpus:
		if len(frame) <= maxOpusFrameSize { // a larger one could overflow the length field of interleaved RTP
			p.WriteAudio(media.Opus, frame, 0, emit)
		}
	default:
		p.WriteAudio(c, frame, 0, emit)
	}
}

// packetizeNALs sends the parameter sets before every keyframe, because a viewer that joins a multicast group may have
// no other source for them.
func (t *track) packetizeNALs(p *frames.Packetizer, frame []byte, isKey bool, emit func([]byte)) {
	c := t.rtp.Codec.RTP()
	if isKey && !codec.HasSPS(c, frame) {
		for _, nal := range t.sets {
			p.WriteNAL(c, nal, 0, false, emit)
		}
	}
	for nal := range codec.NALUnits(frame) {
		if len(nal) > codec.NALHeaderLen(c) && !codec.IsDelimiter(c, nal) && !codec.IsFiller(c, nal) {
			p.WriteNAL(c, nal, 0, false, emit)
		}
	}
}
