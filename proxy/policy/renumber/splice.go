package renumber

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/playlist"
)

// MaxSplice is how long a playlist is kept by the segments from before its move.
const MaxSplice = 50 * time.Second

// playlistTags describe a whole playlist, rather than the segments that follow them.
var playlistTags = []string{
	"", "#EXTM3U", "#EXT-X-VERSION", "#EXT-X-TARGETDURATION", "#EXT-X-MEDIA-SEQUENCE", "#EXT-X-DISCONTINUITY-SEQUENCE",
	"#EXT-X-PLAYLIST-TYPE", "#EXT-X-INDEPENDENT-SEGMENTS", "#EXT-X-START", "#EXT-X-ALLOW-CACHE", "#EXT-X-DEFINE",
	"#EXT-X-SERVER-CONTROL", "#EXT-X-I-FRAMES-ONLY",
}

// A Version is a playlist and its text.
type Version struct {
	*playlist.HLS
	Text []byte
}

// Splice is Apply, but keeps the last segments of before, the playlist that viewers had until the move. The result then
// stays as long as own. Shaka skips what a shorter one no longer lists, and is left without a buffer.
func (o Offset) Splice(own, before Version) []byte {
	text := o.Apply(own.Text, own.HLS)
	first := o.firstKept(own.HLS, before.HLS)
	if first >= o.To.Sequence {
		return text
	}
	discontinuity := o.To.Discontinuity - 1
	for _, s := range before.Segments[first-before.Sequence : o.To.Sequence-before.Sequence] {
		if s.Break && discontinuity > 0 {
			discontinuity--
		}
	}
	var out bytes.Buffer
	writeNumbers(&out, Numbers{first, discontinuity})
	isWritten := false
	for _, line := range slices.Collect(strings.Lines(string(text)))[numberLines:] {
		if !isWritten && !slices.Contains(playlistTags, tagOf(line)) {
			isWritten = true
			before.writeSegments(&out, first, o.To.Sequence)
		}
		out.WriteString(line)
	}
	return out.Bytes()
}

// firstKept returns the number of the first segment of before that Splice keeps, or o.To.Sequence if there is none.
func (o Offset) firstKept(own, before *playlist.HLS) uint64 {
	isListed := before.Sequence < o.To.Sequence && o.To.Sequence <= before.Next()
	if !isListed || own.Ended || own.Sequence >= o.From.Sequence || before.Target > own.Target {
		return o.To.Sequence
	}
	last, next := before.Segments[o.To.Sequence-1-before.Sequence], own.Segments[o.From.Sequence-own.Sequence]
	if (last.Locks == nil) != (next.Locks == nil) || (last.Init < 0) != (next.Init < 0) {
		return o.To.Sequence
	}
	window := uint64(min(len(own.Segments), int(MaxSplice/max(own.Target, time.Second))))
	kept := window - min(window, own.Next()-o.From.Sequence)
	return o.To.Sequence - min(kept, o.To.Sequence-before.Sequence)
}

// writeSegments writes the segments from first up to end, with the earlier tags that still apply to them.
func (v Version) writeSegments(out *bytes.Buffer, first, end uint64) {
	sequence := v.Sequence
	for line := range strings.Lines(strings.TrimPrefix(string(v.Text), "\ufeff")) {
		tag := tagOf(line)
		isPast := sequence < first && (isOfOneSegment(tag) || tag == "#EXT-X-DISCONTINUITY")
		if sequence < end && !isPast && !slices.Contains(playlistTags, tag) {
			fmt.Fprintln(out, strings.TrimSpace(line))
		}
		if isURI(tag) {
			sequence++
		}
	}
}
