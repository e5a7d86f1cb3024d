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
type payload struct {
	kind   string // "video" or "audio"
	typ    int    // its number
	rate   int    // ticks per second of its time stamps
	coding string // as rtpmap has it
	about  string // as fmtp has it
	marks  bool   // the last packet of a frame says that it is that
	cut    func(frame []byte, key bool, give give)
}

// give takes a payload in two parts, which are copied.
type give func(head, body []byte)

// maxPayload leaves room for the headers of tunnels.
const maxPayload = 1400

// payloadOf is nil for what RTP does not have.
func payloadOf(t *asset.Track) *payload {
	name, _, _ := strings.Cut(t.Codec, ".")
	switch name {
	case "avc1", "avc3":
		return &payload{"video", 96, 90000, "H264/90000", aboutH264(t.Sets), true, h264.cutter(t.Sets)}
	case "hvc1", "hev1":
		return &payload{"video", 96, 90000, "H265/90000", aboutH265(t.Sets), true, h265.cutter(t.Sets)}
	case "av01":
		return &payload{"video", 96, 90000, "AV1/90000", "", true, cutAV1}
	case "vp09":
		return &payload{"video", 96, 90000, "VP9/90000", "", true, cutVP9}
	case "Opus":
		return &payload{"audio", 97, 48000, "opus/48000/2", fmt.Sprintf("sprop-stereo=%d", min(t.Channels, 2)-1), false, cutWhole}
	case "ac-3":
		if t.Hertz == 0 {
			return nil
		}
		return &payload{"audio", 97, t.Hertz, fmt.Sprintf("ac3/%d/%d", t.Hertz, t.Channels), "", true, cutAC3}
	case "mp4a":
		return mp4Sound(t)
	}
	return nil
}

// mp4Sound is AAC, or MP3.
func mp4Sound(t *asset.Track) *payload {
	if t.Codec == "mp4a.69" || t.Codec == "mp4a.6B" {
		return &payload{"audio", 14, 90000, "MPA/90000", "", false, cutMPEG}
	}
	var c mpeg4audio.AudioSpecificConfig
	if c.Unmarshal(t.Config) != nil || c.SampleRate == 0 {
		return nil
	}
	about := "streamtype=5;profile-level-id=1;mode=AAC-hbr;sizelength=13;indexlength=3;indexdeltalength=3;config=" + hex.EncodeToString(t.Config)
	return &payload{"audio", 97, c.SampleRate, fmt.Sprintf("MPEG4-GENERIC/%d/%d", c.SampleRate, max(1, c.ChannelCount)), about, true, cutAAC}
}

func aboutH264(sets [][]byte) string {
	about := "packetization-mode=1"
	if len(sets) > 0 && len(sets[0]) > 3 {
		about += ";profile-level-id=" + strings.ToUpper(hex.EncodeToString(sets[0][1:4]))
	}
	if all := inText(sets, func([]byte) bool { return true }); all != "" {
		about += ";sprop-parameter-sets=" + all
	}
	return about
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
const maxWhole = 62000

// cutWhole is for frames that have to fit into a packet. What is longer is none, and would not fit between others over TCP.
func cutWhole(frame []byte, _ bool, give give) {
	if len(frame) <= maxWhole {
		give(nil, frame)
	}
}

// pieces gives a frame in as many parts as it needs, each with a number and the place where it begins.
func pieces(frame []byte, do func(n, at int, part []byte)) {
	for n, at := 0, 0; at < len(frame); n++ {
		part := frame[at:min(at+maxPayload, len(frame))]
		do(n, at, part)
		at += len(part)
	}
}

// cutAAC follows RFC 3640 §3.3.6: each part says how long the whole frame is.
func cutAAC(frame []byte, _ bool, give give) {
	head := []byte{0, 16, byte(len(frame) >> 5), byte(len(frame) << 3)}
	pieces(frame, func(_, _ int, part []byte) { give(head, part) })
}

// cutMPEG follows RFC 2250 §3.5.
func cutMPEG(frame []byte, _ bool, give give) {
	pieces(frame, func(_, at int, part []byte) { give([]byte{0, 0, byte(at >> 8), byte(at)}, part) })
}

// cutAC3 follows RFC 4184 §4.1: the first part of several says whether it has five eighths of the frame, with which decoders can begin.
func cutAC3(frame []byte, _ bool, give give) {
	parts := (len(frame) + maxPayload - 1) / maxPayload
	pieces(frame, func(n, _ int, part []byte) {
		kind := byte(3)
		switch {
		case parts == 1:
			kind = 0
		case n == 0 && 8*len(part) >= 5*len(frame):
			kind = 1
		case n == 0:
			kind = 2
		}
		give([]byte{kind, byte(parts)}, part)
	})
}

// cutVP9 follows RFC 9628 §4.2, without numbers of pictures.
func cutVP9(frame []byte, key bool, give give) {
	pieces(frame, func(_, at int, part []byte) {
		about := byte(0)
		if !key {
			about |= 0x40
		}
		if at == 0 {
			about |= 0x08
		}
		if at+len(part) == len(frame) {
			about |= 0x04
		}
		give([]byte{about}, part)
	})
}
