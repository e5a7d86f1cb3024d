package playout

import (
	"cmp"
	"fmt"
	"strings"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/vod/asset"
)

// A payloadFormat is the RTP payload format of a codec.
type payloadFormat struct {
	rtp         media.Track
	payloadType int
	setsMarker  bool // the last packet of a frame has the marker bit
	packetize   packetizeFunc
}

// A packetizeFunc emits the packets of a sample. Only their payloads are used.
type packetizeFunc func(p *frames.Packetizer, frame []byte, isKey bool, emit func(pkt []byte))

// newPacketizer returns a packetizer that leaves room for tunnel headers in an MTU of 1500 bytes. Its sizes must stay
// the same in every release, because edges that share a multicast group must send the same packets.
func newPacketizer() *frames.Packetizer {
	return &frames.Packetizer{Most: maxPayload, HeadersAreExtra: true}
}

const maxPayload = 1400

// formatOf returns the payload format of a track, or nil if its codec is not supported over RTP.
func formatOf(t *asset.Track) *payloadFormat {
	name, _, _ := strings.Cut(t.Codec, ".")
	switch name {
	case "avc1", "avc3":
		var profileLevel []byte
		if len(t.Sets) > 0 && len(t.Sets[0]) > 3 {
			profileLevel = t.Sets[0][1:4]
		}
		return &payloadFormat{media.NALTrack(rtp.H264, profileLevel, t.Sets), 96, true, nalPacketizer(rtp.H264, t.Sets)}
	case "hvc1", "hev1":
		return &payloadFormat{media.NALTrack(rtp.H265, nil, t.Sets), 96, true, nalPacketizer(rtp.H265, t.Sets)}
	case "av01":
		return &payloadFormat{media.VideoTrack(media.AV1), 96, true, packetizeAV1}
	case "vp09":
		return &payloadFormat{media.VideoTrack(media.VP9), 96, true, packetizeVP9}
	case "Opus":
		opus := media.OpusTrack(t.Config)
		opus.Config = cmp.Or(opus.Config, fmt.Sprintf("sprop-stereo=%d", min(t.Channels, 2)-1))
		return &payloadFormat{opus, 97, false, audioPacketizer(media.Opus)}
	case "ac-3":
		if t.Hertz > 0 {
			ac3 := media.AudioTrack("ac3", t.Hertz, t.Channels) // as RFC 4184 and earlier releases spell it
			return &payloadFormat{ac3, 97, true, audioPacketizer(media.AC3)}
		}
	case "ec-3":
		if t.Hertz > 0 {
			return &payloadFormat{media.AudioTrack(media.EAC3, t.Hertz, 0), 97, true, packetizeEAC3}
		}
	case "mp4a":
		if t.Codec == "mp4a.69" || t.Codec == "mp4a.6B" {
			return &payloadFormat{media.AudioTrack(media.MPEGAudio, 0, 0), 14, false, audioPacketizer(media.MPEGAudio)}
		}
		if aac, ok := media.AACTrack(t.Config); ok {
			return &payloadFormat{aac, 97, true, audioPacketizer(media.AAC)}
		}
	}
	return nil
}

// maxOpusFrameSize is the size of the largest Opus packet: 48 frames of 1275 bytes and a header (RFC 6716 §3.4).
const maxOpusFrameSize = 62000

// audioPacketizer returns the packetizer for an audio codec. It drops an oversized Opus frame, which is invalid and
// could overflow the length field of interleaved RTP.
func audioPacketizer(c frames.AudioCodec) packetizeFunc {
	return func(p *frames.Packetizer, frame []byte, _ bool, emit func([]byte)) {
		if c != frames.Opus || len(frame) <= maxOpusFrameSize {
			p.WriteAudio(c, frame, 0, emit)
		}
	}
}

// packetizeEAC3 emits the complete syncframes of a sample.
func packetizeEAC3(p *frames.Packetizer, frame []byte, _ bool, emit func([]byte)) {
	for h, ok := codec.ParseAC3(frame); ok && h.Size <= len(frame); h, ok = codec.ParseAC3(frame) {
		p.WriteAudio(frames.EAC3, frame[:h.Size], 0, emit)
		frame = frame[h.Size:]
	}
}

// nalPacketizer returns the packetizer for H.264 or H.265. It sends the parameter sets before every keyframe, because
// a viewer that joins a multicast group may have no other source for them.
func nalPacketizer(c rtp.Codec, sets [][]byte) packetizeFunc {
	return func(p *frames.Packetizer, frame []byte, isKey bool, emit func([]byte)) {
		if isKey && !codec.HasSPS(c, frame) {
			for _, nal := range sets {
				p.WriteNAL(c, nal, 0, false, emit)
			}
		}
		for nal := range codec.NALUnits(frame) {
			if len(nal) > codec.NALHeaderLen(c) && !codec.IsDelimiter(c, nal) && !codec.IsFiller(c, nal) {
				p.WriteNAL(c, nal, 0, false, emit)
			}
		}
	}
}

func packetizeAV1(p *frames.Packetizer, frame []byte, isKey bool, emit func([]byte)) {
	p.WriteAV1(frame, isKey, 0, emit)
}

func packetizeVP9(p *frames.Packetizer, frame []byte, isKey bool, emit func([]byte)) {
	p.WriteVP9(frame, isKey, 0, emit)
}
