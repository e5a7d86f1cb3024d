package hls

import (
	"fmt"
	"regexp"
	"strings"

	"weir/splitter/internal/format/codec"
	"weir/splitter/mp4"
)

// MPEG audio stands in segments as it is (RFC 8216 §3.4): hls.js and iPhones do not take it in MP4. There are no parts of
// those: nobody needs a radio with low latency.

func isPacked(h *mp4.InitSegment) bool { return h.Layer > 0 }

// codecs are as players of HLS know them.
func codecString(h *mp4.InitSegment) string {
	if isPacked(h) {
		return fmt.Sprintf("mp4a.40.%d", 31+h.Layer) // ISO/IEC 14496-3 §1.5.1
	}
	return h.Codecs
}

// ending is that of the segment's name.
func (g *segment) extension() string {
	if isPacked(g.init) {
		return ".mp3"
	}
	return ".m4s"
}

// pack takes the frames out of the MP4, once for all who ask, and puts them behind the time of the first one.
func (g *segment) pack() []byte {
	g.derived.packing.Do(func() {
		g.derived.packed = g.tracks()[0].Append(codec.TimestampTag(codec.Ticks(g.start, 90000)))
	})
	return g.derived.packed
}

var packedAudioName = regexp.MustCompile("^" + Prefix + `[0-9a-f]{8}_seg\d+\.mp3$`)

// IsSound reports whether a playlist may call a segment so that ends like an endless file.
func IsPackedAudio(name string) bool {
	return strings.HasPrefix(name, Prefix) && packedAudioName.MatchString(name)
}
