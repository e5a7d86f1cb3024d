package live

import (
	"cmp"
	"strings"

	"weir/cache/keys"
	"weir/cache/media"
)

// maxTitleName bounds the name of a multivariant playlist that is remembered, in bytes.
const maxTitleName = 1 << 10

// RecordVariants remembers which media playlists a multivariant playlist has.
func (l *Tracker) RecordVariants(host string, m *media.PlaylistSummary) {
	if len(m.Path) > maxTitleName {
		return
	}
	for _, t := range m.Variants {
		l.parents.Add(host+t.Path, m.Path)
	}
}

// TitleOf returns a name that the renditions of one title share.
func (l *Tracker) TitleOf(host string, m *media.PlaylistSummary) string {
	parent, _ := l.parents.Get(host + m.Path)
	return host + cmp.Or(parent, m.Path)
}

// TargetOf splits a URI of media.PlaylistSummary.Tracks.
func TargetOf(uri string) keys.RequestTarget {
	name, query, _ := strings.Cut(uri, "?")
	return keys.RequestTarget{Path: name, Query: query}
}
