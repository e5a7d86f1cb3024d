package matroska

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
)

// defaultCueDuration is for a subtitle whose block has no duration.
const defaultCueDuration = 3 * time.Second

// textCodecs has a parser for the frames of each text codec, by codec ID.
var textCodecs = map[string]func(frame, addition string) (settings, text string){
	"S_TEXT/UTF8": parseSRT, "S_TEXT/ASCII": parseSRT,
	"S_TEXT/ASS": parseASS, "S_TEXT/SSA": parseASS, "S_ASS": parseASS, "S_SSA": parseASS,
	"S_TEXT/WEBVTT": parseWebVTT, "D_WEBVTT/SUBTITLES": parseWebMVTT, "D_WEBVTT/CAPTIONS": parseWebMVTT,
}

// HasText reports whether Block.Subtitle can convert the track's blocks.
func (t *Track) HasText() bool { return textCodecs[t.CodecID] != nil }

// Subtitle returns the cue in a block of a track that HasText. A damaged one has no text.
func (b *Block) Subtitle() media.Cue {
	c := media.Cue{Start: b.Time, End: b.Time + cmp.Or(b.Duration, defaultCueDuration)}
	if frames := b.Frames(); len(frames) > 0 {
		c.Settings, c.Text = textCodecs[b.Track.CodecID](textOf(frames[0]), textOf(b.addition))
	}
	return c
}

// CuesBetween returns the cue points of a track's subtitles that overlap [from, to), in file order, if the Cues list
// the track's subtitles with their durations.
func (f *File) CuesBetween(t *Track, from, to time.Duration) (points []CuePoint, isIndexed bool) {
	for _, p := range f.Cues {
		if p.Track != t {
			continue
		}
		isIndexed = isIndexed || p.Duration > 0
		if p.Time < to && p.Time+cmp.Or(p.Duration, defaultCueDuration) > from {
			points = append(points, p)
		}
	}
	if !isIndexed {
		return nil, false
	}
	slices.SortFunc(points, func(a, b CuePoint) int { return cmp.Compare(a.Cluster+a.Position, b.Cluster+b.Position) })
	return slices.Compact(points), true
}

// SubtitlesAt reads only the blocks of some cue points, and not the video around them. It reports false unless each
// has a valid Position.
func (f *File) SubtitlesAt(read ReadFunc, points []CuePoint) (all []media.Cue, ok bool) {
	const readSize = 512
	for _, p := range points {
		if p.Position == 0 {
			return nil, false
		}
		r := f.NewReader(read, p.Cluster, 0)
		r.window.readSize = readSize
		r.readElement() // the cluster's header
		r.Offset += p.Position
		b, _ := r.readElement()
		if b.Track != p.Track {
			return nil, false
		}
		b.Time = p.Time
		all = append(all, b.Subtitle())
	}
	return all, true
}

func textOf(b []byte) string {
	text, _, _ := strings.Cut(string(b[:min(len(b), subtitle.MaxCueSize)]), "\x00")
	return strings.ReplaceAll(text, "\r\n", "\n")
}

func parseSRT(frame, _ string) (settings, text string) { return subtitle.FromSRT(frame) }

func parseWebVTT(frame, addition string) (settings, text string) {
	settings, _, _ = strings.Cut(addition, "\n")
	return settings, frame
}

// parseWebMVTT parses WebM's form of WebVTT, whose first two lines are the cue's ID and its settings.
func parseWebMVTT(frame, _ string) (settings, text string) {
	_, rest, _ := strings.Cut(frame, "\n")
	settings, text, _ = strings.Cut(rest, "\n")
	return settings, text
}

// parseASS returns the text of a SubStation Alpha event, which is its ninth field, without its styles.
func parseASS(frame, _ string) (settings, text string) {
	fields := strings.SplitN(frame, ",", 9)
	return subtitle.FromASS(fields[len(fields)-1])
}
