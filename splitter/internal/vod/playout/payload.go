package playout

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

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
	packetize   func(frame []byte, isKey bool, emit emitFunc)
}

// emitFunc receives an RTP payload as a header and a body. It copies both.
type emitFunc func(head, body []byte)

// maxPayload leaves room for tunnel headers in an MTU of 1500 bytes.
const maxPayload = 1400

// formatOf returns the payload format of a track, or nil if its codec is not supported over RTP.
func formatOf(t *asset.Track) *payloadFormat {
	name, _, _ := strings.Cut(t.Codec, ".")
	switch name {
	case "avc1", "avc3":
		return &payloadFormat{"video", 96, 90000, "H264/90000", aboutH264(t.Sets), true, h264.cutter(t.Sets)}
	case "hvc1", "hev1":
		return &payloadFormat{"video", 96, 90000, "H265/90000", aboutH265(t.Sets), true, h265.cutter(t.Sets)}
	case "av01":
		return &payloadFormat{"video", 96, 90000, "AV1/90000", "", true, packetizeAV1}
	case "vp09":
		return &payloadFormat{"video", 96, 90000, "VP9/90000", "", true, packetizeVP9}
	case "Opus":
		return &payloadFormat{"audio", 97, 48000, "opus/48000/2", fmt.Sprintf("sprop-stereo=%d", min(t.Channels, 2)-1), false, packetizeOpus}
	case "ac-3":
		if t.Hertz == 0 {
			return nil
		}
		return &payloadFormat{"audio", 97, t.Hertz, fmt.Sprintf("ac3/%d/%d", t.Hertz, t.Channels), "", true, packetizeAC3}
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
	var c mpeg4audio.AudioSpecificConfig
	if c.Unmarshal(t.Config) != nil || c.SampleRate == 0 {
		return nil
	}
	descriptor := "streamtype=5;profile-level-id=1;mode=AAC-hbr;sizelength=13;indexlength=3;indexdeltalength=3;config=" + hex.EncodeToString(t.Config)
	return &payloadFormat{"audio", 97, c.SampleRate, fmt.Sprintf("MPEG4-GENERIC/%d/%d", c.SampleRate, max(1, c.ChannelCount)), descriptor, true, packetizeAAC}
}

func aboutH264(sets [][]byte) string {
	descriptor := "packetization-mode=1"
	if len(sets) > 0 && len(sets[0]) > 3 {
		descriptor += ";profile-level-id=" + strings.ToUpper(hex.EncodeToString(sets[0][1:4]))
	}
	if all := inText(sets, func([]byte) bool { return true }); all != "" {
		descriptor += ";sprop-parameter-sets=" + all
	}
	return descriptor
}

func aboutH265(sets [][]byte) string {
	var all []string
	for i, name := range []string{"vps", "sps", "pps"} {
		if text := inText(sets, func(set []byte) bool { return set[0]>>1&63 == byte(32+i) }); text != "" {
			all = append(all, "sprop-"+name+"="+text)
		}
	}
	return strings.Join(all, ";")
}

func inText(sets [][]byte, takes func([]byte) bool) string {
	var all []string
	for _, s := range sets {
		if len(s) > 0 && takes(s) {
			all = append(all, base64.StdEncoding.EncodeToString(s))
		}
	}
	return strings.Join(all, ",")
}

// maxOpusFrameSize is the size of the largest Opus packet: 48 frames of 1275 bytes and a header (RFC 6716 §3.4).
const maxOpusFrameSize = 62000

// packetizeOpus emits a frame as one packet. It drops an oversized frame, which is invalid and could overflow the
// length field of interleaved RTP.
func packetizeOpus(frame []byte, _ bool, emit emitFunc) {
	if len(frame) <= maxOpusFrameSize {
		emit(nil, frame)
	}
}

// fragment splits a frame into parts of up to maxPayload bytes, and passes each with its offset.
func fragment(frame []byte, do func(n, at int, part []byte)) {
	for n, at := 0, 0; at < len(frame); n++ {
		part := frame[at:min(at+maxPayload, len(frame))]
		do(n, at, part)
		at += len(part)
	}
}

// packetizeAAC follows RFC 3640 §3.3.6: every fragment carries the size of the whole frame.
func packetizeAAC(frame []byte, _ bool, emit emitFunc) {
	head := []byte{0, 16, byte(len(frame) >> 5), byte(len(frame) << 3)}
	fragment(frame, func(_, _ int, part []byte) { emit(head, part) })
}

// packetizeMPEGAudio follows RFC 2250 §3.5.
func packetizeMPEGAudio(frame []byte, _ bool, emit emitFunc) {
	fragment(frame, func(_, at int, part []byte) { emit([]byte{0, 0, byte(at >> 8), byte(at)}, part) })
}

// packetizeAC3 follows RFC 4184 §4.1.
func packetizeAC3(frame []byte, _ bool, emit emitFunc) {
	parts := (len(frame) + maxPayload - 1) / maxPayload
	fragment(frame, func(n, _ int, part []byte) {
		kind := byte(3)
		switch {
		case parts == 1:
			kind = 0
		case n == 0 && 8*len(part) >= 5*len(frame):
			kind = 1
		case n == 0:
			kind = 2
		}
		emit([]byte{kind, byte(parts)}, part)
	})
}

// packetizeVP9 follows RFC 9628 §4.2, without picture IDs.
func packetizeVP9(frame []byte, isKey bool, emit emitFunc) {
	fragment(frame, func(_, at int, part []byte) {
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
