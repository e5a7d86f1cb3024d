package admission

import (
	"slices"

	"weir/admission/addresses"
	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/format/playlist"
)

// identify returns the client, user and stream that a viewer counts toward.
func (g *Gate) identify(v *proxy.Viewer) viewerIdentity {
	id := viewerIdentity{client: addresses.Client(v.Addr.Addr()), stream: v.Path, subject: v.Subject, class: v.Class}
	if c, ok := v.Grant.(*credentials.Grant); ok {
		id.max, id.token = c.Max, tokenRef{c.TokenID, c.Until.Unix()}
	}
	if v.Publish { // it is no viewer of its stream, which may have reached -admission.per-stream
		id.stream = v.LoggedPath() + publisherSuffix
	} else {
		id.ladder = v.Ladder
	}
	isSession := v.Protocol == "rtsp" || v.Protocol == "rtmp"
	id.isContinuous = !v.Publish && (isSession || (v.Route.Exists && v.Route.Kind == proxy.RouteContinuous))
	if v.Protocol != "http" || v.Publish {
		return id
	}
	id.key.subject, id.key.addr = v.Subject, id.client
	k := kindOf(v, v.Path)
	id.download, id.playlist = !k.IsManifest() && !k.IsStreamResource(), k.IsManifest()
	f := g.streams.Lookup(v.Path)
	id.rate, id.segment = withOverhead(f.PeakRate), f.Duration
	if id.rate == 0 && f.Manifest == f.Top { // an alternative rendition is only a part of what its viewer plays
		id.rate = withOverhead(f.Rate)
	}
	if r := &v.Route; r.Exists && r.Kind != proxy.RouteVOD { // a VOD pattern may also match an origin's folders
		id.key.stream, id.stream = r.Stream, r.Stream
		if r.Query != "" {
			id.key.query = hashName(r.Query)
		}
		return id
	}
	id.key.stream, id.stream, id.top = f.Folder, f.Title, f.Top
	isSingle := isStandalone(playlist.Of(v.Path))
	if !isSingle && !f.IsShared && f.Referrer == f.Stream {
		return id
	}
	switch held := g.slots.heldFolder(id.key, &f); {
	case held == "" && isSingle:
		id.key.stream, id.stream, id.top = v.Path, v.Path, ""
	case held != "" && held != f.Folder:
		id.key.stream, id.stream, id.top = held, held, ""
	}
	return id
}

// isStandalone reports whether a file of kind k may be a complete download, such as movie.mp4 or an archive. It is a
// stream of its own, unless the viewer plays one that it may be part of.
func isStandalone(k playlist.Kind) bool {
	return k == playlist.Numbered || k == playlist.Download || k == playlist.Archive
}

// StreamOf returns the stream that v counts toward, and whether v is one of its players. A player has been served a
// manifest, and either has been served media or requests a file that a manifest lists.
func (g *Gate) StreamOf(v *proxy.Viewer) (stream string, isPlaying bool) {
	id := g.identify(v)
	g.slots.mu.Lock()
	defer g.slots.mu.Unlock()
	slot, last := g.slots.http[id.key], g.slots.lastPlayed[id.client]
	mayBeRefused := slot == nil && v.Subject == "" // refused credentials name no user
	if mayBeRefused && last != nil && last.key.stream == id.key.stream {
		slot = last
	}
	if slot != nil && id.top == "" && !id.playlist {
		id.stream = slot.stream
	}
	hasManifest := slot != nil && slot.playlist && slot.succeeded
	return id.stream, hasManifest && (slot.hasMedia || id.top != "")
}

// IsStreaming reports whether a viewer of a stream gets media in a session or an endless response.
func (g *Gate) IsStreaming(stream string) bool {
	g.slots.mu.Lock()
	defer g.slots.mu.Unlock()
	return slices.ContainsFunc(g.slots.slots, func(v *viewerSlot) bool {
		isContinuous := v.key == (httpSlotKey{}) || !v.playlist && v.open > 0
		return isContinuous && v.stream == stream && v.egress > 0
	})
}

// isPlaying reports whether v has requested a playlist or segment of the stream that the requested file counts toward.
func (g *Gate) isPlaying(v *proxy.Viewer) bool { return g.slots.isPlaying(g.identify(v).key) }
