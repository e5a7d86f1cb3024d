package playout

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/splitter/internal/vod/asset"
)

// A payload is how a codec goes over RTP.
type payloadFormat struct {
	mediaType   string // "video" or "audio"
	payloadType int    // its number
	clockRate   int    // ticks per second of its time stamps
	rtpmap      string // as rtpmap has it
	fmtp        string // as fmtp has it
	setsMarker  bool   // the last packet of a frame says that it is that
	packetize   func(frame []byte, isKey bool, emit emitFunc)
}

// give takes a payload in two parts, which are copied.
type emitFunc func(head, body []byte)

// maxPayload leaves room for the headers of tunnels.
const maxPayload = 1400

// payloadOf is nil for what RTP does not have.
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

// mp4Sound is AAC, or MP3.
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

// maxWhole is the longest frame of Opus: 48 parts of 1275 bytes, and what stands before them (RFC 6716 §3.4).
const maxOpusFrameSize = 62000

// cutWhole is for frames that have to fit into a packet. What is longer is none, and would not fit between others over TCP.
func packetizeOpus(frame []byte, _ bool, emit emitFunc) {
	if len(frame) <= maxOpusFrameSize {
		emit(nil, frame)
	}
}

// pieces gives a frame in as many parts as it needs, each with a number and the place where it begins.
func fragment(frame []byte, do func(n, at int, part []byte)) {
	for n, at := 0, 0; at < len(frame); n++ {
		part := frame[at:min(at+maxPayload, len(frame))]
		do(n, at, part)
		at += len(part)
	}
}

// cutAAC follows RFC 3640 §3.3.6: each part says how long the whole frame is.
func packetizeAAC(frame []byte, _ bool, emit emitFunc) {
	head := []byte{0, 16, byte(len(frame) >> 5), byte(len(frame) << 3)}
	fragment(frame, func(_, _ int, part []byte) { emit(head, part) })
}

// cutMPEG follows RFC 2250 §3.5.
func packetizeMPEGAudio(frame []byte, _ bool, emit emitFunc) {
	fragment(frame, func(_, at int, part []byte) { emit([]byte{0, 0, byte(at >> 8), byte(at)}, part) })
}

// cutAC3 follows RFC 4184 §4.1: the first part of several says whether it has five eighths of the frame, with which decoders can begin.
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

// cutVP9 follows RFC 9628 §4.2, without numbers of pictures.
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
