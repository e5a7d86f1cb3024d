package consistency

import (
	"cmp"
	"path"
	"strings"
	"time"

	"weir/proxy/policy/renumber"
	"weir/proxy/traffic/manifest"
)

// Packagers of one feed have their own timestamps, so audio from one does not play with video from another. All
// renditions of a stream therefore follow the last one that has changed its origin. For the cache, a stream that is not
// where its key puts it has an entry among the offsets, which all edges share.

// streamOf returns the key of a manifest or a segment, and the name that the renditions of its stream have in common.
func streamOf(p string, f manifest.File) unit {
	name := cmp.Or(f.Manifest, p)
	u := unitOf(name)
	if f.Top == "" || f.Top == name {
		return u
	}
	_, isNamedSo := cutRendition(manifest.TrimExt(path.Base(name)), true)
	isSibling := isNamedSo && path.Dir(name) == path.Dir(f.Top)
	if !isSibling && !strings.HasPrefix(f.Top, u.key) {
		u.key = unitOf(f.Top).key
	}
	u.stream = f.Top
	return u
}

// IsRendition reports whether r is for one of several playlists of a stream, whose key no other stream is known to
// have. Load must then not change the origin of that key. r may be nil.
func (r *Request) IsRendition() bool { return r.IsManifest() && r.stream != "" && !r.sharesKey }

// locateStream finds where the other renditions of a playlist are. A multivariant playlist follows its renditions.
func (r *Request) locateStream(f manifest.File) {
	u := streamOf(r.path, f)
	r.stream = u.stream
	r.sharesKey = f.Title != f.Folder && f.Title != u.key && u.stream != u.key
	r.streamPlaceID = r.placeID(cmp.Or(r.stream, r.path), "stream")
	r.siblings = r.tracker.placementOf(r.streamPlaceID)
	if r.stream == "" {
		return
	}
	r.sharedStreamID = r.sharedHash("stream " + r.stream)
	if origin := r.streamEntry().Origin; origin != "" {
		r.siblings.origin = origin
	}
}

// streamEntry returns the offset of the rendition that has last led the stream to another origin, or the zero value.
// It has no numbers if that was a replica.
func (r *Request) streamEntry() renumber.Offset {
	if r.sharedStreamID == 0 {
		return renumber.Offset{}
	}
	entry := r.own.offset(r.sharedStreamID)
	if shared := r.shared.offset(r.sharedStreamID); entry.Origin == "" && shared.Tag != "" {
		return shared
	}
	return entry
}

// endsByFollowing reports whether res would end a broadcast that goes on at the client's origin, only because another
// rendition has moved. That may be another stream's.
func (r *Request) endsByFollowing(res Response) bool {
	isFollowing := res.Origin == r.siblings.origin && r.IsElsewhere(res.Origin)
	return isFollowing && res.hasPosition() && res.Manifest.position.IsEnded && r.seen.IsCurrent(r.tracker.Now())
}

// placeStream makes the other renditions follow one that was at the origin before, and is served by res. One that stays
// where the others have left cannot be had elsewhere, and must not pull them back. t.mu must be held.
func (r *Request) placeStream(res Response, before string, own placement) (hasMoved bool) {
	t := r.tracker
	if r.stream == "" {
		return false
	}
	p := t.placementOf(r.streamPlaceID)
	isNews := res.Origin != before && res.Origin != r.siblings.origin && res.Origin != r.sessionOrigin
	hasMoved = isNews || cmp.Or(p.origin, r.siblings.origin) == ""
	if hasMoved || res.Origin == r.siblings.origin && (p.origin == "" || r.streamEntry().Origin == res.Origin) {
		p.origin = res.Origin
	}
	if p.origin == res.Origin && own.pinnedUntil.After(p.pinnedUntil) {
		p.pinnedUntil = own.pinnedUntil
	}
	p.usedAt = own.usedAt
	t.placements.Add(r.streamPlaceID, p)
	return hasMoved
}

// shareStream updates the entry of the stream after a live rendition has been served by an origin.
func (r *Request) shareStream(origin string, hasMoved bool) {
	if r.sharedStreamID == 0 {
		return
	}
	entry := r.own.offset(r.sharedStreamID)
	if entry.Origin == "" && (!hasMoved || r.client.IsValid()) {
		return
	}
	if entry.Origin != origin && !hasMoved {
		return
	}
	isNeeded := entry.Origin != "" && entry.Origin != origin
	if !isNeeded && entry.Tag == "" && origin == r.tracker.cfg.HomeOf(r.path, r.key) {
		return // it may expire
	}
	if entry.Origin != origin {
		entry.Origin, entry.IsStream, entry.Expires = origin, true, time.Time{}
	}
	r.own.use(r.sharedStreamID, entry)
}
