package manifest

import (
	"fmt"
	"slices"
	"strings"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media"
)

// A Multivariant is an HLS multivariant playlist.
type Multivariant struct {
	Variants []Variant
	// Renditions are the audio and the subtitles with playlists of their own. Such audio replaces that in the variants.
	Renditions    []Track
	IsIndependent bool // every video segment, also a future one, starts with a keyframe
}

// A Variant is one quality of a stream.
type Variant struct {
	Track        // the Init and the bandwidth of video include any audio in its segments
	Video *Track // the video without that audio; may be nil
}

// AppendHLS appends the playlist to b. Each variant is listed once per audio group, so that players can choose what
// they decode.
func (p *Multivariant) AppendHLS(b []byte) []byte {
	renditions := listed(p.Renditions)
	groups, subtitles := audioGroups(menuOf(renditions, media.Audio)), menuOf(renditions, media.Text)
	variants := p.variants(groups != nil)
	videos := menuOf(variants, media.Video)
	videos.equalizeFrameRates()

	b, shared := p.appendRenditions(append(b, playlistHeader...), videos, groups, subtitles)
	for _, g := range groups {
		for _, v := range videos {
			b = g.appendVariant(b, v, shared)
		}
		if len(videos) == 0 || len(videos) < len(variants) {
			b = g.appendVariant(b, g.own.best(), shared)
		}
	}
	if groups != nil {
		variants = videos
	}
	if !slices.ContainsFunc(groups, group.isPortable) {
		for _, v := range variants {
			b = group{}.appendVariant(b, v, shared)
		}
	}
	return b
}

// listed returns copies of the renditions that a playlist may have.
func listed(all []Track) (renditions []*Track) {
	for _, t := range all {
		if IsUnlisted(t.Init) {
			continue
		}
		replaces := func(o Track) bool { return o.IsDerived && o.isAlike(&t) }
		t.isReplaced = t.Init != nil && t.Init.Layer > 0 && slices.ContainsFunc(all, replaces)
		renditions = append(renditions, &t)
	}
	return renditions
}

// appendRenditions appends the tags that precede the variants, and returns the attributes that those share.
func (p *Multivariant) appendRenditions(b []byte, videos menu, groups []group, subtitles menu) ([]byte, string) {
	if p.IsIndependent || len(videos) == 0 {
		b = append(b, "#EXT-X-INDEPENDENT-SEGMENTS\n"...)
	}
	for _, g := range groups { // first, because the player page learns a track's codec from its first group
		b = g.appendMembers(b, "AUDIO", g.own)
	}
	for _, g := range groups {
		b = g.appendMembers(b, "AUDIO", g.members.where(g.isBorrowed))
	}
	var shared string
	if len(subtitles) > 0 {
		b = group{id: "subtitles", members: subtitles}.appendMembers(b, "SUBTITLES", subtitles)
		shared += `,SUBTITLES="subtitles"`
	}
	if captions := captionsOf(videos); len(captions) > 0 {
		b = appendCaptions(b, captions)
		shared += `,CLOSED-CAPTIONS="captions"`
	}
	return b, shared
}

// variants returns copies of the tracks to list as variants. If browsers can play none of the video because of its
// audio, it is also listed alone. Other players keep to the higher bandwidth.
func (p *Multivariant) variants(hasAudioGroups bool) (all []*Track) {
	var silent []*Track
	for _, v := range p.Variants {
		if v.Video != nil && hasAudioGroups {
			v.Track = *v.Video
		} else if v.Video != nil {
			t := *v.Video
			t.Bandwidth, t.AverageBandwidth = max(v.Bandwidth-1, 1), max(v.AverageBandwidth-1, 0)
			silent = append(silent, &t)
		}
		all = append(all, &v.Track)
	}
	if slices.ContainsFunc(menuOf(all, media.Video), (*Track).isPortable) {
		return all
	}
	return append(all, silent...)
}

// A group is a rendition group. Players offer only the audio of the current variant's group, so all groups should have
// the same members (RFC 8216 §4.3.4.1.1). Only portable codecs are mixed for that: Shaka 5 assumes one codec per group,
// and would take AC-3 beside AAC for something that the browser decodes.
type group struct {
	id      string
	own     menu // the members with the group's codec
	members menu // also the languages and roles that own lacks
}

func (g group) isBorrowed(t *Track) bool { return groupID(t) != g.id }
func (g group) isPortable() bool         { return g.own[0].isPortable() }

func groupID(t *Track) string {
	id := strings.ToLower(t.hlsCodecs()[0])
	if strings.HasPrefix(id, "mp4a.40.") && !t.isReplaced {
		return "aac"
	}
	return id
}

