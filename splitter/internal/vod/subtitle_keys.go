package vod

import (
	"slices"
	"strings"

	"weir/splitter/internal/media"
	"weir/splitter/internal/vod/asset/index"
)

// currentKey returns the key of the track that a segment was named for. That of subtitles changes when a sidecar is
// added, and earlier releases found fewer sidecars and took no role from a title.
func currentKey(all []rendition, name segmentName) string {
	isNamed := func(r rendition) bool { return r.key == name.key && r.Revision == name.revision }
	if !strings.HasPrefix(name.key, string(media.Text)) || slices.ContainsFunc(all, isNamed) {
		return name.key
	}
	for i, formerKey := range formerKeys(all) {
		r := all[i]
		hasSameSource := r.Revision == name.revision || r.Revision == name.revision+index.TextRevision
		hasHash := len(r.Revision) > len(index.TextRevision)
		if hasSameSource && (hasHash || formerKey == name.key) {
			return r.key
		}
	}
	return name.key
}

func formerKeys(all []rendition) []string {
	tracks := make([]media.Track, len(all))
	for i, r := range all {
		tracks[i] = r.Track
		if r.IsRoleGuessed {
			tracks[i].Role = media.Main
		}
	}
	return media.Keys(tracks)
}
