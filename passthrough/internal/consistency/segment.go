package consistency

import (
	"cmp"
	"net/http"
	"net/url"
	"path"
	"slices"
	"time"

	"weir/proxy/format/cachecontrol"
	"weir/proxy/policy/renumber"
	"weir/proxy/policy/search"
)

// Packagers use the same names for other media. A live segment may therefore come only from the origin that has listed
// it, or from one whose playlist shows that it is a replica.

// A Tag is the renumber.Offset.Tag in the URL of a segment.
type Tag struct {
	Value  string        // empty if the URL has none
	Origin string        // empty if it is not one of this edge's
	Shift  time.Duration // of the segment's timestamps; 0 if an upper tier applies it
}

// A comparison says whether an origin is another packager than the one that viewers get a playlist from.
type comparison struct {
	isOther bool
	at      time.Time
}

// locateMove finds the origin of a segment whose playlist has been renumbered.
func (r *Request) locateMove(tag Tag) {
	var offset renumber.Offset
	for _, n := range [...]numbering{r.own, r.shared} {
		if offset.Origin == "" && !n.table.IsEmpty() {
			offset = cmp.Or(n.offsetOfSegments(r.sharedHash(search.Family(r.path))), n.offset(r.listedBy))
		}
	}
	switch {
	case tag.Value == offset.Tag:
		r.movedTo = offset.Origin
	case tag.Origin != "":
		r.movedTo, r.hasOneSource = tag.Origin, true
	case r.wasListedBefore(offset):
		r.movedTo, r.hasOneSource = offset.Previous, true
	default:
		r.movedTo = offset.Origin
	}
}

// wasListedBefore reports whether players may still have the segment's name from the playlist before a move. An MPD or
// an edge of an older release lists the segments after it without a tag.
func (r *Request) wasListedBefore(offset renumber.Offset) bool {
	since := time.Since(offset.MovedAt)
	return since < tailTTL && slices.ContainsFunc(r.tracker.lastPlaylists.all(), func(l *cachedPlaylist) bool {
		window := time.Duration(l.position.Next-l.position.First+replicaTargets) * l.position.Target
		isBefore := l.sharedID == r.listedBy && l.origin == offset.Previous && !l.position.IsDASH
		return isBefore && since < window && l.references(path.Base(r.path))
	})
}

// MayServe reports whether the named origin may be asked for the segment of r. If that depends on the origin's
// playlist, it returns the URL to pass to Compare. r may be nil.
func (r *Request) MayServe(origin string) (ok bool, playlist *url.URL) {
	if r == nil || r.IsManifest() || origin == cmp.Or(r.movedTo, r.origin) {
		return true, nil
	}
	if r.hasOneSource {
		r.isWithheld.Store(true)
		return false, nil
	}
	now := r.tracker.Now()
	old := r.own.tail(r.listedBy, now)
	if !r.isLive || old.Origin == "" || old.Origin == origin {
		return true, nil
	}
	if c, _ := r.tracker.comparisons.Get(r.comparisonID(old.Origin, origin)); now.Sub(c.at) < tailTTL {
		r.isWithheld.CompareAndSwap(false, c.isOther)
		return !c.isOther, nil
	}
	u := &url.URL{Path: r.playlist, RawQuery: r.url.RawQuery}
	if r.sharedIDOf(u) != r.listedBy { // the playlist's query is not known
		return true, nil
	}
	return true, u
}

func (r *Request) comparisonID(inUse, other string) uint64 {
	return r.tracker.id(resourceKey{of: r.listedBy, host: inUse, path: other})
}

// Compare records an origin's playlist for MayServe, and reports whether that origin may serve the segment. text is nil
// if the response has no playlist.
func (r *Request) Compare(origin string, header http.Header, text []byte) bool {
	t, now := r.tracker, r.tracker.Now()
	old, c := r.own.tail(r.listedBy, now), comparison{at: now}
	if h := parse(&t.cfg.Streams.Parser, text).hls; h != nil && old.Origin != "" {
		age, _ := cachecontrol.FileAge(header)
		offset := cmp.Or(r.own.offset(r.listedBy), r.shared.offset(r.listedBy))
		c.isOther = r.isOtherPackager(h, now.Add(-age), old, old.lastAtOrigin(offset))
	}
	t.comparisons.Add(r.comparisonID(old.Origin, origin), c)
	r.isWithheld.CompareAndSwap(false, c.isOther)
	return !c.isOther
}
