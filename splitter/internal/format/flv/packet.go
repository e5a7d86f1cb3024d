package flv

import (
	"bytes"
	"maps"
	"slices"
	"strconv"

	"weir/splitter/internal/media"
)

// A fourCC names a codec as Enhanced RTMP does. The codecs of the original format have one here too.
type fourCC string

const (
	h264  fourCC = "avc1"
	h265  fourCC = "hvc1"
	av1   fourCC = "av01"
	aac   fourCC = "mp4a"
	mp3   fourCC = ".mp3"
	opus  fourCC = "Opus"
	ac3   fourCC = "ac-3"
	eac3  fourCC = "ec-3"
	alaw  fourCC = "alaw"
	mulaw fourCC = "ulaw"
)

// AudioFourCC returns the name of MP3 or of an audio codec that needs Enhanced RTMP, or else "".
func AudioFourCC(c media.Codec) string {
	if c == media.MPEGAudio {
		return string(mp3)
	}
	return string(audioFourCCs[c])
}

// EnhancedAudio returns the audio codecs that need Enhanced RTMP.
func EnhancedAudio() []media.Codec { return slices.Collect(maps.Keys(audioFourCCs)) }

// FourCCs lists the codecs that a Demuxer takes in the form of Enhanced RTMP.
var FourCCs = []string{
	string(h264), string(h265), string(av1), string(aac), string(mp3), string(opus), string(ac3), string(eac3),
}

// The codec IDs of the original format. 12 and 13 for video are not Adobe's, but common in Chinese devices.
var (
	videoCodecs = map[int]fourCC{
		2: "Sorenson", 3: "Screen Video", 4: "VP6", 5: "VP6", 6: "Screen Video", 7: h264, 12: h265, 13: av1,
	}
	audioCodecs = map[int]fourCC{
		0: "PCM", 1: "ADPCM", 2: mp3, 3: "PCM", 4: "Nellymoser", 5: "Nellymoser", 6: "Nellymoser", 7: alaw, 8: mulaw,
		10: aac, 11: "Speex", 14: mp3,
	}
)

// Values in the first byte of a body.
const (
	enhancedVideo = 0x80 // a flag
	enhancedAudio = 9    // a codec ID
	keyFrame      = 1    // frame types
	interFrame    = 2
	commandFrame  = 5
)

// The packet types. The original format has the first two as well.
const (
	packetConfig          = 0
	packetFrame           = 1
	packetFrameNoOffset   = 3 // video
	packetAudioMultitrack = 5
	packetVideoMultitrack = 6
	packetModEx           = 7
)

// The layouts of a multitrack packet.
const (
	oneTrack   = 0
	manyCodecs = 2
)

// A packet is what the body of an audio or video tag has for one track: a codec configuration or frames.
type packet struct {
	trackID  int // 0 for the default track
	kind     int // the packet type
	codec    fourCC
	isKey    bool
	isStereo bool  // believed only for G.711
	offset   int32 // PTS minus DTS, in milliseconds
	data     []byte
}

func (p *packet) isConfig() bool { return p.kind == packetConfig }

// parse calls yield for each packet of an audio or video tag.
func (t Tag) parse(yield func(packet)) {
	switch {
	case len(t.Body) == 0:
	case t.Type == Video:
		parseVideo(t.Body, yield)
	case t.Type == Audio:
		parseAudio(t.Body, yield)
	}
}

// HasFrame reports whether the tag has media, as opposed to a configuration or a command.
func (t Tag) HasFrame() (has bool) {
	t.parse(func(p packet) { has = has || p.kind == packetFrame })
	return has
}

// SurvivesRemux reports whether a Packager writes the equivalent of t after a Demuxer has read it. It does not for cue
// points, further tracks and unsupported codecs, nor for the unofficial IDs of H.265 and AV1, whose players may not
// know Enhanced RTMP.
func (t Tag) SurvivesRemux() bool {
	if t.Type == Data {
		return bytes.Contains(t.Body, []byte("onMetaData")) || bytes.Contains(t.Body, []byte("|RtmpSampleAccess"))
	}
	survives := t.Type == Video || t.Type == Audio
	t.parse(func(p packet) {
		isSupported := slices.Contains(FourCCs, string(p.codec)) || p.codec == alaw || p.codec == mulaw
		isUnofficial := t.Type == Video && p.codec != h264 && t.Body[0]&enhancedVideo == 0
		if !isSupported || isUnofficial || p.trackID != 0 {
			survives = false
		}
	})
	return survives
}

// parseVideo calls yield for each packet in the body of a video tag.
func parseVideo(body []byte, yield func(packet)) {
	r := &reader{data: body}
	first := r.uint(1)
	frameType, isEnhanced := first>>4&7, first&enhancedVideo != 0
	finish := func(p packet) {
		r := reader{data: p.data}
		isNAL := p.codec == h264 || p.codec == h265
		if !isEnhanced || p.kind == packetFrame && isNAL {
			p.offset = int32(r.uint(3)) << 8 >> 8
		}
		if isEnhanced && p.kind == packetFrameNoOffset {
			p.kind = packetFrame
		}
		p.isKey, p.data = frameType == keyFrame, r.data
		yield(p)
	}
	switch {
	case frameType == commandFrame:
	case isEnhanced:
		readEnhanced(r, first&15, packetVideoMultitrack, finish)
	default:
		p := packet{kind: packetFrame, codec: legacyCodec(videoCodecs, first&15)}
		if p.codec == h264 || p.codec == h265 || p.codec == av1 {
			p.kind = r.uint(1)
		}
		p.data = r.data
		finish(p)
	}
}

// parseAudio is like parseVideo for an audio tag.
func parseAudio(body []byte, yield func(packet)) {
	r := &reader{data: body}
	first := r.uint(1)
	if first>>4 == enhancedAudio {
		readEnhanced(r, first&15, packetAudioMultitrack, yield)
		return
	}
	p := packet{kind: packetFrame, codec: legacyCodec(audioCodecs, first>>4), isStereo: first&1 != 0}
	if p.codec == aac {
		p.kind = r.uint(1)
	}
	p.data = r.data
	yield(p)
}

func legacyCodec(codecs map[int]fourCC, id int) fourCC {
	if c, ok := codecs[id]; ok {
		return c
	}
	return fourCC("codec " + strconv.Itoa(id))
}

// readEnhanced calls yield for each track in the rest of an Enhanced RTMP body, whose first byte had the packet type
// kind.
func readEnhanced(r *reader, kind, multitrack int, yield func(packet)) {
	for kind == packetModEx {
		size := r.uint(1) + 1
		if size == 256 {
			size = r.uint(2) + 1
		}
		r.bytes(size)
		kind = r.uint(1) & 15
	}
	if kind != multitrack {
		c := fourCC(r.bytes(4))
		yield(packet{kind: kind, codec: c, data: r.data})
		return
	}
	b := r.uint(1)
	layout, p := b>>4, packet{kind: b & 15}
	for len(r.data) > 0 {
		if p.codec == "" || layout == manyCodecs {
			p.codec = fourCC(r.bytes(4))
		}
		p.trackID = r.uint(1)
		size := len(r.data)
		if layout != oneTrack {
			size = r.uint(3)
		}
		p.data = r.bytes(size)
		yield(p)
	}
}
