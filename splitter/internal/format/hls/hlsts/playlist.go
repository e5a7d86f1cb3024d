package hlsts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weir/proxy"
	"weir/splitter/internal/format/manifest"
)

// Index returns a multivariant playlist. It passes warn a message if codecs are left out. The error is a
// *proxy.Refusal.
func Index(p *manifest.Multivariant, join manifest.JoinFunc, warn func(string)) ([]byte, error) {
	text, omitted := p.AppendTS(nil, join, PlaylistName)
	slices.Sort(omitted)
	warning := fmt.Sprintf("%s cannot carry %s; use index.m3u8", IndexName, strings.Join(slices.Compact(omitted), ", "))
	if text == nil {
		return nil, &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: warning}
	}
	if omitted != nil && warn != nil {
		warn(warning)
	}
	return text, nil
}

// ConvertPlaylist makes a media playlist list MPEG-TS segments. It must have no parts, and skip no segments.
func ConvertPlaylist(p *manifest.MediaPlaylist) {
	init := p.Init
	p.IsTS, p.Init, p.SkipUntil = true, "", 0
	for i := range p.Segments {
		s := &p.Segments[i]
		init, s.Init = cmp.Or(s.Init, init), ""
		if init != "" {
			s.URI = segmentURI(init, s.URI, p.MediaSequence+int64(i))
		}
	}
}
