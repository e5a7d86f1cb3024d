package hlssource

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
)

// The renditionGroups of a variant are its EXT-X-MEDIA tags. The zero value is for a media playlist on its own.
type renditionGroups struct {
	of      *playlist.HLS
	variant playlist.Variant
}

func (g *renditionGroups) group(t playlist.MediaType, id string) (all []playlist.Media) {
	if id == "" {
		return nil
	}
	for _, m := range g.of.Media {
		if m.Type == t && m.GroupID == id {
			all = append(all, m)
		}
	}
	return all
}

// captions returns the declared closed captions, as in media.Track.Captions.
func (g *renditionGroups) captions() string {
	var entries []string
	for _, m := range g.group(playlist.CaptionsMedia, g.variant.Captions) {
		entries = append(entries, m.InstreamID+":"+m.Language)
	}
	valid := media.ParseCaptions(strings.Join(entries, ","))
	entries = nil
	for _, c := range valid {
		entries = append(entries, strings.TrimSuffix(c.ID+":"+c.Language, ":"))
	}
	return strings.Join(entries, ",")
}

func (g *renditionGroups) subtitles() []playlist.Media {
	return slices.DeleteFunc(g.group(playlist.SubtitlesMedia, g.variant.Subtitles), g.isMuxed)
}

func (g *renditionGroups) isMuxed(m playlist.Media) bool {
	return m.URI == "" || m.URI == g.variant.URI
}

// audio returns the rendition that is the main audio, and the other ones of its group. Those of other groups follow if
// they add a language, a role or a codec. hasMuxed is whether the variant's own segments have audio.
func (g *renditionGroups) audio(hasMuxed bool) (main playlist.Media, extras []playlist.Media) {
	all := g.group(playlist.AudioMedia, g.variant.Audio)
	if all == nil {
		return main, nil
	}
	i, uri := slices.IndexFunc(all, g.isMuxed), g.of.AudioURI(&g.variant)
	if i < 0 || !hasMuxed {
		i = slices.IndexFunc(all, func(m playlist.Media) bool { return m.URI == uri })
	}
	main = all[max(i, 0)]
	type content struct{ key, codec string }
	have, uris, groups := map[content]bool{}, map[string]bool{main.URI: true}, map[string]bool{}
	for _, v := range slices.Concat([]playlist.Variant{g.variant}, rankVariants(g.of)) {
		if groups[v.Audio] {
			continue
		}
		groups[v.Audio] = true
		codec := cmp.Or(audioCodec.FindString(v.Codecs), audioCodec.FindString(g.variant.Codecs), "mp4a")
		for _, m := range g.group(playlist.AudioMedia, v.Audio) {
			c, isOwn := content{keyOf(&m), codec}, v.Audio == g.variant.Audio
			isNew := isOwn || !have[c]
			if isNew && !uris[m.URI] && !g.isMuxed(m) {
				m.IsDefault = false
				extras = append(extras, m)
			}
			have[c], uris[m.URI] = true, true
		}
	}
	main.IsDefault = main.IsDefault && len(extras) > 0
	return main, extras
}

var audioCodec = regexp.MustCompile(`(?i)mp4a|[ae]c-[34]|opus|flac|alac|dts.|mh[am].`)

// keyOf returns a rendition's kind, language and role, as in media.Keys.
func keyOf(m *playlist.Media) string { return media.Keys([]media.Track{manifest.LabelsOf(m)})[0] }

// label gives t the labels of its rendition. Where that has none, those from the segments stay.
func label(t, from *media.Track) {
	t.Language, t.Role = cmp.Or(from.Language, t.Language), cmp.Or(from.Role, t.Role)
	t.Label, t.IsDefault = from.Label, from.IsDefault
}
