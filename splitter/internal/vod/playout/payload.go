package playout

import (
	"cmp"
	"fmt"
	"strings"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/vod/asset"
)

// A payloadFormat is the RTP payload format of a codec.
type payloadFormat struct {
	mediaType   string // "video" or "audio"
	payloadType int
	clockRate   int
	rtpmap      string // the value of a=rtpmap
	fmtp        string // the value of a=fmtp
	setsMarker  bool   // the last packet of a frame has the marker bit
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
		fmtp := codec.H264Fmtp(profileLevel, t.Sets)
		return &payloadFormat{"video", 96, 90000, "H264/90000", fmtp, true, nalPacketizer(rtp.H264, t.Sets)}
	case "hvc1", "hev1":
		fmtp := codec.H265Fmtp(t.Sets)
		return &payloadFormat{"video", 96, 90000, "H265/90000", fmtp, true, nalPacketizer(rtp.H265, t.Sets)}
	case "av01":
		return &payloadFormat{"video", 96, 90000, "AV1/90000", "", true, packetizeAV1}
	case "vp09":
		return &payloadFormat{"video", 96, 90000, "VP9/90000", "", true, packetizeVP9}
	case "Opus":
		rtpmap, fmtp := codec.OpusMapping(t.Config).SDP()
		fmtp = cmp.Or(fmtp, fmt.Sprintf("sprop-stereo=%d", min(t.Channels, 2)-1))
		return &payloadFormat{"audio", 97, 48000, rtpmap, fmtp, false, audioPacketizer(frames.Opus)}
	case "ac-3":
		if t.Hertz == 0 {
			return nil
		}
		rtpmap := fmt.Sprintf("ac3/%d/%d", t.Hertz, t.Channels)
		return &payloadFormat{"audio", 97, t.Hertz, rtpmap, "", true, audioPacketizer(frames.AC3)}
	case "ec-3":
		if t.Hertz == 0 {
			return nil
		}
		return &payloadFormat{"audio", 97, t.Hertz, fmt.Sprint("eac3/", t.Hertz), "", true, packetizeEAC3}
	case "mp4a":
		return mp4aFormat(t)
	}
	return nil
}

// mp4aFormat returns the payload format for an mp4a sample entry, which is AAC or MPEG audio.
func mp4aFormat(t *asset.Track) *payloadFormat {
	if t.Codec == "mp4a.69" || t.Codec == "mp4a.6B" {
		return &payloadFormat{"audio", 14, 90000, "MPA/90000", "", false, audioPacketizer(frames.MPEG)}
	}
	c, ok := codec.ParseAACConfig(t.Config)
	if !ok {
		return nil
	}
	rtpmap := codec.AACRTPMap(c.SampleRate, codec.AACChannels(&c))
	fmtp := codec.AACFmtp(t.Config)
	return &payloadFormat{"audio", 97, c.SampleRate, rtpmap, fmtp, true, audioPacketizer(frames.AAC)}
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
