package hlsts

import (
	"fmt"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/splitter/internal/format/manifest"
)

// ConvertLegacy converts a live playlist from an edge of release 4 or older, which writes none for MPEG-TS. Audio stays
// in the playlist that it has there, and ad markers are left out.
func ConvertLegacy(text []byte) ([]byte, error) {
	h, err := playlist.ReadHLS(text)
	if err != nil {
		return nil, fmt.Errorf("read the playlist of an older edge: %w", err)
	}
	if h.Multivariant {
		return legacyIndex(h)
	}
	p := manifest.MediaPlaylist{
		TargetDuration: h.Target, MediaSequence: int64(h.Sequence), DiscontinuitySequence: new(int64(h.Discontinuity)),
	}
	for _, s := range h.Segments {
		entry := manifest.Segment{URI: s.URI, Duration: s.Length, Date: s.Time, IsDiscontinuity: s.Break, IsGap: s.Gap}
		if s.Init >= 0 {
			entry.Init = h.Inits[s.Init].URI
		}
		p.Segments = append(p.Segments, entry)
	}
	ConvertPlaylist(&p)
	return p.AppendHLS(nil), nil
}

// legacyIndex keeps the variants with the audio group of the first one. Later ones are for browsers, and may be silent.
func legacyIndex(h *playlist.HLS) ([]byte, error) {
	variants := slices.DeleteFunc(h.Variants, func(v playlist.Variant) bool { return v.Rendition })
	var entries []byte
	isUsed := map[string]bool{} // by group
	for _, v := range variants {
		codecs, omitted := manifest.TSCodecs(strings.Split(v.Codecs, ","))
		lacksFirstTrack := omitted != nil && strings.HasPrefix(v.Codecs, omitted[0])
		if lacksFirstTrack || v.Audio != variants[0].Audio {
			continue
		}
		entries = fmt.Appendf(entries, "#EXT-X-STREAM-INF:BANDWIDTH=%d,CODECS=%q",
			v.Bandwidth, strings.Join(codecs, ","))
		if v.Audio != "" && omitted == nil {
			entries, isUsed[v.Audio] = fmt.Appendf(entries, ",AUDIO=%q", v.Audio), true
		}
		if v.Subtitles != "" {
			entries, isUsed[v.Subtitles] = fmt.Appendf(entries, ",SUBTITLES=%q", v.Subtitles), true
		}
		entries = fmt.Appendf(entries, "\n%s\n", PlaylistName(v.URI))
	}
	if entries == nil {
		return nil, &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: IndexName + " cannot carry the stream"}
	}
	b := []byte("#EXTM3U\n")
	for _, m := range h.Media {
		if isUsed[m.GroupID] {
			b = appendLegacyMedia(b, m)
		}
	}
	return append(b, entries...), nil
}

func appendLegacyMedia(b []byte, m playlist.Media) []byte {
	b = fmt.Appendf(b, `#EXT-X-MEDIA:TYPE=%s,GROUP-ID=%q,NAME="%s"`, m.Type, m.GroupID, m.Name)
	if m.Language != "" {
		b = fmt.Appendf(b, ",LANGUAGE=%q", m.Language)
	}
	if m.IsDefault {
		b = append(b, ",DEFAULT=YES"...)
	}
	return fmt.Appendf(b, ",URI=%q\n", PlaylistName(m.URI))
}
