package playout

import (
	"cmp"
	"fmt"
	"strings"

	"weir/proxy/rtp"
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
	packetize   func(frame []byte, isKey bool, emit emitPayloadFunc)
}

// emitPayloadFunc receives an RTP payload as a header and a body. It copies both.
type emitPayloadFunc func(head, body []byte)

// maxPayload leaves room for tunnel headers in an MTU of 1500 bytes.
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
		return &payloadFormat{"audio", 97, 48000, rtpmap, fmtp, false, packetizeOpus}
	case "ac-3":
		if t.Hertz == 0 {
			return nil
		}
		rtpmap := fmt.Sprintf("ac3/%d/%d", t.Hertz, t.Channels)
		return &payloadFormat{"audio", 97, t.Hertz, rtpmap, "", true, packetizeAC3}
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
		return &payloadFormat{"audio", 14, 90000, "MPA/90000", "", false, packetizeMPEGAudio}
	}
	c, ok := codec.ParseAACConfig(t.Config)
	if !ok {
		return nil
	}
	rtpmap := codec.AACRTPMap(c.SampleRate, codec.AACChannels(&c))
	return &payloadFormat{"audio", 97, c.SampleRate, rtpmap, codec.AACFmtp(t.Config), true, packetizeAAC}
}

// maxOpusFrameSize is the size of the largest Opus packet: 48 frames of 1275 bytes and a header (RFC 6716 §3.4).
const maxOpusFrameSize = 62000

// packetizeOpus emits a frame as one packet. It drops an oversized frame, which is invalid and could overflow the
// length field of interleaved RTP.
func packetizeOpus(frame []byte, _ bool, emit emitPayloadFunc) {
	if len(frame) <= maxOpusFrameSize {
		emit(nil, frame)
	}
}

// fragment splits a frame into parts of up to maxPayload bytes, and passes each with its offset.
func fragment(frame []byte, do func(at int, part []byte)) {
	for at := 0; at < len(frame); at += maxPayload {
		do(at, frame[at:min(at+maxPayload, len(frame))])
	}
}

// packetizeAAC follows RFC 3640 §3.3.6: every fragment carries the size of the whole frame.
func packetizeAAC(frame []byte, _ bool, emit emitPayloadFunc) {
	head := codec.AppendAACHeader(nil, len(frame))
	fragment(frame, func(_ int, part []byte) { emit(head, part) })
}

// packetizeMPEGAudio follows RFC 2250 §3.5.
func packetizeMPEGAudio(frame []byte, _ bool, emit emitPayloadFunc) {
	fragment(frame, func(at int, part []byte) { emit(codec.AppendMPEGAudioHeader(nil, at), part) })
}

// packetizeAC3 follows RFC 4184 §4.1.
func packetizeAC3(frame []byte, _ bool, emit emitPayloadFunc) {
	fragment(frame, func(at int, part []byte) { emit(codec.AppendAC3Header(nil, len(frame), at, maxPayload), part) })
}

// packetizeEAC3 follows RFC 4598 §4.1. Each syncframe of a sample is fragmented on its own.
func packetizeEAC3(frame []byte, _ bool, emit emitPayloadFunc) {
	for h, ok := codec.ParseAC3(frame); ok && h.Size <= len(frame); h, ok = codec.ParseAC3(frame) {
		head := codec.AppendEAC3Header(nil, h.Size, maxPayload)
		fragment(frame[:h.Size], func(_ int, part []byte) { emit(head, part) })
		frame = frame[h.Size:]
	}
}

// packetizeVP9 follows RFC 9628 §4.2, without picture IDs.
func packetizeVP9(frame []byte, isKey bool, emit emitPayloadFunc) {
	fragment(frame, func(at int, part []byte) {
		descriptor := byte(0)
		if !isKey {
			descriptor |= 0x40
		}
		if at == 0 {
			descriptor |= 0x08
		}
		if at+len(part) == len(frame) {
			descriptor |= 0x04
		}
		emit([]byte{descriptor}, part)
	})
}
