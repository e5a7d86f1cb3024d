package admission

import (
	"net/http"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

// A responseNeeds is a set of things that the middleware must do with a response.
type responseNeeds uint

const (
	needsVODCheck     responseNeeds = 1 << iota // it is refused if it may be live
	needsToken                                  // the viewer's token goes into its URIs
	needsPageSlot                               // it may be a page, which takes no slot of a stream
	needsSample                                 // it is a manifest, which may be read to learn the files of its stream
	needsPacing                                 // it may be a download
	needsEndlessCheck                           // see proxy.Viewer.EndlessCheck; a hit has a length
	needsCookie                                 // it sets the token cookie
	needsOfferCheck                             // the request is refused if its body offers media

	// fastNeeds are those that the fast path can meet. It leaves all others to ServeHTTP.
	fastNeeds = needsToken | needsPageSlot | needsSample | needsEndlessCheck
)

// A responsePlan says what a response needs. ServeHTTP and Hit both follow it.
type responsePlan struct {
	needs  responseNeeds
	kind   playlist.Kind
	token  string       // with needsToken
	cookie *http.Cookie // with needsCookie
	twin   *http.Cookie // see twinOf
}

// has reports whether the response has any of the needs.
func (p *responsePlan) has(needs responseNeeds) bool { return p.needs&needs != 0 }

// planFor returns the plan for a request of v for the file at path, which has the kind k.
func (m *middleware) planFor(v *proxy.Viewer, method, path string, k playlist.Kind) responsePlan {
	p := responsePlan{kind: k, token: m.playlistToken(v, path), cookie: cookieFor(m.cookie, v, k)}
	isGet := method == http.MethodGet
	if v.Recorded {
		p.needs |= needsVODCheck
	}
	if v.EndlessCheck != nil {
		p.needs |= needsEndlessCheck
	}
	if p.token != "" {
		p.needs |= needsToken
	}
	if k == playlist.Unknown || k == playlist.Page || k == playlist.Asset {
		p.needs |= needsPageSlot
	}
	if isGet && k.IsManifest() && v.Route.Kind != proxy.RouteChannelList { // that lists streams, not variants
		p.needs |= needsSample
	}
	if isGet && m.canPace(v, k) {
		p.needs |= needsPacing
	}
	isOwnWHEP := v.Route.Kind == proxy.RouteWebRTC && v.Route.Exists
	if v.MayNotPublish && method == http.MethodPost && !isOwnWHEP {
		p.needs |= needsOfferCheck
	}
	if p.cookie != nil {
		p.needs |= needsCookie
		p.twin = twinOf(p.cookie, v)
	}
	return p
}

// kindOf returns the kind of the file at path that v requests. A clip is a download, although clip.ts is named like a
// segment.
func kindOf(v *proxy.Viewer, path string) playlist.Kind {
	if v.Route.Kind == proxy.RouteClip {
		return playlist.Download
	}
	return playlist.Of(path)
}

// canPace reports whether the request may be for a file download, whose bitrate Options.DownloadRate limits. pacerFor
// makes the final decision from the response header. A numbered file such as clip7.mp4 is a segment, not a download, if
// the viewer is playing the stream in its folder. Requests from other edges are not paced, because they pace their own
// viewers.
func (m *middleware) canPace(v *proxy.Viewer, k playlist.Kind) bool {
	return m.pace > 0 && (isStandalone(k) || k == playlist.Unknown) && !v.Peer &&
		!(k == playlist.Numbered && m.viewers.isPlaying(v))
}
