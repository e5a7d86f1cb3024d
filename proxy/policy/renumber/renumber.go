// Package renumber continues the sequence numbers of a live HLS playlist at another origin, which has its own. It holds
// the offsets that all edges must agree on, and applies them. Package consistency decides when a stream has moved.
package renumber

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/playlist"
)

// An Offset relates the numbers of one origin's playlist to those that viewers get. Its JSON form is stored, and shared
// with other releases.
type Offset struct {
	Origin string  `json:"origin"`
	From   Numbers `json:"from"` // of the first segment after the move, at the origin
	To     Numbers `json:"to"`   // of the same segment, for viewers

	Segments uint64    `json:"segments"` // a hash of their name without the number
	Expires  time.Time `json:"expires"`
	Edge     string    `json:"edge"` // that has last set or renewed it

	// Tag is added to the URIs, since the origins may use the same names. It is empty from an older release.
	Tag      string    `json:"tag,omitempty"`
	Previous string    `json:"previous,omitempty"` // the origin before the move
	MovedAt  time.Time `json:"moved_at,omitzero"`
	// IsToPackager is set if the origin was already running with its own numbers, and no encoder has moved to it.
	IsToPackager bool `json:"packager,omitempty"`
	// IsStream marks the entry that says where all renditions of a stream are. It has no numbers unless it has a Tag.
	IsStream bool `json:"stream,omitempty"`
}

// Numbers are the media sequence number and the discontinuity sequence number of a segment (RFC 8216 §3, §6.2.1).
type Numbers struct {
	Sequence      uint64 `json:"sequence"`
	Discontinuity uint64 `json:"discontinuity"`
}

// NumbersOf returns the numbers of h.Segments[i].
func NumbersOf(h *playlist.HLS, i int) Numbers {
	n := Numbers{h.Sequence + uint64(i), h.Discontinuity}
	for _, s := range h.Segments[:i+1] {
		if s.Break {
			n.Discontinuity++
		}
	}
	return n
}

// IsPossible reports whether h has segments whose numbers mean nothing else. In LL-HLS, players send them to the
// origin, and they are the IV of a key that has none.
func IsPossible(h *playlist.HLS) bool {
	needsNumber := slices.ContainsFunc(h.Segments, func(s playlist.MediaSegment) bool {
		return slices.ContainsFunc(s.Locks, func(k playlist.EncryptionKey) bool { return k.IV == "" })
	})
	isLowLatency := h.Blocks || h.PartTarget > 0 || h.Skipped > 0
	isPlain := !needsNumber && !isLowLatency && len(h.Ranges) == 0
	return isPlain && len(h.Segments) > 0 && !h.VOD
}

// Next returns the viewers' number of the segment after those of h, or 0 if h has none since the move.
func (o Offset) Next(h *playlist.HLS) uint64 {
	if h.Next() <= o.From.Sequence {
		return 0
	}
	return h.Next() - o.From.Sequence + o.To.Sequence
}

// Apply returns text, which h is parsed from, with the viewers' numbers. It leaves out the segments before the move,
// which are from an earlier stay at that origin. Next must not be 0.
func (o Offset) Apply(text []byte, h *playlist.HLS) []byte {
	first := Numbers{o.To.Sequence, o.To.Discontinuity - 1}
	if h.Sequence > o.From.Sequence {
		// nginx-rtmp and SRS do not count the discontinuities that have left the playlist.
		later := max(h.Discontinuity, o.From.Discontinuity) - o.From.Discontinuity
		first = Numbers{o.To.Sequence + h.Sequence - o.From.Sequence, o.To.Discontinuity + later}
	}
	var out bytes.Buffer
	writeNumbers(&out, first)
	sequence, isMarked := h.Sequence, false
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		tag := tagOf(line)
		switch {
		case tag == "#EXTM3U", tag == "#EXT-X-MEDIA-SEQUENCE", tag == "#EXT-X-DISCONTINUITY-SEQUENCE":
		case tag == "#EXT-X-DISCONTINUITY" && sequence <= o.From.Sequence:
		case tag == "#EXTINF" && sequence == o.From.Sequence && !isMarked:
			isMarked = true
			out.WriteString("#EXT-X-DISCONTINUITY\n" + line)
		case sequence >= o.From.Sequence || !isOfOneSegment(tag):
			out.WriteString(line)
		}
		if isURI(tag) {
			sequence++
		}
	}
	return o.AddTags(out.Bytes())
}

// numberLines is how many lines writeNumbers writes.
const numberLines = 3

func writeNumbers(out *bytes.Buffer, first Numbers) {
	fmt.Fprintf(out, "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:%d\n#EXT-X-DISCONTINUITY-SEQUENCE:%d\n", first.Sequence,
		first.Discontinuity)
}

func tagOf(line string) string {
	tag, _, _ := strings.Cut(strings.TrimSpace(line), ":")
	return tag
}

func isURI(line string) bool { return line != "" && line[0] != '#' }

// segmentTags are the prefixes of the tags that apply only to the next segment, ad markers included.
var segmentTags = []string{
	"#EXTINF", "#EXT-X-PROGRAM-DATE-TIME", "#EXT-X-GAP", "#EXT-X-CUE", "#EXT-X-SCTE35", "#EXT-OATCLS-SCTE35",
}

func isOfOneSegment(tag string) bool {
	return isURI(tag) || slices.ContainsFunc(segmentTags, func(s string) bool { return strings.HasPrefix(tag, s) })
}
