package mpegts

import (
	"weir/proxy/sdp"
)

// unsupportedStreams names the common stream types that the demuxer skips (ISO/IEC 13818-1 table 2-34, ATSC A/52).
var unsupportedStreams = map[byte]struct{ media, codec string }{
	0x01: {"video", "MPEG-1"}, 0x02: {"video", "MPEG-2"}, 0x10: {"video", "MPEG-4"}, 0x33: {"video", "H.266"},
	0xea: {"video", "VC-1"}, 0x42: {"video", "AVS"}, 0xd1: {"video", "Dirac"}, 0x21: {"video", "JPEG 2000"},
	0xdb: {"video", "encrypted H.264"},
}

// Program describes the video and audio streams of the selected program's PMT, for messages about them. Only Type and
// Encoding are set. Both results are empty until the PMT has arrived.
func (d *Demuxer) Program() (supported, unsupported []sdp.Media) {
	for _, e := range withMainAudio(d.psi.selected()) {
		if f := e.format(); f != nil && f != unlabeledFormat {
			supported = append(supported, sdp.Media{Type: string(f.Kind), Format: sdp.Format{Encoding: string(f.Codec)}})
		} else if s, ok := unsupportedStreams[e.streamType]; ok {
			unsupported = append(unsupported, sdp.Media{Type: s.media, Format: sdp.Format{Encoding: s.codec}})
		} else if name := e.unsupportedAudio(); name != "" {
			unsupported = append(unsupported, sdp.Media{Type: "audio", Format: sdp.Format{Encoding: name}})
		}
	}
	return supported, unsupported
}
