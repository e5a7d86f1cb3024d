package flv

import "strconv"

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

// A packet is the parsed body of an audio or video tag: a codec configuration or frames.
type packet struct {
	codec    fourCC
	isConfig bool
	isKey    bool
	isStereo bool  // believed only for G.711
	offset   int32 // PTS minus DTS, in milliseconds
	data     []byte
}

// parseVideo parses the body of a video tag. It returns false for anything but the default track's configuration or
// frame.
func parseVideo(body []byte) (p packet, ok bool) {
	r := &reader{data: body}
	first := r.uint(1)
	frameType, kind := first>>4&7, packetFrame
	if p.isKey = frameType == keyFrame; frameType == commandFrame {
		return p, false
	}
	isEnhanced := first&enhancedVideo != 0
	if isEnhanced {
		p.codec, kind = readEnhanced(r, first&15, packetVideoMultitrack)
	} else if p.codec = legacyCodec(videoCodecs, first&15); p.codec == h264 || p.codec == h265 || p.codec == av1 {
		kind = r.uint(1)
	}
	if !isEnhanced || kind == packetFrame && (p.codec == h264 || p.codec == h265) {
		p.offset = int32(r.uint(3)) << 8 >> 8
	}
	if isEnhanced && kind == packetFrameNoOffset {
		kind = packetFrame
	}
	return p.with(kind, r)
}

// parseAudio is like parseVideo for an audio tag.
func parseAudio(body []byte) (p packet, ok bool) {
	r := &reader{data: body}
	first, kind := r.uint(1), packetFrame
	if first>>4 == enhancedAudio {
		p.codec, kind = readEnhanced(r, first&15, packetAudioMultitrack)
	} else if p.codec, p.isStereo = legacyCodec(audioCodecs, first>>4), first&1 != 0; p.codec == aac {
		kind = r.uint(1)
	}
	return p.with(kind, r)
}

func (p packet) with(kind int, r *reader) (_ packet, ok bool) {
	p.isConfig, p.data = kind == packetConfig, r.data
	return p, len(p.data) > 0 && (kind == packetConfig || kind == packetFrame)
}

func legacyCodec(codecs map[int]fourCC, id int) fourCC {
	if c, ok := codecs[id]; ok {
		return c
	}
	return fourCC("codec " + strconv.Itoa(id))
}

// readEnhanced reads the header of an Enhanced RTMP packet, whose first byte had the packet type kind. It leaves r with
// the data of track 0, which is empty if the packet has none.
func readEnhanced(r *reader, kind, multitrack int) (c fourCC, _ int) {
	for kind == packetModEx {
		size := r.uint(1) + 1
		if size == 256 {
			size = r.uint(2) + 1
		}
		r.bytes(size)
		kind = r.uint(1) & 15
	}
	if kind != multitrack {
		return fourCC(r.bytes(4)), kind
	}
	b := r.uint(1)
	for layout := b >> 4; len(r.data) > 0; {
		if c == "" || layout == manyCodecs {
			c = fourCC(r.bytes(4))
		}
		id := r.uint(1)
		size := len(r.data)
		if layout != oneTrack {
			size = r.uint(3)
		}
		if data := r.bytes(size); id == 0 {
			r.data = data
			break
		}
	}
	return c, b & 15
}
