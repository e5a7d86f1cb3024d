package live

import (
	"cmp"
	"path"
	"strings"

	"weir/cache/keys"
	"weir/cache/media"
	"weir/proxy/playlist"
	"weir/proxy/uplink"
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

// SegmentOf describes a file of a live stream, or returns the zero value. name is its path as it is sent.
func (l *Tracker) SegmentOf(k keys.Key, name string) uplink.Segment {
	m := l.ManifestOf(k.Stream())
	if m == nil || !m.Class.IsLive() || m.Path == name {
		return uplink.Segment{}
	}
	s := uplink.Segment{
		Rendition: k.Host() + m.Path, Title: l.TitleOf(k.Host(), m), Path: keys.PathOf(m.Path),
		Duration: m.DurationOf(name), Interval: m.Duration(),
	}
	if m.Class == media.LiveMPD && playlist.Of(name) != playlist.Init {
		s.Rendition, s.Duration = k.Host()+trimNumber(name)+path.Ext(name), m.Duration()
	}
	return s
}

// TargetOf splits a URI of media.PlaylistSummary.Tracks.
func TargetOf(uri string) keys.RequestTarget {
	name, query, _ := strings.Cut(uri, "?")
	return keys.RequestTarget{Path: name, Query: query}
}
