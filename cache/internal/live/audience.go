package live

import (
	"cmp"
	"path"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"weir/cache/internal/media"
	"weir/cache/internal/store/popularity"
	"weir/cache/keys"
	"weir/proxy/format/playlist"
)

// TraitsOf returns what is known about the audience of a segment or media file. name is its path as it is sent.
func (l *Tracker) TraitsOf(k keys.Key, name string) (traits popularity.Traits) {
	manifest := l.ManifestOf(k.Stream())
	traits.IsLive = manifest != nil && manifest.Class.IsLive()
	isSegment := manifest != nil || playlist.Of(keys.PathOf(name)).IsStreamResource()
	switch {
	case traits.IsLive: // the viewers of a live stream do not return to its earlier segments
		traits.Window = l.windowOf(k, name, manifest)
	case isSegment:
		traits.Title = l.renditionOf(k, name)
	}
	return traits
}

// windowOf returns how long a live manifest lists a segment. Players that lag request it for a little longer.
func (l *Tracker) windowOf(k keys.Key, name string, manifest *media.PlaylistSummary) popularity.Window {
	const lag = 3 // segments
	segments := len(manifest.Segments)
	switch {
	case manifest.Class == media.LiveMPD && manifest.Window > 0:
		segments = int(manifest.Window / manifest.Duration())
	case manifest.First == 0: // nothing has left it so far
		return popularity.Window{}
	}
	if playlist.Of(name) == playlist.Init {
		return popularity.Window{}
	}
	return popularity.Window{
		Rendition: l.renditionOf(k, name),
		Segments:  (segments + lag) * partsPerSegment(manifest),
		Duration:  time.Duration(segments+lag) * manifest.Duration(),
	}
}

// partsPerSegment returns the most files of a segment that may be named alike.
func partsPerSegment(manifest *media.PlaylistSummary) int {
	if manifest.PartTarget <= 0 {
		return 1
	}
	return 1 + int(manifest.Duration()/manifest.PartTarget)
}

// renditionOf returns a hash that the segments of one rendition share. Without a manifest, that is of their path
// without its number.
func (l *Tracker) renditionOf(k keys.Key, name string) uint64 {
	return xxhash.Sum64String(k.Host() + cmp.Or(l.Index.Lookup(keys.PathOf(name)).Rendition, trimNumber(name)))
}

// trimNumber removes the extension of a path, and the digits before it.
func trimNumber(name string) string {
	return strings.TrimRight(strings.TrimSuffix(name, path.Ext(name)), "0123456789")
}
