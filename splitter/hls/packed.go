package hls

import (
	"fmt"
	"regexp"
	"strings"

	"weir/splitter/internal/format/codec"
	"weir/splitter/mp4"
)

// MPEG audio is served as packed audio (RFC 8216 §3.4), because hls.js and iOS do not accept it in MP4. Its playlists
// have no parts, since radio needs no low latency.

func isPacked(h *mp4.InitSegment) bool { return h.Layer > 0 }

// codecString returns the CODECS attribute for an init segment.
func codecString(h *mp4.InitSegment) string {
	if isPacked(h) {
		return fmt.Sprintf("mp4a.40.%d", 31+h.Layer) // ISO/IEC 14496-3 §1.5.1
	}
	return h.Codecs
}

// extension returns the file extension of the segment.
func (g *segment) extension() string {
	if isPacked(g.init) {
		return ".mp3"
	}
	return ".m4s"
}

// pack returns the segment as packed audio: an ID3 timestamp tag and the raw frames. The result is cached.
func (g *segment) pack() []byte {
	g.derived.packing.Do(func() {
		g.derived.packed = g.tracks()[0].Append(codec.TimestampTag(codec.Ticks(g.start, 90000)))
	})
	return g.derived.packed
}

var packedAudioName = regexp.MustCompile("^" + Prefix + `[0-9a-f]{8}_seg\d+\.mp3$`)

// IsPackedAudio reports whether name is that of a packed audio segment. Progressive streams also end in .mp3.
func IsPackedAudio(name string) bool {
	return strings.HasPrefix(name, Prefix) && packedAudioName.MatchString(name)
}
