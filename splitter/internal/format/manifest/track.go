package manifest

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mp4/audioentry"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A Track is what a packager knows of a track. All that a manifest declares of it follows from these fields.
type Track struct {
	media.Track // its kind and labels; for video also the captions, and the true frame rate

	Init             *mp4.InitSegment // nil for subtitles
	Bandwidth        int64            // the peak, in bits per second
	AverageBandwidth int64            // 0 for a live stream, whose future is unknown
	Key              string           // unique in the stream; the ID of its Representation in DASH
	URI              string           // of its media playlist in HLS

	isTS       bool // its segments are MPEG-TS
	isReplaced bool // packed MPEG audio beside a derived track, with which it must not share a group
}

func (t *Track) config() *mp4.TrackConfig { return t.Init.Configs()[0] }

// IsUnlisted reports whether an init segment, which may be nil, is that of media.RawAudio. Manifests leave that out.
func IsUnlisted(init *mp4.InitSegment) bool {
	isRaw := func(c *mp4.TrackConfig) bool { return audioentry.IsRaw(c.Entry) }
	return init != nil && slices.ContainsFunc(init.Configs(), isRaw)
}

func (t *Track) display() codec.VideoGeometry {
	return codec.DisplayOf(t.Init.Width, t.Init.Height, t.Init.Bytes)
}

// hlsCodecs returns the RFC 6381 codec strings. That of packed MPEG audio names its layer (ISO/IEC 14496-3 §1.5.1).
func (t *Track) hlsCodecs() []string {
	if t.Init.Layer > 0 {
		return []string{fmt.Sprintf("mp4a.40.%d", 31+t.Init.Layer)}
	}
	return strings.Split(t.Init.Codecs, ",")
}

// isPortable reports whether the track is without MPEG audio in MP4, AC-3, E-AC-3, DTS and Vorbis. Browsers that lack a
// variant's audio codec refuse its video too.
func (t *Track) isPortable() bool {
	return !t.isReplaced && !slices.ContainsFunc(t.hlsCodecs(), func(codec string) bool {
		return slices.Contains([]string{"mp4a.69", "mp4a.6B", "mp4a.A9", "mp4a.DD", "ac-3", "ec-3"}, codec)
	})
}

// isAlike reports whether a player's preferences cannot distinguish two tracks.
func (t *Track) isAlike(o *Track) bool { return t.Language == o.Language && t.Role == o.Role }

// A menu has the tracks of one kind, in the order of the source.
type menu []*Track

func menuOf(all []*Track, kind media.Kind) menu {
	some := menu(all).where(func(t *Track) bool { return t.Kind == kind })
	slices.SortStableFunc(some, func(a, b *Track) int { return a.ID - b.ID })
	return some
}

func (m menu) where(keep func(*Track) bool) menu {
	return slices.DeleteFunc(slices.Clone(m), func(t *Track) bool { return !keep(t) })
}

// best returns the track that players should prefer. The menu must not be empty.
func (m menu) best() *Track {
	tracks := make([]media.Track, len(m))
	for i, t := range m {
		tracks[i] = t.Track
		tracks[i].ID = i
	}
	return m[media.Select(tracks, m[0].Kind, media.Any, func(t *media.Track) bool { return t.IsDerived }).ID]
}

// names returns a unique name for each track.
func (m menu) names() (all []string) {
	for i, t := range m {
		name := Name(&t.Track, i+1)
		for n := 2; slices.Contains(all, name); n++ {
			name = fmt.Sprint(Name(&t.Track, i+1), " ", n)
		}
		all = append(all, name)
	}
	return all
}

// equalizeFrameRates removes differences between live renditions that come from timestamp jitter. hls.js never switches
// down to a higher frame rate, nor up to a lower one.
func (m menu) equalizeFrameRates() {
	for i, t := range m {
		for _, earlier := range m[:i] {
			if t.AverageBandwidth == 0 && math.Abs(t.FrameRate-earlier.FrameRate) < t.FrameRate/10 {
				t.FrameRate = earlier.FrameRate
			}
		}
	}
}