// audioGroups returns a group for each codec, with that of the default track first.
func audioGroups(audio menu) (all []group) {
	for rest := audio; len(rest) > 0; {
		g := group{id: groupID(rest.best())}
		g.own, rest = slices.DeleteFunc(slices.Clone(rest), g.isBorrowed), rest.where(g.isBorrowed)
		g.members = audio.where(func(t *Track) bool {
			isLacking := !slices.ContainsFunc(g.own, t.isAlike)
			canBorrow := g.isPortable() && t.isPortable()
			return !g.isBorrowed(t) || isLacking && canBorrow
		})
		all = append(all, g)
	}
	return all
}

// characteristics are the HLS equivalents of roles (Apple's HLS authoring specification 2.12 and 4.5).
var characteristics = map[media.Role]string{
	media.Description:   "public.accessibility.describes-video",
	media.HardOfHearing: "public.accessibility.transcribes-spoken-dialog,public.accessibility.describes-music-and-sound",
}

// appendMembers declares some of the members. Players may choose the best of each language and role by their user's
// preferences, unless it is a commentary.
func (g group) appendMembers(b []byte, kind string, some menu) []byte {
	names, best := g.members.names(), g.members.best()
	for _, t := range some {
		b = appendMedia(b, kind, g.id, names[slices.Index(g.members, t)], t.Language)
		if t == best && t.Kind == media.Audio && t.Role != media.Description {
			b = append(b, ",DEFAULT=YES,AUTOSELECT=YES"...)
		} else if t == g.members.where(t.isAlike).best() && t.Role != media.Supplementary {
			b = append(b, ",AUTOSELECT=YES"...)
		}
		if t.Role == media.Forced {
			b = append(b, ",FORCED=YES"...)
		}
		if c := characteristics[t.Role]; c != "" {
			b = fmt.Appendf(b, ",CHARACTERISTICS=%q", c)
		}
		if t.Kind == media.Audio && t.config().Channels > 0 {
			b = fmt.Appendf(b, `,CHANNELS="%d"`, t.config().Channels)
		}
		if t.URI != "" {
			b = appendStrings(b, `,URI="`, t.URI, `"`)
		}
		b = append(b, '\n')
	}
	return b
}

func appendMedia(b []byte, kind, group, name, language string) []byte {
	b = appendStrings(b, "#EXT-X-MEDIA:TYPE=", kind, `,GROUP-ID="`, group, `",NAME="`, name, `"`)
	if language != "" {
		b = appendStrings(b, `,LANGUAGE="`, language, `"`)
	}
	return b
}

// captionsOf returns the closed captions of the first video that has any. All variants must name the same group.
func captionsOf(videos menu) []media.Caption {
	for _, t := range videos {
		if all := media.ParseCaptions(t.Captions); len(all) > 0 {
			return all
		}
	}
	return nil
}

// appendCaptions declares closed captions. Their absence is never declared, because hls.js would then ignore captions
// that start later.
func appendCaptions(b []byte, all []media.Caption) []byte {
	for _, c := range all {
		name := strings.TrimSpace(languageName(c.Language) + " " + c.ID)
		b = appendMedia(b, "CLOSED-CAPTIONS", "captions", name, c.Language)
		b = appendStrings(b, `,INSTREAM-ID="`, c.ID, "\"\n")
	}
	return b
}

// appendVariant appends a variant with the audio group, which may be empty. The variant may be one of its members.
func (g group) appendVariant(b []byte, v *Track, attributes string) []byte {
	codecs := v.hlsCodecs()
	var peak, average int64
	for _, t := range slices.Concat(g.own, g.members) {
		peak, average = max(peak, t.Bandwidth), max(average, t.AverageBandwidth)
		if c := t.hlsCodecs()[0]; !slices.Contains(codecs, c) {
			codecs = append(codecs, c)
		}
	}
	if !slices.Contains(g.own, v) {
		peak, average = peak+v.Bandwidth, average+v.AverageBandwidth
	}
	if v.isTS {
		codecs, _ = TSCodecs(codecs)
		peak, average = withTSOverhead(peak), withTSOverhead(average)
	}
	b = fmt.Appendf(b, "#EXT-X-STREAM-INF:BANDWIDTH=%d", max(peak, 1))
	if average > 0 {
		b = fmt.Appendf(b, ",AVERAGE-BANDWIDTH=%d", average)
	}
	b = fmt.Appendf(b, ",CODECS=%q", strings.Join(codecs, ","))
	if v.Kind == media.Video {
		b = appendVideoAttributes(b, v)
	}
	if g.id != "" {
		b = fmt.Appendf(b, ",AUDIO=%q", g.id)
	}
	return appendStrings(b, attributes, "\n", v.URI, "\n")
}

func appendVideoAttributes(b []byte, t *Track) []byte {
	b = fmt.Appendf(b, ",RESOLUTION=%s", t.display().Resolution())
	if t.FrameRate >= 0.001 { // otherwise it is a still image
		b = fmt.Appendf(b, ",FRAME-RATE=%.3f", t.FrameRate)
	}
	if r := bmff.VideoFormatOf(t.Init.Bytes).Range(); r != "" {
		b = fmt.Appendf(b, ",VIDEO-RANGE=%s", r)
	}
	return b
}
