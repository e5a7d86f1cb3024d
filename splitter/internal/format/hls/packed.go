package hls

import (
	"regexp"
	"strings"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/codec"
)

// MPEG audio is served as packed audio (RFC 8216 §3.4), because hls.js and iOS do not accept it in MP4. Its playlists
// have no parts, since radio needs no low latency.

func isPacked(h *mp4.InitSegment) bool { return h != nil && h.Layer > 0 }

// pack returns a rendition of the segment as packed audio: an ID3 timestamp tag and the raw frames.
func (g *segment) pack(r rendition) []byte {
	start, _ := g.startOf(r)
	tag := codec.TimestampTag(codec.Ticks(start, 90000))
	if _, track := g.track(r); track >= 0 {
		return g.programRuns()[track].Append(tag)
	}
	g.derived.packing.Do(func() { g.derived.packed = g.tracks()[0].Append(tag) })
	return g.derived.packed
}

var packedAudioName = regexp.MustCompile("^" + Prefix + `([0-9a-f]{8}(_[a-z0-9-]+)?_seg\d+|past_.*)\.mp3$`)

// IsPackedAudio reports whether name is that of a packed audio segment. Progressive streams also end in .mp3.
func IsPackedAudio(name string) bool {
	return strings.HasPrefix(name, Prefix) && packedAudioName.MatchString(name)
}
